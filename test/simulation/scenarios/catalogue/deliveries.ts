/** Acquires, and the calls that settle, release or extend a delivery. */

import { MANY_PASSED } from "../../../../shared/domain/pick-list.ts";
import type { QueueSettings } from "../../../support/http/shapes.ts";
import {
  accept,
  acceptAndAcquire,
  acquire,
  attach,
  endLeases,
  enqueue,
  extend,
  inBranch,
  inSession,
  reject,
  release,
  releaseLater,
  rollback,
  start,
  wait,
} from "../acts.ts";
import type { Tolerance } from "../judge.ts";
import { type Act, type Acts, faults, type Options, orders, type Scenario } from "../scenario.ts";
import { branch, branchAlone, consumed, dead, having, large, leased, messages, queue, sharedList } from "../scenes.ts";
import { Y } from "../state.ts";
import { byMessage, foundLater, overtaken, shared, storedDuringSearch, takenBetweenSteps } from "../tolerances.ts";

const each = (how: string, given: Acts, request: Act): Scenario =>
  faults(how, given, request, { tolerates: [byMessage] });

const four = queue("q", [2, 2]);
const fourLarge = (settings?: QueueSettings): Acts => queue("q", [2, 2], settings, large);
const expiring = { messageTtlSeconds: 10 };
const retained = { retentionSeconds: 3600 };
const three = queue("q", [2, 1, 1]);
const singles = queue("q", [1, 1, 1, 1]);
const sharing: Options = { tolerates: [shared] };

const twoSteps = (counts: RegExp): Tolerance => ({
  because:
    "the acquire is a step after the accept, so its leases may outlast a freeze: q01 is gone, and the others are kept",
  allows: ({ queues, messages = [] }) => {
    const names: string[] = JSON.stringify(messages).match(/\bq\d\d\b/g) ?? [];
    // A single list is that of a browse, which leaves out leased messages.
    const isWhole = messages.length === 1 ? !names.includes("q01") : names.toSorted().join() === "q02,q03,q04";
    return isWhole && counts.test(JSON.stringify(queues));
  },
});

const acquires: readonly Scenario[] = [
  each("one", four, acquire("q")),
  each("two batches", fourLarge(), acquire("q", 4)),
  each("single messages, side by side", singles, acquire("q", 4)),
  faults("with an accept", [four, leased("q")], acceptAndAcquire("q", 2), {
    tolerates: [byMessage, twoSteps(/(1 available, 2|2 available, 1) leased, 0 held/)],
  }),
  orders("acquire / acquire, of single messages", singles, [acquire("q", 3), acquire("q", 3)], sharing),
  each("removing one message of a batch", four, acquire("q", 1, "none")),
  each("removing two batches", fourLarge(), acquire("q", 4, "none")),
  each("from a queue whose messages have expired", [queue("q", [2, 2], expiring), wait(11)], acquire("q", 4)),
  each(
    "from a queue whose expired messages move to the dead-letter queue",
    [fourLarge({ ...expiring, ...dead }), wait(11)],
    acquire("q"),
  ),
  each("from a queue with a retention", fourLarge(retained), acquire("q", 4)),
  each("in a session", [four, attach()], inSession(acquire("q", 3))),
  each("in a branch", [four, attach(), start()], inBranch(acquire("q", 3))),
  orders("acquire / acquire, of one", three, [acquire("q"), acquire("q")], sharing),
  orders("acquire / acquire, of two", three, [acquire("q", 2), acquire("q", 2)], sharing),
  orders("acquire / acquire, of all", three, [acquire("q", 4), acquire("q", 4)], sharing),
  orders(
    "acquire / acquire, of two and removing them",
    three,
    [acquire("q", 2, "none"), acquire("q", 2, "none")],
    sharing,
  ),
  orders(
    "acquire / acquire, after an expired message that must move to the dead-letter queue",
    [queue("q", [], dead), enqueue("q", [...messages(1, { ttlSeconds: 5 }, "e"), ...messages(2)]), wait(11)],
    [acquire("q"), acquire("q")],
  ),
];

