/** The members of a cohort are on queue q, and those that a branch sends go to b. Each scenario names the counts of its final job. */
import type { MessageInput, QueueSettings } from "../../../support/http/shapes.ts";
import { packBody } from "../../../support/steps/packs.ts";
import { cancelKey } from "../../../support/steps/running.ts";
import { timersOn } from "../../../support/steps/timers.ts";
import {
  accept,
  acquire,
  attach,
  call,
  commit,
  declare,
  deleteQueue,
  doing,
  enqueue,
  job,
  keyed,
  onePhase,
  prepare,
  purge,
  recovery,
  redrive,
  reject,
  rollback,
  type WorkOf,
  wait,
} from "../acts.ts";
import { COHORT, type Ends, FINAL_QUEUE, finalJob } from "../final-job.ts";
import { type Acts, faults, type Options, overlaps, type Scenario } from "../scenario.ts";
import {
  branchAlone,
  consumed,
  dead,
  deduplicated,
  having,
  interrupted,
  leased,
  messages,
  queue,
  workWith,
} from "../scenes.ts";
import { P, P0, P1, X, Y } from "../state.ts";
import { atFormat } from "./packs.ts";
import { fire as look } from "./timers.ts";

const member = { cohort: COHORT };
const timer = { afterCohort: COHORT, message: { body: "report" } };

const setFinal = call("PUT /queues/{queue}/timers/{key}", (c) => timersOn(c, FINAL_QUEUE).set(COHORT, timer));
const count = call("GET /cohorts", async (c) => {
  const answer = await c.call("GET", `/cohorts?id=${COHORT}`);
  return answer.problem === undefined ? JSON.stringify(answer.body) : answer;
});
/** A count may show too many members as pending. But it must not take a failure or a move for a success. */
const countIfEnded = call("GET /cohorts", async (_, stage) => {
  const reply = await count.run(stage);
  return /"pending":[1-9]/.test(String(reply)) ? "running" : reply;
});
const cancel = call("DELETE /queues/{queue}/keys", (c, { headers }) => cancelKey(c, "q", `${COHORT}:k`, headers));
/** It folds tallies as a look does, but sends no final job. */
const sweep = job("schedule/recovery");
const daysPass = [wait(9 * 86_400), doing(({ table, scheduler }) => table.deleteExpired(scheduler.nowMs))];

/** The first look is due by then. */
const due = wait(5);
const empty = [atFormat, declare(FINAL_QUEUE), queue("b")];
const cohort = (batches: readonly number[], settings?: QueueSettings, fields?: Partial<MessageInput>): Acts => [
  empty,
  queue("q", batches, settings, { ...member, ...fields }),
  setFinal,
  due,
];
const running = [cohort([1], dead), leased("q")];
const ended = [cohort([1, 2], dead), leased("q"), reject, consumed("q", 2)];
/** Without snapshots, only the second look that finds the end sends the final job. */
const foundEnded = [ended, look, wait(11)];
const halfEnded = [cohort([1, 1], dead), consumed("q"), leased("q")];

const few = messages(2, member);
/** Their deduplication ids need more than one transaction. */
const many = (letter: string): readonly MessageInput[] =>
  messages(50, member, letter).map((one) => ({ ...one, deduplicationId: `${COHORT}:${one.body}` }));
const sendsFew = workWith(few);
const begins: WorkOf = (ids) => ({ ...sendsFew(ids), timers: [{ queue: FINAL_QUEUE, key: COHORT, ...timer }] });
/** Each has a record and a tally of its own. */
const apart = messages(55, member).map((one) => ({ ...one, group: one.body }));
const beginsLarge: WorkOf = (ids) => ({ ...begins(ids), ...workWith(apart)(ids), inSteps: true });

