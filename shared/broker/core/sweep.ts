import { openRanges } from "../../domain/delay-index.ts";
import { ABSORBED_MS, DELETED_QUEUE_SWEEP_MS, FORGOTTEN_PER_ABSORPTION } from "../../domain/limits.ts";
import { type EffectiveState, type MessageBatch, sizeOf, unsettledCount } from "../../domain/message-batch.ts";
import type { Operation } from "../../domain/operation.ts";
import {
  isLimited,
  layoutsOf,
  type PartitionRef,
  partitionsOf,
  type Queue,
  type QueueSettings,
  queueId,
} from "../../domain/queue.ts";
import { readBatchOf } from "../../records/batch.ts";
import { readValidSpans } from "../../records/delay-index.ts";
import { text, Unreadable } from "../../records/item-reader.ts";
import {
  batchPk,
  batchSk,
  capacityKey,
  counterKey,
  counterPk,
  delayIndexKey,
  deletedMarkKey,
  deletedQueuePk,
  partitionNamed,
  settingsKey,
  shards,
  storeKey,
} from "../../records/keys.ts";
import {
  type CapacityDelta,
  type DeletedQueue,
  deleteQueueRecords,
  freezeCounter,
  hasMessageTtls,
  isLive,
  readDeletedQueue,
  readPartitionCounter,
  readQueue,
  replaceSettings,
  versionOf,
} from "../../records/queue.ts";
import { absorbCounters, canAbsorb, readStore, recordCountersDeleted, type StoreRecord } from "../../records/store.ts";
import type { Item, Key } from "../../records/write.ts";
import { batchQuery } from "./batches.ts";
import { forgetBindingsTo } from "./bindings.ts";
import { oldestBatches } from "./capacity.ts";
import { type Context, findDeletedQueue } from "./context.ts";
import { type DeadLetterRef, type MessagesToSettle, selectAllExpired, settleMatching } from "./dead-letters.ts";
import { forEachConcurrently } from "./lists.ts";
import { pagesOfNames, queryPages, rotateByTime } from "./paging.ts";

/**
 * Removes expired messages from a full queue, which use capacity until then. Returns false, without reading messages, if none
 * can have expired: callers ask often.
 */
export const sweepExpired = async (context: Context, queue: Queue): Promise<boolean> => {
  if (!queueExpiresMessages(queue.settings)) {
    const capacity = await context.store.read(capacityKey(queue));
    if (capacity === undefined || !hasMessageTtls(capacity)) return false;
  }
  await sweepQueue(context, queue);
  return true;
};

const queueExpiresMessages = ({ messageTtlSeconds, retentionSeconds, maxDeliveries }: QueueSettings): boolean =>
  messageTtlSeconds !== null || retentionSeconds !== null || maxDeliveries > 0;

/**
 * Before a queue drops its oldest messages, moves the expired ones among them to the dead-letter queue. Checks as many messages
 * as the queue may have to drop.
 */
export const deadLetterExpiredHead = async (
  context: Context,
  queue: Queue,
  { inMessages, inBytes }: CapacityDelta,
): Promise<void> => {
  const { deadLetterQueue, maxMessages, maxBytes } = queue.settings;
  if (deadLetterQueue === null) return;
  let messages = maxMessages === null ? 0 : inMessages;
  let bytes = maxBytes === null ? 0 : inBytes;
  for await (const batch of oldestBatches(context, queue)) {
    if (messages <= 0 && bytes <= 0) return;
    await settleMatching(context, queue, batch, selectAllExpired);
    messages -= unsettledCount(batch);
    bytes -= sizeOf(batch, [...batch.sizes.keys()]);
  }
};

export interface Swept {
  /** It stopped at the call's time limit, before the end. */
  readonly more: boolean;
  /** Batches that still have messages. */
  readonly left: number;
  /** Unreadable records, which do not stop the sweep. */
  readonly unreadable: readonly Key[];
}

/** Settles the expired messages of a queue, or moves them to its dead-letter queue. */
export const sweepQueue = (context: Context, queue: Queue): Promise<Swept> =>
  sweepBatches(context, queue, selectAllExpired, true);

/**
 * Empties a deleted queue: messages that no branch holds move to its dead-letter queue, or are dropped. Deletes its last
 * records once it is empty, and no process can still have it in its cache.
 */
