/** Operations on a whole queue. */

import type { QueueSettings } from "../../../support/http/shapes.ts";
import {
  accept,
  acquire,
  attach,
  browse,
  call,
  change,
  commit,
  declare,
  deleteQueue,
  endLeases,
  enqueue,
  getQueue,
  getSettings,
  inBranch,
  onePhase,
  prepare,
  purge,
  redrive,
  reject,
  release,
  rollback,
  start,
} from "../acts.ts";
import { type Act, type Acts, faults, type Options, orders, type Scenario } from "../scenario.ts";
import {
  type BranchOptions,
  type BranchState,
  consumed,
  dead,
  defaults,
  large,
  leased,
  messages,
  queue,
  swap,
} from "../scenes.ts";
import { byMessage, deadInAnyOrder, outdatedResponse } from "../tolerances.ts";

const one = queue("q", [1]);
const twoBatches = (settings?: QueueSettings): Acts => queue("q", [3, 2], settings, large);
const each: Options = { tolerates: [byMessage] };
const listQueues = call("GET /queues", (c) => c.listQueues({ prefix: "q" }));
const summarize = call("GET /queues/{queue}/messages/summary", (c) => c.summary("q"));
const listRuns = call("GET /queues/{queue}/runs", (c) => c.runs("q"));
const summarizeRuns = call("GET /queues/{queue}/runs/summary", (c) => c.runSummary("q"));
const explainWait = call("GET /queues/{queue}/waits", (c) => c.call("GET", "/queues/q/waits?sequence=3"));
const readChart = call("GET /queues/{queue}/chart", (c) => c.chart("q", { since: "2999-01-01T00:00:00Z" }));
const listLeases = call("GET /queues/{queue}/leases", (c) => c.leases("q"));
const storeStatus = call("GET /store/status", (c) => c.storeStatus());
const health = call("GET /health", (c) => c.health());

const alone: readonly Scenario[] = [
  faults("a new one", [], declare("q", { partitions: 2 })),
  faults("a new one with a limit", [], declare("q", { maxMessages: 3 })),
  faults("an existing one", one, declare("q", defaults)),
  faults("an existing one with other settings", one, declare("q", { maxMessages: 3 })),
  faults("with the name of a deleted one", [one, deleteQueue("q")], declare("q")),
  faults(
    "its limit and its dead-letter queue",
    [queue("d"), queue("q", [3], { maxMessages: 5 })],
    change("q", { maxMessages: 4, ...dead }),
  ),
  faults("its partitions", queue("q", [3]), change("q", { partitions: 3 })),
  faults("an empty one", queue("q"), deleteQueue("q", { ifEmpty: true })),
  faults(
    "with messages and a dead-letter queue",
    [twoBatches({ ...dead, maxMessages: 9 }), leased("q")],
    deleteQueue("q"),
  ),
  faults(
    "from which a branch consumes, and to which it publishes",
    swap("active", { work: [consumed("a"), enqueue("a")] }),
    deleteQueue("a"),
  ),
  faults("two batches", [twoBatches({ maxMessages: 7 }), leased("q")], purge("q"), each),
  faults("two of five messages", [twoBatches(), queue("d")], redrive("q", "d", ["2", "3"]), each),
  faults(
    "two batches, to a queue with a limit",
    [twoBatches({ ...dead, maxMessages: 9 }), leased("q", 5), reject],
    redrive("d"),
    each,
  ),
  faults(
    "in two batches, with a dead-letter queue",
    [twoBatches({ ...dead, maxDeliveries: 1 }), leased("q", 5)],
    endLeases("q", 5),
    each,
  ),
  faults("of a limited queue", [queue("q", [3], { maxMessages: 5 }), leased("q", 2)], endLeases("q", 2), each),
  faults("with a prefix", one, listQueues, { tolerates: [outdatedResponse] }),
  faults("with messages", [queue("q", [3], { maxMessages: 5 }), leased("q")], getQueue("q")),
  faults("", one, getSettings("q")),
  faults("two batches", [twoBatches(), leased("q")], browse("q")),
  faults("a leased one, by its id", [twoBatches(), leased("q", 4)], browse("q", { messageId: "q04" })),
  faults("two batches", [twoBatches(), leased("q", 4)], listLeases),
  faults("without runs", [twoBatches()], readChart),
  faults("two batches", [twoBatches(), leased("q")], explainWait),
  faults("two batches", [twoBatches(), leased("q")], summarize),
  faults("", one, listRuns),
  faults("", one, summarizeRuns),
  faults("of a store that has no id yet", one, storeStatus),
  faults("", [], health),
];

const limit = { maxMessages: 4 };
const limited: BranchOptions = { settings: limit };

