/**
 * The sweeps of the recovery job. A run reads a bounded part of the store, and the next one continues from its cursors.
 *
 * Each message can have its own time to live, and an index of those times would cost each enqueue a write. So the sweep
 * reads the queues, and needs a minute for each 1,000 queues, or for each 1,000 batches of a deep queue. If both
 * numbers are large, they multiply. An expired message that no consumer meets can reach its dead-letter queue that much
 * later, and after newer ones. But it is never delivered, and a full queue is swept at once. An unreadable record is
 * logged and counted only in the run that reaches it, which may be too seldom to raise the alarm.
 */

import { DELETED_QUEUE_SWEEP_MS, SWEEP_BUDGET } from "../../../domain/limits.ts";
import {
  isLimited,
  type Lane,
  laneOf,
  lanesOf,
  layoutsOf,
  type PartitionRef,
  partitionsOf,
  type Queue,
  type QueueSettings,
  queueId,
  withGrowth,
} from "../../../domain/queue.ts";
import { text } from "../../../records/item-reader.ts";
import {
  batchPk,
  batchSk,
  counterPk,
  deletedQueuePk,
  partitionNamed,
  settingsKey,
  shards,
} from "../../../records/keys.ts";
import { isLive, readDeletedQueue, readQueue, replaceSettings, versionOf } from "../../../records/queue.ts";
import type { Item, Key } from "../../../records/write.ts";
import type { Context } from "../../base/context.ts";
import { continueRound, loadCursor, type Round, saveCursor } from "../../base/cursors.ts";
import { selectAllExpired } from "../dead-letters.ts";
import { closeMinutes } from "../history/minutes.ts";
import { noteUnreadable, queueExpiresMessages, Sweep, type Swept, sweepDeleted } from "../sweep.ts";
import { renewRecords } from "./renew-records.ts";

type Budget = typeof SWEEP_BUDGET;

/**
 * Sweeps the deleted queues, and the live ones whose messages may have expired. `isRecovered`: no decided branch is left to
 * apply. The time that is left goes to the records of old messages, and then to the charts.
 */
export const sweepAll = async (
  context: Context,
  isRecovered = false,
  budget: Budget = SWEEP_BUDGET,
): Promise<Omit<Swept, "left">> => {
  const unreadable: Key[] = [];
  const sweepEach = (round: Round, sweep: (item: Item) => Promise<Swept | undefined>): Promise<boolean> =>
    continueRound(context, { ...round, most: budget.queues }, async (item) => {
      const swept = await noteUnreadable(unreadable, () => sweep(item));
      unreadable.push(...(swept?.unreadable ?? []));
    });
  const deleted = { name: "deleted", pks: [deletedQueuePk] };
  const live = {
    name: "queues",
    pks: shards.map(counterPk),
    isWanted: isOfFirstPartition,
    atOnce: context.readsAtOnce ?? 1,
  };
  const visited: Queue[] = [];
  const visit = async (counter: Item): Promise<Swept | undefined> => {
    const queue = await liveQueueOf(context, counter);
    if (queue === undefined) return undefined;
    visited.push(queue);
    return sweepLive(context, queue, isRecovered, budget);
  };
  const isInTime =
    (await sweepEach(deleted, (item) => sweepDeleted(context, readDeletedQueue(item)))) &&
    (await sweepEach(live, visit)) &&
    (await renewRecords(context, visited, unreadable));
  await closeMinutes(context, visited);
  return { more: !isInTime, unreadable };
};

/** A queue has a counter for each partition, and is swept once. */
const isOfFirstPartition = (counter: Item): boolean => partitionNamed(text(counter, "sk")).partition === 0;

const liveQueueOf = async (context: Context, counter: Item): Promise<Queue | undefined> => {
  if (!isLive(counter)) return undefined;
  const { name, generation } = partitionNamed(text(counter, "sk"));
  const queue = await context.queues.find(context, name);
  return queue?.generation === generation ? queue : undefined;
};

const sweepLive = async (
  context: Context,
  queue: Queue,
  isRecovered: boolean,
  budget: Budget,
): Promise<Swept | undefined> => {
  for (const lane of lanesOf(queue)) {
    if (isRecovered && hasEarlierPartitions(lane)) await findEmptied(context, queue.name, lane.id);
  }
  return needsSweep(queue.settings) ? sweepPart(context, queue, budget) : undefined;
};

/** Sweeps the oldest batches, which mostly expire first. Of a deeper queue, it then sweeps those behind the cursor. */
const sweepPart = async (context: Context, queue: Queue, budget: Budget): Promise<Swept> => {
  const sweep = new Sweep(context, queue, selectAllExpired, true);
  const partitions = partitionsOf(queue);
  const shareOf = (batches: number, among: number): number => Math.ceil(batches / among);
  const deep: (readonly [PartitionRef, number])[] = [];
  for (const partition of partitions) {
    const next = await sweep.partition(partition, 0, shareOf(budget.oldestBatches, partitions.length));
    if (sweep.result.more) return sweep.result;
    if (next !== undefined) deep.push([partition, next]);
  }
  if (deep.length === 0) return sweep.result;
  const before = await loadCursor(context, queueId(queue));
  const cursor: Record<string, string> = {};
  for (const [partition, behindOldest] of deep) {
    const from = Math.max(behindOldest, Number(before[partition.partition]) || 0);
    const next = await sweep.partition(partition, from, shareOf(budget.laterBatches, deep.length));
    if (next !== undefined) cursor[partition.partition] = String(next);
  }
  if (Object.keys({ ...before, ...cursor }).length > 0) await saveCursor(context, queueId(queue), cursor);
  return sweep.result;
};

/**
 * Finds the permanently empty partitions of a lane that has grown, so that consumers no longer search them. Call this only when
 * all decided branches are applied: they may enqueue at positions that were allocated before the queue grew.
 */
const findEmptied = async (context: Context, name: string, id: number): Promise<void> => {
  const item = await context.store.read(settingsKey(name));
  const queue = item && readQueue(name, item);
  if (item === undefined || queue === undefined) return;
  const lane = laneOf(queue, id);
  const { growth } = lane;
  // Until then, a call that began before the growth may still store a message there.
  if (growth === undefined || context.now() < growth.atMs + DELETED_QUEUE_SWEEP_MS) return;
  let { emptied } = growth;
  for (const partitions of layoutsOf(queue, lane).slice(emptied, -1)) {
    const pages = await Promise.all(
      partitions.map((partition) => context.store.query({ pk: batchPk(partition), from: batchSk(0), limit: 1 })),
    );
    if (pages.some(({ items }) => items.length > 0)) break;
    emptied += 1;
  }
  if (emptied === growth.emptied) return;
  await context.store.commit([replaceSettings(withGrowth(queue, lane, { ...growth, emptied }), versionOf(item))]);
};

const hasEarlierPartitions = ({ growth }: Lane): boolean =>
  growth !== undefined && growth.emptied < growth.earlier.length;

/**
 * Whether expired messages must be removed even if no consumer asks for them: to reach a dead-letter queue, or to free
 * capacity. Messages can have a time to live of their own, so the queue's settings don't say whether any expire.
 */
const needsSweep = (settings: QueueSettings): boolean =>
  queueExpiresMessages(settings) || settings.deadLetterQueue !== null || isLimited(settings);
