/**
 * Renews the records of keys, groups and tenants' slots for as long as their messages need them.
 *
 * No settle deletes these records, so they expire after 30 days. But a message can stay for any time: in retries, in a backlog, on a
 * paused queue, under a renewed lease or in a prepared branch. Most of these write nothing that could renew a record. So every few days,
 * the recovery job makes a round through the old batches of each queue. They are at the front of its partitions, so a queue without
 * such batches costs one query for each partition. A cursor has the start of the last round, and how far it has come in each partition.
 *
 * A round also stores the pointer to a job again if its key has lost it, for example while the service was not running.
 *
 * Records that never expire would need a scan of the whole table. Renewing them costs an old job about two write units
 * every five days, and a queue that is older than ten days half a read unit in each run.
 *
 * If a round takes more than 15 days, a record can expire. Until the round reaches that job, its key can't find or
 * cancel it, and another job may wait beside it. If a prepared branch has held it all that time, it doesn't count for
 * its tenant's limit, or hold back its key in other lanes. Dead letters are not renewed, because only their bodies say
 * whether they have a key. So after 30 days, `queue.job` and `queue.outcome` may not know one until it is redriven.
 */
import { RENEWAL } from "../../../domain/limits.ts";
import { effectiveStateOf, hasExpired, type MessageBatch, mayBeJob } from "../../../domain/message-batch.ts";
import { type PartitionRef, partitionsOf, type Queue, queueId } from "../../../domain/queue.ts";
import { readBatchOf } from "../../../records/batch.ts";
import { renewDelivered } from "../../../records/group.ts";
import { batchId, groupKey, keyOf, messageKeyKey, tenantSlotsPk } from "../../../records/keys.ts";
import { renewKey } from "../../../records/message-key.ts";
import { batchKeyAt } from "../../../records/queue-changes.ts";
import { readSlot, renewSlot } from "../../../records/tenant-slot.ts";
import type { Key } from "../../../records/write.ts";
import { retryOnConflict } from "../../../store/port.ts";
import type { Context } from "../../base/context.ts";
import { loadCursor, saveCursor } from "../../base/cursors.ts";
import { forEachConcurrently, mapConcurrently } from "../../base/lists.ts";
import { queryPages, rotateByTime } from "../../base/paging.ts";
import { batchQuery } from "../batches/batches.ts";
import { loadMessages } from "../batches/payloads.ts";
import { noteUnreadable } from "../sweep.ts";

/** Continues the round of each queue, or begins it if it is due. Returns false if the time ran out. */
export const renewRecords = async (context: Context, queues: readonly Queue[], unreadable: Key[]): Promise<boolean> => {
  const old = queues.filter(({ name }) => isOld(context, context.queues.declaredAtMs(name)));
  const renew = async (queue: Queue): Promise<void> => {
    if (!isLate(context)) await continueRenewal(context, queue, unreadable);
  };
  await mapConcurrently(rotateByTime(old, context.now()), renew, context.readsAtOnce);
  return old.length === 0 || !isLate(context);
};

const isOld = ({ now }: Context, sinceMs: number): boolean => now() - sinceMs >= RENEWAL.fromAgeSeconds * 1000;

const isLate = ({ now, stopAtMs }: Context): boolean => now() >= stopAtMs;

/** In a cursor, in place of a position: the round has finished this partition. */
const END = "end";

const BATCHES_PER_QUERY = 100;

