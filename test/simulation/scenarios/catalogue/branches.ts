/** The calls on a branch, in each state that allows them, and against each other and the branch's timeout. */

import {
  acquire,
  attach,
  browse,
  call,
  changeTimeout,
  commit,
  end,
  forget,
  getQueue,
  heuristic,
  inSession,
  join,
  onePhase,
  prepare,
  recovery,
  rollback,
  start,
  wait,
} from "../acts.ts";
import { type Act, type Acts, faults, orders, type Scenario } from "../scenario.ts";
import { type BranchOptions, type BranchState, branch, branchAlone, consumed, large, queue, swap } from "../scenes.ts";
import { X, Y } from "../state.ts";
import { chosenBefore } from "../tolerances.ts";

const on = (how: string, given: Acts, verb: Act): Scenario => faults(how, given, inSession(verb));

const limited: BranchOptions = { settings: { maxMessages: 6 } };
const full: BranchOptions = { ofB: { maxMessages: 2 } };
const timedOut = (state: BranchState): Acts => [branch(state, { timeoutSeconds: 60 }), wait(61)];
const getBranch = call("GET /dtx/{xid}", (c) => c.getBranch(X));
const getTimeout = call("GET /dtx/{xid}/timeout", (c) => c.getTimeout(X));
const getMessages = call("GET /queues/{queue}/branch", (c) => c.call("GET", `/queues/b/branch?xid=${X}`));
const listBranches = call("GET /dtx", (c) => c.recoverPage());

const verbs: readonly Scenario[] = [
  on("a new branch", attach(), start()),
  on("an xid that was committed before", [branch("prepared"), commit()], start()),
  on("joining", [branch("active", { session: "t" }), attach()], join("s")),
  on("resuming", branch("suspended"), start({ resume: true })),
  on("without flags", branch("active"), end()),
  on("suspending", branch("active"), end({ suspend: true })),
  on("failing", branch("active"), end({ fail: true })),
  on("past its deadline", timedOut("active"), end()),
  on("idle", branch("idle"), prepare()),
  on("on limited queues", branch("idle", limited), prepare()),
  on("on a full queue", branch("idle", full), prepare()),
  on("rollback-only", branch("rollback-only"), prepare()),
  on("past its deadline", timedOut("idle"), prepare()),
  on("in two phases", branch("prepared"), commit()),
  on("in two phases, with large headers", branch("prepared", { fields: large }), commit()),
  on("in two phases, on limited queues", branch("prepared", limited), commit()),
  on("in one phase", branch("idle"), onePhase()),
  on("in one phase, on limited queues", branch("idle", limited), onePhase()),
  on("in one phase, on a full queue", branch("idle", full), onePhase()),
  on("idle", branch("idle"), rollback()),
  on("prepared, with large headers", branch("prepared", { fields: large }), rollback()),
  on("prepared, on limited queues", branch("prepared", limited), rollback()),
  on("prepared, with a delay", branch("prepared"), rollback(X, { delaySeconds: 55 })),
  on("past its deadline", timedOut("idle"), rollback()),
  on("commit", branch("prepared"), heuristic("commit")),
  on("rollback", branch("prepared"), heuristic("rollback")),
  on("decided", branch("decided"), forget),
  on("with one in doubt", branch("prepared"), listBranches),
  on("active", branch("active"), getBranch),
  on("past its deadline", timedOut("active"), getBranch),
  on("active", branch("active"), getTimeout),
  on("prepared", branch("prepared"), getMessages),
  on("active", branch("active"), changeTimeout),
];

const heavy: BranchOptions = { settings: { maxMessages: 4 }, fields: large };
const neighbours = [swap("prepared", { onA: [2] }), branchAlone("prepared", { xid: Y, moved: 1 })];
const NEIGHBOUR = "of another branch with a message of the same batch, and the same target queue";

const endings: readonly Scenario[] = [
  orders("commit / rollback", swap("prepared"), [commit(), rollback()]),
  orders("commit / commit", swap("prepared"), [commit(), commit()]),
  orders("rollback / rollback", swap("prepared"), [rollback(), rollback()]),
  orders("one-phase commit / rollback", swap("idle"), [onePhase(), rollback()]),
  orders("one-phase commit / one-phase commit", swap("idle"), [onePhase(), onePhase()]),
  orders("one-phase commit / prepare", swap("idle"), [onePhase(), prepare()]),
  orders("prepare / prepare", swap("idle"), [prepare(), prepare()]),
  orders("prepare / rollback", swap("idle"), [prepare(), rollback()]),
  orders("commit / heuristic rollback", swap("prepared"), [commit(), heuristic("rollback")]),
  orders("commit / rollback, on limited queues and with large bodies", swap("prepared", heavy), [commit(), rollback()]),
  orders("one-phase commit / rollback, on limited queues and with large bodies", swap("idle", heavy), [
    onePhase(),
    rollback(),
  ]),
  faults("next to another branch's message in the same batch", neighbours, commit()),
  orders(`commit / commit ${NEIGHBOUR}`, neighbours, [commit(), commit(Y)]),
  orders(`commit / rollback ${NEIGHBOUR}`, neighbours, [commit(), rollback(Y)]),
  orders(
    "commit / rollback of another branch / acquire, from one batch",
    [queue("a", [3]), attach(), [X, Y].map((xid) => branchAlone("idle", { xid, work: [consumed("a")] }))],
    [onePhase(), rollback(Y), acquire("a", 3)],
  ),
];

const short = swap("idle", { timeoutSeconds: 10 });
const timeout = (verb: Act): Acts => [wait(11), verb];

const timeouts: readonly Scenario[] = [
  orders("prepare / timeout, applied by a browse", short, [prepare(), timeout(browse("a"))]),
  orders("prepare / timeout, applied by a read of the queue's counts", short, [prepare(), timeout(getQueue("a"))]),
  orders("prepare / timeout, applied by an acquire", short, [prepare(), timeout(acquire("a"))]),
  orders("prepare / timeout, applied by an acquire of all messages", swap("idle", { timeoutSeconds: 10, onA: [1] }), [
    prepare(),
    timeout(acquire("a")),
  ]),
  orders("prepare / timeout, applied by recovery", short, [prepare(), timeout(recovery)]),
  orders("prepare / timeout, applied by a rollback", short, [prepare(), timeout(rollback())]),
  orders("one-phase commit / timeout, applied by an acquire", short, [onePhase(), timeout(acquire("a"))]),
  orders("set timeout / timeout, applied by an acquire", short, [changeTimeout, timeout(acquire("a"))]),
  orders("timeout / one-phase commit / acquire", short, [timeout(browse("a")), onePhase(), acquire("a")], {
    tolerates: [chosenBefore],
  }),
];

export const ofBranches: readonly Scenario[] = [...verbs, ...endings, ...timeouts];
