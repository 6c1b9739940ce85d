import { WAITING_BATCHES_MAX } from "../../domain/limits.ts";
import type { EffectiveState, MessageState } from "../../domain/message-batch.ts";
import { activePush, type Queue, searchOrder } from "../../domain/queue.ts";
import type { Context } from "../core/context.ts";
import type { BatchPage, PartitionReader } from "../core/partition-reader.ts";
import type { BatchWithStates } from "../core/sessions.ts";
import { Allowance } from "../queues/receive/allowance.ts";
import { firstOfGroup } from "../queues/receive/groups.ts";
import { followsDelayed } from "../queues/receive/lease.ts";
import { MIN_FIRST_BATCHES, readFront } from "../queues/receive/pick-list.ts";
import { TenantLimits } from "../queues/receive/tenant-limits.ts";
import { refreshBatches } from "../transactions/resolve.ts";

/** Later messages are left to the next tick. */
const TICK_MS = 60_000;

const BATCHES_PER_QUERY = 500;

const NEVER = Number.POSITIVE_INFINITY;

/**
 * When a message can be pushed next. Undefined if none can before the next tick, unless a call changes the queue. All reads are
 * strong. An empty acquire would prove nothing, because a pick list may hide messages for some seconds.
 */
export const nextDue = async (context: Context, name: string): Promise<number | undefined> => {
  const queue = await context.queues.findCurrent(context, name);
  if (queue === undefined || activePush(queue) === undefined) return undefined;
  const { closedUntilMs } = await Allowance.of(context, queue);
  if (closedUntilMs > context.now() + TICK_MS) return undefined;
  const dueMs = Math.max(closedUntilMs, await earliestIn(context, queue));
  return dueMs <= context.now() + TICK_MS ? dueMs : undefined;
};

interface Passed {
  readonly readers: PartitionReader[];
  readonly groups: Set<string>;
  readonly tenants: TenantLimits;
}

const earliestIn = async (context: Context, queue: Queue): Promise<number> => {
  const passed: Passed = { readers: [], groups: new Set(), tenants: new TenantLimits(context, queue) };
  let dueMs = NEVER;
  for (const partition of searchOrder(queue, 0)) {
    const { reader, ...front } = await readFront(context, queue, partition, MIN_FIRST_BATCHES);
    passed.readers.push(reader);
    dueMs = Math.min(dueMs, reader.skipsUntilMs);
    const { refusals } = passed.tenants;
    for await (const batch of batchesFrom(context, reader, front)) {
      dueMs = Math.min(dueMs, await earliestOf(batch, passed));
      if (dueMs <= context.now() || context.now() >= context.stopAtMs) return context.now();
      if (passed.tenants.refusals - refusals >= WAITING_BATCHES_MAX) break;
    }
    await reader.updateIndex();
  }
  return dueMs;
};

async function* batchesFrom(
  context: Context,
  reader: PartitionReader,
  first: BatchPage,
): AsyncGenerator<BatchWithStates> {
  for (let page = first; ; page = await reader.read(page.next, BATCHES_PER_QUERY)) {
    yield* await refreshBatches(context, reader.queue, page.batches);
    if (page.next === undefined) return;
  }
}

const earliestOf = async ({ batch, states }: BatchWithStates, passed: Passed): Promise<number> => {
  // A slot of its tenant gets free by a write, which rings, or at the end of a lease.
  const mustWait = states.includes("available") && (await passed.tenants.isFull(batch));
  const times = batch.states.map((stored, index) =>
    mustWait && states[index] === "available" ? NEVER : availableAt(stored, states[index]),
  );
  if (batch.group === undefined) return Math.min(...times);
  const firstMs = times[firstOfGroup(batch, states) ?? -1];
  if (firstMs === undefined || passed.groups.has(batch.group)) return NEVER;
  passed.groups.add(batch.group);
  return (await followsDelayed(passed, batch)) ? NEVER : firstMs;
};

/** A held message returns only by a write, which rings. */
const availableAt = (stored: MessageState, state: EffectiveState | undefined): number => {
  if (state === "leased" && stored.state === "leased") return stored.lease.expiresAtMs;
  if (state === "delayed" && stored.state === "available") return stored.visibleAtMs;
  return state === "available" ? 0 : NEVER;
};