const continueRenewal = async (context: Context, queue: Queue, unreadable: Key[]): Promise<void> => {
  const name = `renewal#${queueId(queue)}`;
  const stored = await loadCursor(context, name);
  const isCurrent = Math.abs(context.now() - Number(stored.beganAtMs)) < RENEWAL.everySeconds * 1000;
  const hasRest = partitionsOf(queue).some(({ partition }) => stored[partition] !== END);
  if (isCurrent && !hasRest) return;
  const isBegun = stored.beganAtMs !== undefined;
  const cursor: Record<string, string> = isBegun && hasRest ? { ...stored } : { beganAtMs: String(context.now()) };
  let pagesLeft = RENEWAL.batchesPerRun / BATCHES_PER_QUERY;
  for (const partition of partitionsOf(queue)) {
    while (cursor[partition.partition] !== END && pagesLeft > 0 && !isLate(context)) {
      const from = Number(cursor[partition.partition]) || 0;
      cursor[partition.partition] = await renewPage(context, queue, partition, from, unreadable);
      pagesLeft--;
    }
  }
  await saveCursor(context, name, cursor, RENEWAL.everySeconds);
};

/** Returns where to continue. */
const renewPage = async (
  context: Context,
  queue: Queue,
  partition: PartitionRef,
  from: number,
  unreadable: Key[],
): Promise<string> => {
  const { items, next } = await context.store.query(batchQuery(partition, { from, limit: BATCHES_PER_QUERY }));
  const read = await mapConcurrently(items, (item) => noteUnreadable(unreadable, () => readBatchOf(partition, item)));
  const batches = read.filter((batch) => batch !== undefined);
  const old = batches.filter(({ createdAtMs }) => isOld(context, createdAtMs));
  const renewals = [
    ...old.filter(mayBeJob).map((batch) => () => renewKeyOf(context, queue, batch)),
    ...[...new Set(old.flatMap(({ group }) => group ?? []))].map((group) => () => renewGroup(context, queue, group)),
    ...[...Map.groupBy(old.filter(mayHaveSlot), ({ tenantId = "" }) => tenantId)].map(
      ([tenantId, own]) =>
        () =>
          renewSlots(context, queue, tenantId, own),
    ),
  ];
  await forEachConcurrently(renewals, (renew) => noteUnreadable(unreadable, renew));
  const [lastItem, lastBatch] = [items.at(-1), batches.at(-1)];
  if (next === undefined || lastItem === undefined) return END;
  if (lastBatch !== undefined && !isOld(context, lastBatch.createdAtMs)) return END;
  return String((batchKeyAt(keyOf(lastItem))?.position ?? from) + 1);
};

const renewKeyOf = async (context: Context, queue: Queue, batch: MessageBatch): Promise<void> => {
  const { store, now } = context;
  if (hasExpired(effectiveStateOf(batch, 0, queue.settings, now(), () => true))) return;
  const key = (await loadMessages(context, batch.payload, [0])).get(0)?.properties.key;
  if (key === undefined) return;
  await retryOnConflict(context, async () => {
    const writes = renewKey(key, await store.read(messageKeyKey(queue, key)), batch, now());
    return writes.length === 0 || (await store.commit(writes)).done ? undefined : "conflict";
  });
};

/** The write fails only after a later delivery, which has renewed the record. The same holds for a slot. */
const renewGroup = async ({ store, now }: Context, queue: Queue, group: string): Promise<void> => {
  const item = await store.read(groupKey(queue, group));
  if (item !== undefined) await store.commit([renewDelivered(item, now())]);
};

const mayHaveSlot = ({ tenantId, states }: MessageBatch): boolean =>
  tenantId !== undefined && states.some(({ state }) => state === "leased" || state === "held");

const renewSlots = async (
  { store, now }: Context,
  queue: Queue,
  tenantId: string,
  batches: readonly MessageBatch[],
): Promise<void> => {
  const ids = new Set(batches.map(({ key }) => batchId(key)));
  const items = (await Array.fromAsync(queryPages(store, { pk: tenantSlotsPk(queue, tenantId) }))).flat();
  const slots = items.map((item) => readSlot(queue, item));
  const taken = slots.filter(({ last }) => last !== undefined && ids.has(batchId(last.batch)));
  await forEachConcurrently(taken, (slot) => store.commit([renewSlot(slot, now())]));
};
