/** Requests whose epoch, lease or incarnation is outdated by the time that they arrive or continue. */

import {
  accept,
  acquire,
  asCommand,
  attach,
  bind,
  changeTimeout,
  commit,
  commitAndAcquire,
  declare,
  declareExchange,
  deleteExchange,
  deleteQueue,
  detach,
  doing,
  end,
  enqueue,
  extend,
  forget,
  heuristic,
  inBranch,
  inSession,
  join,
  keepAlive,
  onePhase,
  prepare,
  publish,
  purge,
  redrive,
  reject,
  release,
  releaseLater,
  rollback,
  start,
  sync,
  together,
  unbind,
  wait,
} from "../acts.ts";
import type { Tolerance } from "../judge.ts";
import { type Act, type Acts, delays, type Options, type Scenario } from "../scenario.ts";
import {
  type BranchState,
  branch,
  branchAlone,
  consumed,
  dead,
  deduplicated,
  fanout,
  filler,
  large,
  leased,
  messages,
  mixed,
  queue,
  queuesOfBranch,
  workWith,
} from "../scenes.ts";
import { abandon, X, Y } from "../state.ts";
import { checkedInTime, pastTheFence, sweeping, unlessItHadRead } from "../tolerances.ts";

const takeovers: Readonly<Record<string, Acts>> = {
  resumed: attach(),
  "detached and attached again": [detach(), attach()],
  "attached again after it had expired": [wait(11), attach()],
};

const oldEpoch = (how: string, given: Acts, request: Act, ...tolerates: readonly Tolerance[]): readonly Scenario[] =>
  Object.entries(takeovers).map(([takeover, overtaking]) =>
    delays(`${how}: its session was ${takeover}`, [attach("s", 10), given], inSession(request), overtaking, {
      outdated: "epoch",
      expected: "session-fenced",
      tolerates,
    }),
  );

const own = (state: BranchState): Acts => [queuesOfBranch(), branchAlone(state)];
const two = queue("q", [2]);
const taken = [two, leased("q", 2)];
const [small, big] = [deduplicated(messages(2), 1), deduplicated(messages(2, large), 1)];

/** Calls that only an associated session may make, each with the state that allows it. */
const associations: readonly (readonly [string, BranchState, Act])[] = [
  ["without flags", "active", end()],
  ["suspending", "active", end({ suspend: true })],
  ["failing", "active", end({ fail: true })],
];

/** Calls that anybody may make. */
const decisions: typeof associations = [
  ["idle", "idle", prepare()],
  ["one phase", "idle", onePhase()],
  ["two phases", "prepared", commit()],
  // Its lease would be no part of the branch, so there is nothing to acquire.
  ["of a consumer", "prepared", commitAndAcquire("none")],
  ["a commit", "prepared", together([], [X])],
  ["idle", "idle", rollback()],
  ["prepared", "prepared", rollback()],
  ["decided", "decided", forget],
  ["prepared", "prepared", heuristic("commit")],
  ["prepared, to roll back", "prepared", heuristic("rollback")],
];

const epochs: readonly Scenario[] = [
  oldEpoch("outside a branch", two, enqueue("q", small), pastTheFence),
  oldEpoch("outside a branch, large", two, enqueue("q", big), pastTheFence),
  oldEpoch("in a branch", own("active"), inBranch(enqueue("b", small))),
  oldEpoch("in a branch, large", own("active"), inBranch(enqueue("b", big))),
  oldEpoch("outside a branch", fanout(), publish(small), pastTheFence),
  oldEpoch("in a branch", [fanout(), own("active")], inBranch(publish(big))),
  oldEpoch("outside a branch", two, acquire("q", 2), pastTheFence),
  oldEpoch("removing the messages", two, acquire("q", 2, "none"), pastTheFence),
  // A lease is not part of the branch, and a lease of an old epoch is invalid.
  oldEpoch("in a branch", [two, own("active")], inBranch(acquire("q")), pastTheFence),
  ...[accept, release, reject, extend(60)].map((verb) => oldEpoch("outside a branch", taken, verb, pastTheFence)),
  oldEpoch("in a branch", [own("active"), two, inSession(leased("q"))], inBranch(accept)),
  oldEpoch("in a branch, with another caller's lease", [own("active"), taken], inBranch(accept)),
  oldEpoch("keeping alive", [], keepAlive),
  oldEpoch("with its epoch", own("active"), detach()),
  oldEpoch("at once", [], sync, pastTheFence),
  // The transaction that stores a command checks the epoch.
  ...[enqueue("q"), accept, release, reject, declare("r"), deleteQueue("q", {}), declareExchange()].map((request) =>
    oldEpoch("as a command", taken, asCommand(request)),
  ),
  ...[publish(mixed), deleteExchange(), bind("t"), unbind("q")].map((request) =>
    oldEpoch("as a command", [fanout(), queue("t")], asCommand(request)),
  ),
  oldEpoch("as a command, large", two, asCommand(enqueue("q", big))),
  oldEpoch("a new branch", [], start()),
  oldEpoch("joining", branch("active", { session: "t" }), join("s")),
  oldEpoch("resuming", own("suspended"), start({ resume: true })),
  ...associations.map(([how, state, verb]) => oldEpoch(how, own(state), verb)),
  ...[...decisions, ["active", "active", changeTimeout] as const].flatMap(([how, state, verb]) => [
    oldEpoch(`${how}, its own branch`, own(state), verb, pastTheFence),
    oldEpoch(`${how}, another session's branch`, branch(state, { session: "t" }), verb, pastTheFence),
  ]),
].flat();

