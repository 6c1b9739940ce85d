/** Histories with an anomaly of delays, leases, groups, keys, byte limits, one-call work or push. */
import type { Room } from "../mixed-work.ts";
import type { Bad } from "./bad-histories.ts";
import { accept, acquire, declare, drain, enqueue, history, out, outcome, sent, verb, xid } from "./building-blocks.ts";
import type { CallResponse, Delivered, Sending, Work } from "./history.ts";

const [a, b] = [out("a", 1), out("b", 2)];
const again = out("a", 1, true);
const lease = (...deliveries: readonly Delivered[]) =>
  [{ call: "acquire", queue: "q", leaseSeconds: 1 }, { deliveries }] as const;
const add = (message: string, how: Sending = {}) =>
  ({ call: "enqueue", queue: "q", messages: [message], ...how }) as const;
const group = { group: "g" };
const c = out("c", 3);
const withRuns = declare("q", { maxPerGroup: 2 });
const three = [sent("a", 1, group), sent("b", 2, group), sent("c", 3, group)];
const swap: Work = [{ call: "accept", deliveries: [a] }, add("b")];
const withWork = (call: "prepare" | "commit", work = swap, response: CallResponse = { xa: "XA_OK" }) =>
  [{ call, xid, work }, response] as const;
const delivered = [enqueue("a", 1), acquire(a)] as const;

const withKey = (key: string): Sending => ({ keys: [{ key, priority: 4 }] });
const filled = (room: Room) => history([{ call: "fill", queue: "q" }, { room }]);

export const badDeliveries: Bad = [
  ["limit exceeded", "an empty queue takes too many bytes", filled("too much"), [1]],
  ["refused without a cause", "an empty queue takes too few bytes", filled("too little"), [1]],
  [
    "found by another key",
    "a key leads to the message of another",
    history(sent("a", 1, withKey("k")), [{ call: "find", queue: "q", key: "l" }, { found: ["a"] }], drain("q", a)),
    [1, 2],
  ],
  [
    "lost",
    "only a message of another key could have absorbed it",
    history(sent("a", 1, withKey("k")), sent("b", 2, withKey("l")), drain("q", a)),
    [2, 3],
  ],
  [
    "lost",
    "the other message of its key was already running",
    history(sent("a", 1, withKey("k")), acquire(a), sent("b", 2, withKey("k")), accept("a", 1), drain("q")),
    [3, 5],
  ],
  [
    "group delivered concurrently",
    "two messages of one key",
    history(sent("a", 1, withKey("k")), lease(a), sent("b", 2, withKey("k")), lease(b)),
    [2, 4],
  ],
  [
    "delivered too early",
    "a clock jump is shorter than the delay",
    history(sent("a", 1, { delaySeconds: 2 }), [{ call: "event", what: "", offMs: 1_000 }], acquire(a)),
    [1, 3],
  ],
  [
    "delivered too early",
    "the delay began at the prepare",
    history(withWork("prepare", [add("a", { delaySeconds: 1 })]), verb("commit"), acquire(a)).map((entry) =>
      entry.n === 1 ? { ...entry, atMs: -5_000 } : entry,
    ),
    [1, 3],
  ],
  [
    "delivered too early",
    "after a release with a delay",
    history(
      ...delivered,
      [{ call: "release", deliveries: [a], delaySeconds: 1 }, { statuses: ["released"] }],
      acquire(again),
    ),
    [3, 4],
  ],
  ["delivered during a lease", "it has time left", history(enqueue("a", 1), lease(a), lease(again)), [2, 3]],
  [
    "delivered during a lease",
    "a prepared branch holds it",
    history(...delivered, withWork("prepare"), acquire(again), verb("rollback")),
    [2, 4],
  ],
  ["group delivered concurrently", "in one response", history([add("a", group)], [add("b", group)], lease(a, b)), [3]],
  [
    "group delivered concurrently",
    "a run is longer than its queue allows",
    history(withRuns, ...three, lease(a, b, c)),
    [5],
  ],
  [
    "group delivered concurrently",
    "the first message of a run returns while the second is leased",
    history(
      withRuns,
      ...three,
      lease(a, b),
      [{ call: "release", deliveries: [a] }, { statuses: ["released"] }],
      lease(again),
    ),
    [5, 7],
  ],
  ["reordered", "a run has a gap", history(withRuns, ...three, acquire(a, c), acquire(b)), [3, 5, 6]],
  [
    "group delivered concurrently",
    "a slow enqueue arrives first",
    history([add("a", group)], sent("b", 2, group), lease(b), lease(a)),
    [3, 4],
  ],
  [
    "reordered",
    "a message overtakes a committed one of its group",
    history(withWork("commit", [add("a", group)]), sent("b", 2, group), acquire(b), acquire(a)),
    [1, 3, 4],
  ],
  ["lost lease accepted", "by one-call work", history(...delivered, acquire(again), withWork("commit")), [2, 3, 4]],
  ["settled twice", "by a commit and an accept", history(...delivered, withWork("commit"), accept("a", 1)), [3, 4]],
  [
    "partial branch",
    "work without a response is committed without its message",
    history(...delivered, [{ call: "commit", xid, work: swap }], outcome("committed"), drain("q")),
    [3, 4],
  ],
  [
    "invented",
    "by work that was refused",
    history(...delivered, withWork("commit", swap, { refused: "delivery-lost" }), drain("q", b)),
    [3, 4],
  ],
  [
    "lost",
    "after a rollback and a redelivery",
    history(...delivered, withWork("prepare"), verb("rollback"), acquire(again), drain("q")),
    [1, 6],
  ],
  [
    "two outcomes",
    "a commit is forgotten",
    history(verb("commit"), [{ call: "outcome", xid }, { refused: "not-found" }]),
    [1, 2],
  ],
  ["not pushed", "it is left at the end", history(declare("q", { push: {} }), enqueue("a", 1), drain("q", a)), [3]],
  ["internal error", "in the log", history([{ call: "error", line: "TypeError" }]), [1]],
];
