import { randomBytes } from "node:crypto";
import { type Branch, type Decision, open } from "../../domain/branch.ts";
import type { EnqueueAnswer, QueueResult, QueueTarget } from "../../domain/enqueue.ts";
import { BRANCH_TIMEOUT_SECONDS_DEFAULT } from "../../domain/limits.ts";
import type { Add } from "../../domain/operation.ts";
import { type Queue, queueId, wireSequence } from "../../domain/queue.ts";
import { isRefusal, type Refusal, refuse } from "../../domain/refusal.ts";
import { noSession, type SessionRef } from "../../domain/session.ts";
import { parseXid, type Xid } from "../../domain/xid.ts";
import { deleteBlock, putBlock, putNewBranch } from "../../records/branch.ts";
import { partitionName } from "../../records/keys.ts";
import { retryOnConflict, Unavailable } from "../../store/port.ts";
import { type Context, extraWritesFor } from "../core/context.ts";
import { AlreadyProcessed } from "../core/guarded-store.ts";
import { forEachConcurrently, mapConcurrently, splitWhile } from "../core/lists.ts";
import { deletePayloads } from "../core/payloads.ts";
import { commitOrCleanUp } from "../core/write-batch.ts";
import {
  allocateForAdds,
  findFullQueues,
  loadQueues,
  MAX_RESERVATIONS,
  reservations,
  retryWithCapacity,
  returnPositions,
} from "../transactions/allocate.ts";
import { recordsOf } from "../transactions/apply.ts";
import { finishDecided } from "../transactions/complete.ts";
import { type Listed, listAdds, queueResult } from "../transactions/enlist.ts";
import { partitionOfAdd, placeAdds } from "../transactions/plan-apply.ts";

const QUEUES_AT_ONCE = 16;

/** The same transaction also writes the branch, the remembered answer and the command. */
const LIMITED_QUEUES = MAX_RESERVATIONS - 3;

/** Records that the operations of one block change: one transaction applies a block. */
const RECORDS_PER_BLOCK = 80;

/**
 * Stores messages that need more records than one transaction takes, as a branch that is created in the state `deciding`. One
 * transaction decides over all messages; then this call applies them block by block. If it is interrupted, the recovery job
 * continues (`completed: false` when the call runs out of time). Otherwise as `enqueue`.
 */
export const enqueueAsBranch = async (
  context: Context,
  targets: readonly QueueTarget[],
  session: SessionRef | undefined,
  answerOf: (results: readonly QueueResult[]) => EnqueueAnswer,
): Promise<EnqueueAnswer | Refusal | "gone"> => {
  const xid = newXid();
  // The copies of large bodies for all queues would not fit in memory.
  const listed = await mapConcurrently(targets, (target) => listAdds(context, target, xid, session), QUEUES_AT_ONCE);
  const adds = listed.flatMap((one) => one.adds);
  let decided: Decided | Refusal | "gone";
  try {
    decided = await storeDecision(context, listed, xid, session, answerOf);
  } catch (error) {
    if (error instanceof AlreadyProcessed) await deletePayloads(context, adds);
    throw error;
  }
  if (decided === "gone" || isRefusal(decided)) {
    await deletePayloads(context, adds);
    return decided;
  }
  try {
    await finishDecided(context, decided.branch);
    return decided.answer;
  } catch (error) {
    if (error instanceof Unavailable) return { ...decided.answer, completed: false };
    throw error;
  }
};

/** Random, and of the highest format id, which callers are unlikely to use. */
const newXid = (): Xid => {
  const xid = parseXid(`2147483647.${randomBytes(16).toString("hex")}.`);
  if (xid === undefined) throw new Error("the generated xid is invalid");
  return xid;
};

interface Decided {
  readonly branch: Branch;
  readonly answer: EnqueueAnswer;
}