/** No member is left, so only the branch keeps the cohort from ending. */
const onlyPrepared = [cohort([1]), consumed("q"), prepare(X, sendsFew)];
const onlyInBlocks = [
  cohort([]),
  attach(),
  branchAlone("prepared", {
    work: [
      enqueue("b", many("m")),
      enqueue("b", many("n")),
      ...Array(6).fill(enqueue("b", [{ body: "x".repeat(480) }])),
    ],
  }),
  having(/ OPS#/),
];
/** The first transaction of its commit removes the last member, and only a later one sends the next. */
const betweenSteps = [
  cohort([1]),
  attach(),
  branchAlone("prepared", {
    work: [
      consumed("q"),
      enqueue("b", deduplicated(messages(50, {}, "n"))),
      enqueue("b", deduplicated(messages(50, {}, "o"))),
      enqueue("b", few),
    ],
  }),
];
const packed = [cohort([2]), leased("q", 2), prepare(P, (ids) => packBody(ids.map((id) => ({ accept: id }))))];

const ends = (...allowed: readonly (Ends | null)[]): Options => ({ audit: finalJob(...allowed) });
const largeEnds = (...allowed: readonly (Ends | null)[]): Options => ({ ...ends(...allowed), isLarge: true });
/** The request may come after the final job, which is then not early although a member is left. */
const reopens = (...allowed: readonly Ends[]): Options => ({ audit: { observe: finalJob(...allowed).observe } });

export const ofCohorts: readonly Scenario[] = [
  faults("of a cohort", halfEnded, countIfEnded, ends({ done: 2 })),
  faults("to a cohort", cohort([1]), keyed(enqueue("b", few)), ends({ done: 1 }, { done: 3 })),
  faults(
    "that evicts from a cohort",
    cohort([2], { maxMessages: 2, overflow: "ring" }),
    keyed(enqueue("q", messages(1, member))),
    ends({ done: 2 }, { done: 2, removed: 1 }),
  ),
  faults("in a cohort", running, reject, ends({ done: 1 }, { failed: 1 })),
  faults(
    "of one of two members of a cohort",
    [cohort([2], dead), leased("q")],
    reject,
    ends({ done: 2 }, { done: 1, failed: 1 }),
  ),
  faults("of a cohort", cohort([2]), purge("q"), ends({ done: 2 }, { removed: 2 })),
  faults("in a cohort", cohort([1], {}, { key: `${COHORT}:k` }), keyed(cancel), ends({ done: 1 }, { removed: 1 })),
  faults("with a cohort", cohort([2]), deleteQueue("q"), ends({ done: 2 }, { failed: 2 })),
  faults("to a cohort", ended, redrive("d"), ends({ done: 2, failed: 1 }, { done: 3 })),
  faults("that begins a cohort", [empty, prepare(X, begins)], commit(), ends(null, { done: 2 })),
  faults("that begins a large cohort", [empty, prepare(X, beginsLarge)], commit(), largeEnds(null, { done: 55 })),
  faults("of a member that sends to its cohort", running, onePhase(X, sendsFew), ends({ done: 1 }, { done: 3 })),
  faults("of sends to a cohort", onlyPrepared, rollback(), ends({ done: 1 })),
  faults("of a cohort's blocks", [onlyInBlocks, interrupted(commit(), 1)], recovery, largeEnds({ done: 100 })),
  faults("with a cohort that has ended", ended, job("schedule/wake"), largeEnds({ done: 2, failed: 1 })),
  faults("with the final job of a cohort", foundEnded, job("schedule/wake"), largeEnds({ done: 2, failed: 1 })),
  faults("with a cohort that a branch sends to", onlyPrepared, job("schedule/wake"), largeEnds({ done: 1 })),
  faults("with a cohort's tallies", halfEnded, sweep, largeEnds({ done: 2 })),
  faults(
    "with tallies from between two looks",
    [foundEnded, enqueue("b", few), consumed("b", 2)],
    sweep,
    largeEnds({ done: 4, failed: 1 }),
  ),

  overlaps("cohort: look / the last member fails", running, look, reject, ends({ failed: 1 })),
  // The first folder sees only the first tally, and the other one takes only the second.
  overlaps(
    "cohort: sweep / another folder takes another tally",
    running,
    sweep,
    [enqueue("b", few), consumed("b", 2), sweep, accept],
    largeEnds({ done: 3 }),
  ),
  overlaps("cohort: second look / second look", foundEnded, look, look, ends({ done: 2, failed: 1 })),
  overlaps(
    "cohort: second look / a retried member sends members",
    [foundEnded, redrive("d"), acquire("q")],
    look,
    onePhase(X, sendsFew),
    ends({ done: 5 }),
  ),
  overlaps("cohort: look / look", ended, look, look, largeEnds({ done: 2, failed: 1 })),
  overlaps(
    "cohort: look / another folder, and the last member ends",
    halfEnded,
    look,
    [sweep, accept],
    ends({ done: 2 }),
  ),
  overlaps("cohort: look / a member sends members", running, look, onePhase(X, sendsFew), ends({ done: 3 })),
  overlaps(
    "cohort: look / a member sends members in two phases",
    running,
    look,
    [prepare(X, sendsFew), commit()],
    ends({ done: 3 }),
  ),
  overlaps("cohort: look / commit of prepared sends", onlyPrepared, look, commit(), ends({ done: 3 })),
  overlaps(
    "cohort: look / prepared sends commit, end and are folded",
    onlyPrepared,
    look,
    [commit(), consumed("b", 2), sweep],
    largeEnds({ done: 3 }),
  ),
  overlaps(
    "cohort: look / a branch follows a branch",
    onlyPrepared,
    look,
    [commit(), prepare(Y, sendsFew), consumed("b", 2), sweep, commit(Y)],
    largeEnds({ done: 5 }),
  ),
  overlaps("cohort: look / commit of blocks", onlyInBlocks, look, commit(), largeEnds({ done: 100 })),
  overlaps("cohort: look / a member's large commit", betweenSteps, look, commit(), largeEnds({ done: 3 })),
  overlaps(
    "cohort: look / its large first commit",
    [empty, prepare(X, beginsLarge), due],
    look,
    commit(),
    largeEnds({ done: 55 }),
  ),
  overlaps("cohort: look / the parts of a pack end", packed, look, [commit(P0), rollback(P1)], ends({ done: 2 })),
  overlaps("cohort: look / a move", cohort([1]), look, redrive("q", "b"), ends({ done: 1 })),
  overlaps("cohort: look / a retry", ended, look, redrive("d"), reopens({ done: 2, failed: 1 }, { done: 3 })),
  overlaps(
    "cohort: look / a commit after days in doubt",
    [onlyPrepared, look, sweep, daysPass],
    look,
    commit(),
    ends({ done: 3 }),
  ),
  overlaps(
    "cohort: look / a sweep after the retention",
    [cohort([1], { retentionSeconds: 60 }), daysPass],
    look,
    sweep,
    ends({ failed: 1 }),
  ),
  overlaps("cohort: count / the last member fails", running, countIfEnded, reject, ends({ failed: 1 })),
  overlaps("cohort: count / a move", cohort([1]), countIfEnded, redrive("q", "b"), ends({ done: 1 })),
  overlaps("cohort: count / a fold", halfEnded, count, sweep, ends({ done: 2 })),
];