export const sweepDeleted = async (context: Context, queue: DeletedQueue): Promise<Swept> => {
  const swept = await sweepBatches(context, queue, selectAllNotHeld);
  const isEmpty = !swept.more && swept.left === 0 && swept.unreadable.length === 0;
  if (isEmpty && context.now() >= queue.deletedAtMs + DELETED_QUEUE_SWEEP_MS) await finalizeDeletion(context, queue);
  return swept;
};

export const selectAllNotHeld = (states: readonly EffectiveState[]): MessagesToSettle => {
  const expired = selectAllExpired(states);
  const rest = [...states.keys()].filter(
    (index) => states[index] !== "held" && states[index] !== "settled" && !expired.settled.includes(index),
  );
  const dead = rest.map((index): DeadLetterRef => ({ index, reason: "queue-deleted" }));
  return { ...expired, settled: [...expired.settled, ...rest], dead: [...expired.dead, ...dead] };
};

/**
 * Finds the permanently empty partitions of a queue that has grown, so that consumers no longer search them. Call this only when
 * all decided branches are applied: they may enqueue at positions that were allocated before the queue grew.
 */
const findEmptied = async (context: Context, name: string): Promise<void> => {
  const item = await context.store.read(settingsKey(name));
  const queue = item && readQueue(name, item);
  if (item === undefined || queue?.growth === undefined) return;
  // Until then, a call that began before the growth may still store a message there.
  if (context.now() < queue.growth.atMs + DELETED_QUEUE_SWEEP_MS) return;
  const { growth } = queue;
  let { emptied } = growth;
  for (const partitions of layoutsOf(queue).slice(emptied, -1)) {
    const pages = await Promise.all(
      partitions.map((partition) => context.store.query({ pk: batchPk(partition), from: batchSk(0), limit: 1 })),
    );
    if (pages.some(({ items }) => items.length > 0)) break;
    emptied += 1;
  }
  if (emptied === growth.emptied) return;
  await context.store.commit([replaceSettings({ ...queue, growth: { ...growth, emptied } }, versionOf(item))]);
};

const sweepBatches = async (
  context: Context,
  queue: Queue,
  choose: (states: readonly EffectiveState[]) => MessagesToSettle,
  skipsDelayed = false,
): Promise<Swept> => {
  const swept = { more: false, left: 0, unreadable: [] as Key[] };
  const sweepBatch = async (batch: MessageBatch): Promise<void> => {
    swept.left += 1;
    swept.more ||= context.now() >= context.stopAtMs;
    if (swept.more) return;
    const gone = await settleMatching(context, queue, batch, choose);
    if (gone !== undefined && gone.settled.length === unsettledCount(batch)) swept.left -= 1;
  };
  for (const partition of partitionsOf(queue)) {
    for await (const items of pagesToSweep(context, queue, partition, skipsDelayed)) {
      const batches: MessageBatch[] = [];
      for (const item of items) {
        const batch = await noteUnreadable(swept.unreadable, () => readBatchOf(partition, item));
        if (batch !== undefined) batches.push(batch);
      }
      // Sequentially, so that dead letters keep their order.
      if (queue.settings.deadLetterQueue === null) await forEachConcurrently(batches, sweepBatch);
      else for (const batch of batches) await sweepBatch(batch);
      if (swept.more) return swept;
    }
  }
  return swept;
};

/** No message expires within a span of the delay index. */
async function* pagesToSweep(
  { store, now }: Context,
  { settings }: Queue,
  partition: PartitionRef,
  skipsDelayed: boolean,
): AsyncGenerator<readonly Item[]> {
  const index = skipsDelayed ? await store.read(delayIndexKey(partition), "eventual") : undefined;
  for (const range of openRanges(readValidSpans(index, settings, now()))) {
    yield* queryPages(store, batchQuery(partition, range));
  }
}

const noteUnreadable = async <T>(unreadable: Key[], read: () => T | Promise<T>): Promise<T | undefined> => {
  try {
    return await read();
  } catch (error) {
    if (!(error instanceof Unreadable)) throw error;
    unreadable.push(error.key);
    return undefined;
  }
};

/** A rollback may release messages of a queue that was deleted since. They follow the other messages of that queue. */
export const sweepAfterRollback = async (context: Context, operations: readonly Operation[]): Promise<void> => {
  const removes = operations.filter((operation) => operation.kind === "remove");
  const refs = new Map(removes.map(({ batch }) => [queueId(batch), batch]));
  for (const ref of refs.values()) {
    const queue = await context.queues.findCurrent(context, ref.name);
    if (queue?.generation === ref.generation) continue;
    const deleted = await findDeletedQueue(context.store, ref);
    if (deleted !== undefined) await sweepDeleted(context, deleted);
  }
};