/** The first `count` messages of two batches are leased. */
const taken = (count: number, settings?: QueueSettings, fields?: typeof large): Acts => [
  queue("q", [3, 2], settings, fields),
  leased("q", count),
];

const settles: readonly Scenario[] = [
  ...[accept, release, extend(55)].map((verb) => each("one message of a batch", taken(1), verb)),
  each("two batches", taken(5, {}, large), accept),
  each("messages of a limited queue", taken(4, { maxMessages: 6 }), accept),
  each("messages of a queue with a retention", taken(5, retained, large), accept),
  faults("in a branch, one message of a batch", [branch("active"), taken(1)], inBranch(accept)),
  faults(
    "in a branch, four batches of two queues",
    [branch("active"), taken(5), queue("r", [3, 2]), leased("r", 5)],
    inBranch(accept),
  ),
  each("two batches", taken(5), release),
  each("two batches, with a delay", taken(5), releaseLater),
  each("messages that reached their maximum deliveries", taken(4, { ...dead, maxDeliveries: 1 }, large), release),
  each("without a dead-letter queue", taken(2), reject),
  each("to a dead-letter queue", taken(5, dead, large), reject),
  each("messages of a limited queue", taken(2, { ...dead, maxMessages: 6 }), reject),
  each("two batches", taken(5), extend(55)),
];

const first = [queue("q", [2], dead), leased("q", 1, 10)];
const inBranches = [first, attach(), start(), start(undefined, Y)];
const expiry = [wait(11), acquire("q")];
const hold = inBranch(accept);

const races: readonly Scenario[] = [
  orders("accept / lease expiry, and an acquire", first, [accept, expiry]),
  orders("accept / lease expiry, and an accept by the next receiver", first, [accept, [expiry, accept]]),
  orders("extend / lease expiry, and an acquire", first, [extend(300), expiry]),
  orders("reject / lease expiry, and an acquire", first, [reject, expiry]),
  orders("accept / release", first, [accept, release]),
  orders("accept / reject", first, [accept, reject]),
  orders("accept / accept", first, [accept, accept]),
  orders("release / acquire", first, [release, acquire("q", 2)]),
  orders("release / acquire and remove", first, [release, acquire("q", 2, "none")]),
  orders(
    "release after the maximum deliveries / acquire, then from the dead-letter queue",
    [queue("q", [2], { ...dead, maxDeliveries: 1 }), leased("q")],
    [release, [acquire("q", 2), acquire("d")]],
  ),
  orders("end of the lease / accept", first, [endLeases("q"), accept]),
  orders("end of the lease / release, and an acquire", first, [endLeases("q"), [release, acquire("q")]]),
  orders("end of the lease / the same again", first, [endLeases("q"), endLeases("q")]),
  orders("end of the lease / lease expiry, and an acquire", first, [endLeases("q"), expiry]),
  orders("accept in branch / accept", inBranches, [hold, accept]),
  orders("accept in branch / accept in another branch", inBranches, [hold, inBranch(accept, Y)]),
  orders("accept in branch / the same again", inBranches, [hold, hold]),
  orders("accept in branch / release", inBranches, [hold, release]),
  orders(
    "accept in branch, of a lost delivery / enqueue in the same branch",
    [inBranches, endLeases("q")],
    [hold, inBranch(enqueue("q"))],
  ),
  orders("accept in branch / end of the lease", inBranches, [hold, endLeases("q")]),
  orders("accept in branch / lease expiry, and an acquire", inBranches, [hold, expiry]),
  orders("accept in branch / enqueue in the same branch", inBranches, [hold, inBranch(enqueue("q"))]),
  orders("acquire / release / accept in branch", inBranches, [acquire("q", 2), release, hold]),
];

const [g, h] = [{ group: "g" }, { group: "h" }];
const crowd = [queue("q", [3, 1, 1]), leased("q"), sharedList()];
const groups = [
  queue("q"),
  enqueue("q", [...messages(2, g, "g"), ...messages(1, h, "h")]),
  enqueue("q", messages(2, g)),
];