const storeDecision = async (
  context: Context,
  listed: readonly Listed[],
  xid: Xid,
  session: SessionRef | undefined,
  answerOf: (results: readonly QueueResult[]) => EnqueueAnswer,
): Promise<Decided | Refusal | "gone"> => {
  const adds = listed.flatMap((one) => one.adds);
  let full: readonly Queue[] = [];
  const attempt = async (): Promise<Decided | Refusal | "gone" | "full" | "conflict"> => {
    const queues = await loadQueues(context, adds);
    if (listed.some(({ queue, adds: own }) => own.length > 0 && !queues.has(queueId(queue)))) return "gone";
    const reserving = reservations(adds, queues);
    if (reserving.length > LIMITED_QUEUES) {
      return refuse("resource-limit-exceeded", `a call may enqueue to at most ${LIMITED_QUEUES} queues with limits`);
    }
    full = await findFullQueues(context, adds, queues);
    if (full.length > 0) return "full";
    const positions = await allocateForAdds(context, adds);
    const placed = placeAdds(adds, positions);
    if (placed.some((add) => positions[partitionName(partitionOfAdd(add))] === undefined)) return "gone";
    const branch = await storeBlocks(context, session, xid, adds, positions);
    const sequenceOf = sequencesOf(placed, positions, queues);
    const answer = answerOf(listed.map((one) => queueResult(one, sequenceOf)));
    const extraWrites = extraWritesFor(context, { kind: "enqueued", answer }, { branch: xid });
    const commit = await commitOrCleanUp(context, [putNewBranch(branch), ...reserving, ...extraWrites], () =>
      forEachConcurrently(branch.blocks, (block) => context.store.commit([deleteBlock(branch, block)])),
    );
    if (commit.done) return { branch, answer };
    await returnPositions(context, placed, positions);
    if (commit.failures.some(({ write }) => extraWrites.includes(write))) {
      throw new AlreadyProcessed("another attempt has stored the messages");
    }
    return "conflict";
  };
  const decided = await retryOnConflict(context, () => retryWithCapacity(context, adds, attempt));
  if (decided !== "full") return decided;
  // The attempts may have freed some of the queues: name one that is still full.
  const [first] = [...(await findFullQueues(context, adds, await loadQueues(context, adds))), ...full];
  return refuse("resource-limit-exceeded", `queue ${first?.name} is full`);
};

/** Stores the operations in blocks, and returns the branch that lists them. */
const storeBlocks = async (
  context: Context,
  session: SessionRef | undefined,
  xid: Xid,
  adds: readonly Add[],
  positions: Readonly<Record<string, number>>,
): Promise<Branch> => {
  const nowMs = context.now();
  const incarnation = randomBytes(6).toString("base64url");
  const branch = open(xid, incarnation, session ?? noSession, BRANCH_TIMEOUT_SECONDS_DEFAULT, nowMs);
  const blocks = splitWhile(adds, (block, add) => recordsOf([...block, add]) <= RECORDS_PER_BLOCK).map(
    (operations, i) => ({ version: branch.version + i, operations }),
  );
  await forEachConcurrently(blocks, ({ version, operations }) =>
    context.store.commit([putBlock(branch, operations, version)]),
  );
  const decision: Decision = {
    outcome: "commit",
    decidedAtMs: nowMs,
    leaves: "none",
    reason: "more records than one transaction can write",
    isRepeatable: true,
    positions,
    isReserved: true,
    dropped: 0,
  };
  return {
    ...branch,
    version: branch.version + blocks.length,
    state: { name: "deciding", preparedAtMs: nowMs, decision },
    associations: [],
    workers: [],
    blocks: blocks.map(({ version }) => version),
    messages: adds.reduce((sum, add) => sum + add.sizes.length, 0),
  };
};

/** The sequences that the blocks will give: a partition's positions are assigned in the order of the operations. */
const sequencesOf = (
  adds: readonly Add[],
  positions: Readonly<Record<string, number>>,
  queues: ReadonlyMap<string, Queue>,
) => {
  const next = new Map(Object.entries(positions));
  const places = new Map(
    adds.map((add) => {
      const partition = partitionOfAdd(add);
      const position = next.get(partitionName(partition)) ?? 0;
      next.set(partitionName(partition), position + add.sizes.length);
      return [add.id, { queue: queues.get(queueId(partition)), partition: add.partition, position }];
    }),
  );
  return ({ id }: Add, index: number): string | undefined => {
    const place = places.get(id);
    return place?.queue && wireSequence(place.queue, place, index);
  };
};