const purges: readonly Scenario[] = [
  orders("purge / prepare, of the queue from which the branch consumes", swap("idle", limited), [
    purge("a"),
    prepare(),
  ]),
  orders(
    "purge / prepare, of the full queue to which the branch publishes",
    swap("idle", { ...limited, ofB: { maxMessages: 1 } }),
    [purge("b"), prepare()],
  ),
  orders("purge / rollback", swap("prepared", limited), [purge("a"), rollback()]),
  orders("purge / commit", swap("prepared", limited), [purge("b"), commit()]),
  orders("purge of one message / acquire of two", queue("q", [3]), [purge("q", ["1"]), acquire("q", 2)]),
  orders("purge / acquire", queue("q", [2]), [purge("q"), acquire("q")]),
];

const underBranch = (name: string, deleted: string, state: BranchState, verb: Act, more?: QueueSettings): Scenario =>
  orders(`delete queue / ${name}`, swap(state, { settings: { ...dead, ...more } }), [deleteQueue(deleted), verb], {
    tolerates: [deadInAnyOrder],
  });

const inUse = [queue("q", [2], dead), leased("q")];
const nearlyFull = [queue("q", [2], { ...dead, maxMessages: 3 }), leased("q")];
const remove = deleteQueue("q");
const declareAgain = declare("q", { ...defaults, ...dead });

const deletions: readonly Scenario[] = [
  underBranch("commit, of the queue to which the branch publishes", "b", "prepared", commit()),
  underBranch("commit, of the queue from which the branch consumes", "a", "prepared", commit()),
  underBranch("commit, of a limited queue to which the branch publishes", "b", "prepared", commit(), limit),
  underBranch("one-phase commit, of the queue to which the branch publishes", "b", "idle", onePhase()),
  underBranch("one-phase commit, of a limited queue", "b", "idle", onePhase(), limit),
  underBranch("rollback, of the queue from which the branch consumes", "a", "prepared", rollback()),
  underBranch("rollback, of the queue to which the branch publishes", "b", "prepared", rollback()),
  underBranch("prepare, of a limited queue to which the branch publishes", "b", "idle", prepare(), limit),
  orders("delete queue / enqueue", inUse, [remove, enqueue("q")]),
  orders("delete queue / enqueue, of a limited queue", nearlyFull, [remove, enqueue("q")]),
  orders(
    "delete queue / enqueue, by a process that has not cached the queue's settings",
    queue("q", [], dead),
    [remove, enqueue("q")],
    { isCold: true },
  ),
  orders("delete queue / accept", inUse, [remove, accept]),
  orders(
    "delete queue / accept in branch",
    [queue("q", [2], dead), attach(), start(), inBranch(leased("q"))],
    [remove, inBranch(accept)],
  ),
  orders("delete queue / release", inUse, [remove, release]),
  orders("delete queue / acquire", inUse, [remove, acquire("q")]),
  orders("delete queue / delete queue", inUse, [remove, remove]),
  orders("delete queue / declare", inUse, [remove, declareAgain]),
  orders("enqueue / delete queue / declare", queue("q", [1], dead), [enqueue("q"), remove, declareAgain]),
  orders("delete dead-letter queue / declare a queue that uses it", queue("d"), [deleteQueue("d", {}), declareAgain]),
];

const grow = (name: string, partitions = 2): Act => change(name, { partitions });
/** Each layout has one message. */
const grownTwice = [
  one,
  grow("q"),
  enqueue("q", messages(1, {}, "r")),
  grow("q", 3),
  enqueue("q", messages(1, {}, "s")),
];
const lowerLimit = change("q", { maxMessages: 2 });

const changes: readonly Scenario[] = [
  orders(
    "declare / declare with other settings",
    [],
    [declare("q", { maxDeliveries: 1 }), declare("q", { maxDeliveries: 2 })],
  ),
  orders("change queue / enqueue, of a limited queue", nearlyFull, [lowerLimit, enqueue("q")]),
  orders("change queue / change queue", nearlyFull, [lowerLimit, change("q", { maxMessages: 5, leaseSeconds: 7 })]),
  orders("change queue / delete queue", inUse, [change("q", { deadLetterQueue: null }), remove]),
  faults("in waves, of a queue that has grown twice", grownTwice, acquire("q", 4), each),
  orders("grow / enqueue", inUse, [grow("q"), enqueue("q", messages(2))]),
  orders("grow / acquire", inUse, [grow("q"), acquire("q")]),
  orders("grow / reject to it", inUse, [grow("d"), reject]),
  orders("grow / grow further", inUse, [grow("q"), grow("q", 3)]),
  orders("grow / delete queue", inUse, [grow("q"), remove]),
  orders("grow / commit", swap("prepared"), [grow("b"), commit()]),
];

export const ofQueues: readonly Scenario[] = [...alone, ...purges, ...deletions, ...changes];