/** Two messages of one group, the first of them leased, and one message without a group. */
const ofGroup = (name: string, actors: readonly Acts[]): readonly Scenario[] => {
  const given = [queue("q", [2], {}, g), enqueue("q"), leased("q")];
  return [
    orders(`${name}, of a group alone`, given, actors),
    orders(`${name}, of a group with a shared list`, [given, sharedList()], actors),
    orders(`${name}, of a group behind leased messages`, [given, sharedList(MANY_PASSED)], actors, {
      tolerates: [foundLater],
    }),
  ];
};

/** Three busy groups, whose names are too long for a list. After the list's end come a message of one of them, and one of a new group. */
const longGroup = (letter: string) => ({ group: letter.repeat(250) });
const digested = [
  queue("q"),
  enqueue(
    "q",
    [..."gihg"].map((letter, i) => ({ body: `m0${i}`, messageId: `m0${i}`, ...longGroup(letter) })),
  ),
  // These leases outlast a freeze.
  leased("q", 3, 1_500),
  sharedList(MANY_PASSED),
  having(/^SPAN#/),
  enqueue("q", [...messages(1, longGroup("h"), "n"), ...messages(1, longGroup("k"), "o")]),
];

const crowds: readonly Scenario[] = [
  each("behind groups that a list has as digests", digested, acquire("q", 2)),
  orders("acquire / accept, behind groups that a list has as digests", digested, [acquire("q", 3), accept], {
    tolerates: [foundLater],
  }),
  // An acquire of fewer would get later messages if a turn was lost.
  ...[acquire("q", 5), accept, release].flatMap((request) => [
    each("with a shared list", [taken(1), sharedList()], request),
    each("with a shared list, of groups", [groups, leased("q"), sharedList()], request),
  ]),
  orders("acquire / acquire, of one, with a shared list", crowd, [acquire("q"), acquire("q")]),
  orders("acquire / acquire, of two, with a shared list", crowd, [acquire("q", 2), acquire("q", 2)]),
  orders("acquire / accept, with a shared list", crowd, [acquire("q", 2), accept]),
  orders("acquire / release, with a shared list", crowd, [acquire("q", 2), release]),
  orders("acquire / acquire / release, with a shared list", crowd, [acquire("q", 2), acquire("q", 2), release]),
  ...ofGroup("acquire / accept", [acquire("q", 2), accept]),
  ...ofGroup("acquire / release", [acquire("q", 2), release]),
  ...ofGroup("acquire / acquire, after an accept", [acquire("q"), [accept, acquire("q")]]),
  ...ofGroup("acquire / acquire / accept", [acquire("q"), acquire("q"), accept]),
  orders(
    "enqueue / enqueue and acquire, of one group",
    queue("q"),
    [enqueue("q", messages(1, g)), [enqueue("q", messages(1, g, "n")), acquire("q"), acquire("q")]],
    { tolerates: [overtaken, storedDuringSearch] },
  ),
  orders(
    "rollback / acquire, of a group with a shared list",
    [queue("q", [2], {}, g), attach(), branchAlone("prepared", { work: [consumed("q")] }), sharedList()],
    [rollback(), acquire("q")],
  ),
];

/** The accept deletes the first batch of a group, so the search runs beside it. */
const firstOfFour = [queue("q", [1, 1, 1, 1], {}, g), leased("q")];
const refill = acceptAndAcquire("q", 1);
const racing: Options = { tolerates: [takenBetweenSteps] };

const earlySearches: readonly Scenario[] = [
  faults("with an accept, of a group", firstOfFour, refill, {
    tolerates: [twoSteps(/(2 available, 1|3 available, 0) leased, 0 held/)],
  }),
  orders("accept and acquire / acquire, of a group", firstOfFour, [refill, acquire("q")], racing),
  orders("accept and acquire / release, of a group", firstOfFour, [refill, release]),
  orders(
    "accept and acquire / release and acquire, of a group",
    firstOfFour,
    [refill, [release, acquire("q")]],
    racing,
  ),
];

export const ofDeliveries: readonly Scenario[] = [...acquires, ...settles, ...races, ...crowds, ...earlySearches];