/**
 * Deletes the last records of an empty deleted queue. The store's total must never decrease, and is read without a transaction.
 * So the counters are frozen first, then added to the store's record, then deleted. If that is interrupted, the next sweep
 * continues.
 */
const finalizeDeletion = async (context: Context, queue: DeletedQueue): Promise<void> => {
  // An interrupted delete may have left bindings.
  if (!(await forgetBindingsTo(context, queue))) return;
  if (!(await absorbQueue(context, queue))) return;
  const writes = deleteQueueRecords(queue, partitionsOf(queue), isLimited(queue.settings));
  await context.store.commit([...writes, recordCountersDeleted(queue, context.now())]);
};

/** For one sweep. The next one tries again. */
const MAX_ATTEMPTS = 3;

/** Adds the counters of a queue to the store's record. A frozen counter refuses late updates, so none is lost. */
const absorbQueue = async (context: Context, queue: DeletedQueue): Promise<boolean> => {
  const partitions = partitionsOf(queue);
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    const store = readStore(await context.store.read(storeKey));
    if (store.absorbedQueues?.has(queueId(queue)) === true) return true;
    const forget = await forgettable(context, store);
    if (!canAbsorb(store) && forget.length === 0) return false;
    if (!(await context.store.commit(partitions.map(freezeCounter))).done) return false;
    const items = await context.store.readAll(partitions.map(counterKey));
    const counters = items.flatMap((item) => (item === undefined ? [] : [readPartitionCounter(item)]));
    const absorbed = await context.store.commit([absorbCounters(store, queue, counters, context.now(), forget)]);
    if (absorbed.done) return true;
  }
  return false;
};

/** Queues whose counters were deleted so long ago that no process can still be reading them. */
const forgettable = async (
  context: Context,
  { absorbedQueues }: StoreRecord,
): Promise<readonly (readonly [string, number])[]> => {
  const untilMs = context.now() - ABSORBED_MS;
  const some = [...(absorbedQueues ?? [])].filter(([, atMs]) => atMs <= untilMs).slice(0, FORGOTTEN_PER_ABSORPTION);
  // An interrupted sweep may have left counters: their queue is still listed as deleted.
  const marks = await context.store.readAll(some.map(([name]) => deletedMarkKey(name)));
  return some.filter((_, i) => marks[i] === undefined);
};

/**
 * Part of the recovery job: sweeps all deleted queues, and the live ones whose messages may have expired. `isRecovered`: no
 * decided branch is left to apply.
 */
export const sweepAll = async (context: Context, isRecovered = false): Promise<Omit<Swept, "left">> => {
  const unreadable: Key[] = [];
  let more = false;
  const sweepEach = async (pk: string, sweep: (item: Item) => Promise<Swept | undefined>) => {
    for await (const page of pagesOfNames(context, pk)) {
      for (const item of page) {
        if (context.now() >= context.stopAtMs) {
          more = true;
          return;
        }
        const swept = await noteUnreadable(unreadable, () => sweep(item));
        unreadable.push(...(swept?.unreadable ?? []));
        more ||= swept?.more ?? false;
      }
    }
  };
  await sweepEach(deletedQueuePk, (item) => sweepDeleted(context, readDeletedQueue(item)));
  for (const shard of rotateByTime(shards, context.now())) {
    await sweepEach(counterPk(shard), (counter) => sweepLive(context, counter, isRecovered));
  }
  return { more, unreadable };
};

const sweepLive = async (context: Context, counter: Item, isRecovered: boolean): Promise<Swept | undefined> => {
  const { name, generation, partition } = partitionNamed(text(counter, "sk"));
  // A queue has a counter for each partition, and is swept once.
  if (partition !== 0 || !isLive(counter)) return undefined;
  const queue = await context.queues.find(context, name);
  if (queue?.generation !== generation) return undefined;
  if (isRecovered && hasEarlierPartitions(queue)) await findEmptied(context, name);
  return needsSweep(queue.settings) ? sweepQueue(context, queue) : undefined;
};

const hasEarlierPartitions = ({ growth }: Queue): boolean =>
  growth !== undefined && growth.emptied < growth.earlier.length;

/**
 * Whether expired messages must be removed even if no consumer asks for them: to reach a dead-letter queue, or to free
 * capacity. Messages can have a time to live of their own, so the queue's settings don't say whether any expire.
 */
const needsSweep = (settings: QueueSettings): boolean =>
  queueExpiresMessages(settings) || settings.deadLetterQueue !== null || isLimited(settings);