const settles: readonly (readonly [string, Act])[] = [
  ["outside a branch", accept],
  ["in a branch", inBranch(accept)],
  ["at once", release],
  ["later", releaseLater],
  ["to the dead-letter queue", reject],
  ["by an hour", extend(3600)],
];

const lease = leased("q", 2, 10);
const ofSession = inSession(lease, "t");

/** The accept only makes its branch rollback-only. */
const failsBranch = { expected: "delivery-lost", changes: [`TPL#02 XID#${X} has another v, op, st, w`] };

/** A request that was already running may only know the old state of the messages. */
const oldLease = (
  ending: string,
  overtaking: Acts,
  status = "lease-lost",
  leasing = lease,
  ...tolerates: readonly Tolerance[]
): readonly Scenario[] =>
  settles.map(([how, request]) =>
    delays(`${how}: ${ending}`, [attach(), attach("t"), start(), queue("q", [2], dead), leasing], request, overtaking, {
      outdated: "lease",
      ...(how === "in a branch"
        ? failsBranch
        : { expected: `${status}, ${status}`, ifHeld: ["lease-lost, lease-lost"] }),
      tolerates,
    }),
  );

export const replaced = [deleteQueue("q"), declare("q"), enqueue("q")];
const heldByBranch = branchAlone("active", { xid: Y, session: "t", work: [consumed("q", 2)] });

const leases: readonly Scenario[] = [
  oldLease("its lease has expired", wait(11), "lease-lost", lease, checkedInTime),
  oldLease("its lease has expired, and another caller has leased the message", [wait(11), lease]),
  oldLease(
    "its lease has expired, and another caller has settled the message",
    [wait(11), acquire("q", 2, "none")],
    "not-found",
  ),
  oldLease("its lease has expired, and a branch holds the message", [wait(11), heldByBranch], "locked"),
  oldLease("the message was released, and another caller has leased it", [release, lease]),
  oldLease(
    "the session of its lease was resumed, and another caller has leased the message",
    [attach("t"), lease],
    "lease-lost",
    ofSession,
  ),
  oldLease(
    "the session of its lease was detached, and another caller has leased the message",
    [detach("t"), lease],
    "lease-lost",
    ofSession,
  ),
  oldLease("its queue was deleted and declared again", replaced, "not-found"),
  [prepare(X, workWith(mixed)), onePhase(X, workWith(mixed)), together([X])].map((request) =>
    delays(
      "with its work: another caller has leased the message",
      [two, queue("b"), lease],
      request,
      [wait(11), lease],
      { outdated: "lease", expected: "delivery-lost" },
    ),
  ),
].flat();

const given = [queuesOfBranch(), attach(), attach("t"), fanout(), queue("t", [1]), leased("t")];
const ended = doing(({ client }) => abandon(client, X));
const [active, ofOther] = [branchAlone("active"), branchAlone("active", { session: "t" })];
/** A request that was already running may only see that its branch has disappeared. */
const reused: Options = { outdated: "incarnation", ifHeld: ["unavailable"] };

/** The branch ends, and its xid is used for one on which the request would be valid. */
const sameAgain = (how: string, made: Acts, request: Act): Scenario =>
  delays(`${how}; the new branch is in the same state`, [given, made], inSession(request), [ended, made], {
    ...reused,
    tolerates: [unlessItHadRead(`XID#${X}`)],
  });

const oldBranch = (how: string, made: Acts, request: Act, expected = "illegal-state"): readonly Scenario[] => [
  delays(`${how}; the new branch belongs to another session`, [given, made], inSession(request), [ended, ofOther], {
    ...reused,
    expected,
  }),
  sameAgain(how, made, request),
];

const incarnations: readonly Scenario[] = [
  oldBranch("small", active, inBranch(enqueue("b"))),
  oldBranch("large", active, inBranch(enqueue("b", messages(1, large)))),
  oldBranch("to a full record", branchAlone("active", { work: Array(5).fill(filler) }), inBranch(filler)),
  oldBranch("to two queues", active, inBranch(publish(mixed))),
  oldBranch("leased before", active, inBranch(accept)),
  oldBranch("resuming", branchAlone("suspended"), start({ resume: true }), "command-invalid"),
  ...[...associations, ...decisions].map(([how, state, verb]) => oldBranch(how, branchAlone(state), verb)),
  sameAgain("active", active, changeTimeout),
  sameAgain("joining", ofOther, join("s")),
  delays("a new branch; another session has started it first", given, start(), ofOther, {
    outdated: "incarnation",
    expected: "not-allowed",
  }),
  [deleteQueue("q", {}), purge("q"), redrive("q", "r")].map((request) =>
    delays("of a queue that was replaced", [queue("q", [1]), queue("r")], request, replaced, {
      outdated: "incarnation",
      ifHeld: ["not-found", "200"],
      tolerates: [sweeping, unlessItHadRead("QUEUE#q")],
    }),
  ),
].flat();

export const ofFences: readonly Scenario[] = [...epochs, ...leases, ...incarnations];
