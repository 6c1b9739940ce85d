import { hash } from "node:crypto";
import { cohortOf } from "../../../domain/cohort.ts";
import type { EnqueuedCopy } from "../../../domain/enqueue.ts";
import {
  DEFAULT_LANE,
  laneOfMessage,
  laneOfPartition,
  type Placement,
  sortedByLaneAndTenant,
  tenantOf,
} from "../../../domain/lanes.ts";
import { INLINE_RECORD_BYTES, MESSAGES_PER_BATCH } from "../../../domain/limits.ts";
import { groupOf, isInOrder, type Message, type Properties } from "../../../domain/message.ts";
import type { BatchKey, MessageBatch, Payload } from "../../../domain/message-batch.ts";
import type { Add } from "../../../domain/operation.ts";
import {
  hashOfGroup,
  type PartitionRef,
  partitionFor,
  type Queue,
  type QueueRef,
  type QueueSettings,
} from "../../../domain/queue.ts";
import { ignoreUnavailable } from "../../../domain/refusal.ts";
import { cutBatches, divideBatches } from "../../../domain/small-records.ts";
import { batchItem, readBatchOf } from "../../../records/batch.ts";
import { cohortIdOf } from "../../../records/cohort.ts";
import { batchId, batchPk, batchSk, partitionName, partitionNamed } from "../../../records/keys.ts";
import { encodeMessage } from "../../../records/payload.ts";
import { addOvercount, correctedAt, countEnqueued, type MessageTotals, positionFrom } from "../../../records/queue.ts";
import { itemBytes } from "../../../records/write.ts";
import type { Query } from "../../../store/port.ts";
import type { Context } from "../../base/context.ts";
import { splitWhile } from "../../base/lists.ts";
import { queryPages } from "../../base/paging.ts";
import { randomId } from "../../base/random.ts";
import { storeChunks } from "./payloads.ts";
import { GUARDED_ATTEMPTS, placeTenants } from "./tenants.ts";

/**
 * The longest wait before another attempt to change a batch. Many consumers may settle its messages at the same time, and
 * each change takes only a moment.
 */
export const MAX_BATCH_WAIT_MS = 20;

export interface BatchRange {
  /** The position of the first batch. By default, the oldest. */
  readonly from?: number;
  /** The highest position at which a batch may begin. */
  readonly to?: number;
  /** The most batches that one query reads. */
  readonly limit?: number;
}

/**
 * The batches of a partition in order, read strongly. Queries only as far as the caller iterates. Throws `Unreadable` at a
 * broken record.
 */
export async function* batchesOf(
  context: Context,
  partition: PartitionRef,
  wanted: BatchRange = {},
): AsyncGenerator<MessageBatch> {
  for await (const page of batchPages(context, partition, wanted)) yield* page;
}

/** The same, one query at a time, for callers that check several batches together. */
export async function* batchPages(
  context: Context,
  partition: PartitionRef,
  wanted: BatchRange = {},
): AsyncGenerator<readonly MessageBatch[]> {
  for await (const items of queryPages(context.store, batchQuery(partition, wanted))) {
    yield items.map((item) => readBatchOf(partition, item));
  }
}

export const batchQuery = (partition: PartitionRef, { from = 0, to, limit }: BatchRange): Query => ({
  pk: batchPk(partition),
  from: batchSk(from),
  ...(to !== undefined && { to: batchSk(to) }),
  ...(limit !== undefined && { limit }),
});

/** The data of a batch about its messages, without their bodies. */
export type MessageStats = Pick<
  Add,
  | "sizes"
  | "overheadBytes"
  | "ttlSeconds"
  | "delaySeconds"
  | "dueAtMs"
  | "group"
  | "hasOnlyKey"
  | "senderId"
  | "cohortId"
  | "tenant"
  | "maxPerTenant"
>;

/** Kept free in a record with inline bodies, so that a lease still fits into its write unit. */
const LEASE_BYTES = 96;

/** The fields that a delivery adds in a response are shorter than this. */
const DELIVERY_BYTES = 592;

/** Payloads are kept for this time after the retention, since a branch may still hold their messages. */
const PAYLOAD_REMAINS_SECONDS = 7 * 86_400;

/**
 * Builds a batch for messages, at a position that was allocated before. Stores bodies that do not fit into its record: if the
 * batch is then not written, `commitAdded` deletes them.
 */
export const buildBatch = async (
  context: Context,
  queue: Queue,
  partition: number,
  position: number,
  messages: readonly Message[],
  nowMs: number,
  session?: string,
): Promise<MessageBatch> => {
  const key = { name: queue.name, generation: queue.generation, partition, position };
  const stats = messageStats(queue.settings, messages, session);
  const base = newMessageIdBase();
  const encoded = messages.map(encodeMessage);
  const bytes = encoded.reduce((sum, one) => sum + one.length, 0);
  if (bytes < INLINE_RECORD_BYTES) {
    const batch = createBatch(queue, key, stats, base, { kind: "inline", bytes: Buffer.concat(encoded) }, nowMs);
    if (itemBytes(batchItem(batch)) + LEASE_BYTES <= INLINE_RECORD_BYTES) return batch;
  }
  // Without a retention, the payload is deleted with its batch.
  const dropMs = dropAtMs(queue.settings, nowMs);
  const ttlSeconds = dropMs === 0 ? undefined : Math.ceil(dropMs / 1000) + PAYLOAD_REMAINS_SECONDS;
  return createBatch(queue, key, stats, base, await storeChunks(context, batchId(key), encoded, ttlSeconds), nowMs);
};

interface BuildOptions {
  readonly enqueuedAtMs?: number;
  readonly spareRecords?: number;
  readonly maxBatches?: number;
  readonly messagesPerRecord?: number | undefined;
  /** The name of the session that sends the messages. */
  readonly session?: string | undefined;
}

/**
 * Allocates positions and builds the batches for the messages, in the order of `sortedByLaneAndTenant`. In its lane, the group of a message
 * selects its partition; `defaultHash` selects that of the others. Returns undefined if the queue was deleted. `spareRecords`: see
 * `divideBatches`. `maxBatches`: if the messages need more, tenants share batches, and then lanes do.
 */
export const buildBatches = async (
  context: Context,
  queue: Queue,
  defaultHash: number,
  messages: readonly Message[],
  { enqueuedAtMs, spareRecords = 0, maxBatches, messagesPerRecord, session }: BuildOptions = {},
): Promise<readonly MessageBatch[] | undefined> => {
  const lanes = maxBatches === undefined ? queue.settings : finestSplit(queue.settings, messages, maxBatches);
  const whole = splitIntoBatches(lanes, messages);
  const batches = messagesPerRecord ? cutBatches(whole, messagesPerRecord) : divideBatches(whole, spareRecords);
  // Before the positions are allocated, so that `announceAdded` can tell how long they were empty.
  const nowMs = enqueuedAtMs ?? context.now();
  const places = await allocatePositions(
    context,
    queue,
    batches.map((own) => {
      const ownHash = hashOfGroup(groupIn(own).group) ?? defaultHash;
      const partition = partitionFor(queue, ownHash, laneOfBatch(lanes, own));
      return { hash: ownHash, partition, messages: own.length, ...tenantIn(lanes, own) };
    }),
  );
  return (
    places &&
    Promise.all(
      places.map(({ partition, position }, i) =>
        buildBatch(context, queue, partition, position, batches[i] ?? [], nowMs, session),
      ),
    )
  );
};

const finestSplit = (settings: Placement, messages: readonly Message[], maxBatches: number): Placement => {
  const { tenants: _, ...byLane } = settings;
  return [settings, byLane].find((one) => splitIntoBatches(one, messages).length <= maxBatches) ?? {};
};

/** Messages that follow each other on a queue. Their hash selects another partition if the queue has grown. */
export interface Wanted {
  readonly hash: number;
  readonly partition: number;
  readonly messages: number;
  /** Only on a queue with `tenants`. It selects another partition of the same lane. */
  readonly tenant?: string | undefined;
}

/**
 * Counts messages as enqueued, which allocates their positions. Returns the position of each batch, or undefined if the queue was
 * deleted. If it has grown, either all batches move to its new partitions or none.
 */
export const allocatePositions = async (
  context: Context,
  { name, generation }: QueueRef,
  given: readonly Wanted[],
  attempt = 0,
): Promise<readonly { readonly partition: number; readonly position: number }[] | undefined> => {
  const hasTenants = given.some(({ tenant }) => tenant !== undefined);
  const queue = hasTenants ? await context.queues.findGeneration(context, { name, generation }) : undefined;
  if (hasTenants && queue === undefined) return undefined;
  const { wanted, writes } = queue ? await placeTenants(context, queue, given, attempt) : { wanted: given };
  const next = new Map<number, number>();
  const counts = sumByPartition(
    wanted.map(({ partition, messages }) => [{ name, generation, partition }, messages] as const),
  );
  await Promise.all(
    counts.map(async ([partition, messages]) => {
      const write = writes?.get(partition.partition) ?? countEnqueued(partition, messages);
      const counter = await context.store.incrementCounter(write);
      if (counter !== undefined) next.set(partition.partition, positionFrom(counter, messages));
    }),
  );
  if (next.size === counts.length) {
    return wanted.map(({ partition, messages }) => {
      const position = next.get(partition) ?? 0;
      next.set(partition, position + messages);
      return { partition, position };
    });
  }
  for (const [partition, enqueued] of counts) {
    if (next.has(partition.partition)) await recordOvercount(context, partition, { enqueued });
  }
  const current = await context.queues.findCurrent(context, name);
  if (current?.generation !== generation) return undefined;
  if (hasTenants)
    return attempt < GUARDED_ATTEMPTS ? allocatePositions(context, current, given, attempt + 1) : undefined;
  const moved = wanted.map((one) => ({
    ...one,
    partition: partitionFor(current, one.hash, laneOfPartition(one.partition)),
  }));
  const hasGrown = moved.some(({ partition }, i) => partition !== wanted[i]?.partition);
  return hasGrown ? allocatePositions(context, current, moved) : undefined;
};

/** The number of messages of each partition that has any. */
export const sumByPartition = (
  counts: readonly (readonly [PartitionRef, number])[],
): readonly (readonly [PartitionRef, number])[] =>
  [...Map.groupBy(counts, ([partition]) => partitionName(partition))].flatMap(([name, own]) => {
    const messages = own.reduce((sum, [, count]) => sum + count, 0);
    return messages === 0 ? [] : [[partitionNamed(name), messages]];
  });

/** Corrects a partition's counters after a change that failed. If the correction fails too, they stay too high. */
export const recordOvercount = async (
  context: Context,
  partition: PartitionRef,
  over: Partial<MessageTotals>,
): Promise<void> => {
  if (Object.values(over).every((messages) => messages === 0)) return;
  const write = addOvercount(partition, over);
  // Applied twice, it would hide real changes. A token prevents that too, but its transaction would hold up the partition.
  const commit = await context.store.commit([correctedAt(write, context.now())]).catch(ignoreUnavailable);
  if (commit?.done === false && !commit.repeated) {
    await context.store.commit([{ ...write, needsToken: true }]).catch(ignoreUnavailable);
  }
};

/** Messages that follow each other in their lane share a batch, unless their groups or tenants differ, or one has a key. */
export const splitIntoBatches = (settings: Placement, messages: readonly Message[]): readonly (readonly Message[])[] =>
  splitWhile(
    sortedByLaneAndTenant(settings, messages),
    (own, next) =>
      own.length < MESSAGES_PER_BATCH &&
      (own[0].properties.key ?? next.properties.key) === undefined &&
      groupOf(own[0]) === groupOf(next) &&
      cohortOf(own[0]) === cohortOf(next) &&
      tenantOf(settings, own[0]) === tenantOf(settings, next) &&
      laneOfBatch(settings, own) === laneOfMessage(settings, next),
  );

/** A batch of a cohort also has a tally. */
export const recordsOfBatches = (settings: Placement, messages: readonly Message[]): number =>
  splitIntoBatches(settings, messages).reduce((sum, [first]) => sum + (cohortOf(first) === undefined ? 1 : 2), 0);

export const laneOfBatch = (settings: Placement, [first]: readonly Message[]): number =>
  first === undefined ? DEFAULT_LANE : laneOfMessage(settings, first);

/** The id and the sequence of each added message. `copies` have generated ids: callers may have given others. */
export const withGivenIds = <C extends EnqueuedCopy>(
  added: readonly Message[],
  copies: readonly C[],
): ReadonlyMap<Message, C> =>
  new Map(
    added.map((message, i) => {
      const copy = copies[i];
      if (copy === undefined) throw new Error("a message was not added");
      return [message, { ...copy, messageId: message.properties.messageId ?? copy.messageId }];
    }),
  );

/** The prefix of the ids that messages of a batch get if they have none: 72 random bits. */
export const newMessageIdBase = (): string => randomId(9);

export const overheadOf = (messages: readonly Message[]): number =>
  messages.reduce((most, message) => Math.max(most, deliveredBytes(message) - message.body.length), 0);

export const messageStats = (
  settings: QueueSettings,
  messages: readonly Message[],
  session?: string,
): MessageStats => ({
  sizes: messages.map(({ body }) => body.length),
  overheadBytes: overheadOf(messages),
  ttlSeconds: messages.map(({ properties }) => ttlOf(settings, properties)),
  delaySeconds: messages.map(({ properties }) => properties.delaySeconds ?? 0),
  ...dueTimesIn(messages),
  ...groupIn(messages),
  ...cohortIn(messages),
  ...tenantIn(settings, messages),
  ...senderIn(settings, messages, session),
});

const dueTimesIn = (messages: readonly Message[]): Pick<Add, "dueAtMs"> => {
  const dueAtMs = messages.map(({ properties }) => properties.dueAtMs ?? 0);
  return dueAtMs.some((ms) => ms !== 0) ? { dueAtMs } : {};
};

/** A group has its own order, and a tenant's messages have none. */
const senderIn = (
  settings: Placement,
  [first]: readonly Message[],
  session: string | undefined,
): Pick<Add, "senderId"> =>
  session === undefined || first === undefined || (groupOf(first) ?? tenantOf(settings, first)) !== undefined
    ? {}
    : { senderId: hash("sha256", session, "base64url").slice(0, 8) };

const tenantIn = (settings: Placement, messages: readonly Message[]): Pick<Add, "tenant" | "maxPerTenant"> => {
  const tenant = messages[0] && tenantOf(settings, messages[0]);
  if (tenant === undefined || messages.some(({ properties }) => properties.tenant !== tenant)) return {};
  const limits = messages.flatMap(({ properties }) => properties.maxPerTenant ?? []);
  return { tenant, ...(limits.length > 0 && { maxPerTenant: Math.min(...limits) }) };
};

const cohortIn = ([first]: readonly Message[]): Pick<Add, "cohortId"> => {
  const cohort = cohortOf(first);
  return cohort === undefined ? {} : { cohortId: cohortIdOf(cohort) };
};

const groupIn = ([first]: readonly Message[]): Pick<Add, "group" | "hasOnlyKey"> => {
  const group = first && groupOf(first);
  if (first === undefined || group === undefined) return {};
  return isInOrder(first.properties) ? { group } : { group, hasOnlyKey: true };
};

/** Builds a batch whose payload is stored already. Its messages are enqueued at `nowMs`. */
export const createBatch = (
  queue: Queue,
  key: BatchKey,
  { sizes, overheadBytes, group, hasOnlyKey, senderId, cohortId, tenant, maxPerTenant, ...times }: MessageStats,
  messageIdBase: string,
  payload: Payload,
  nowMs: number,
): MessageBatch => ({
  key,
  version: 1,
  createdAtMs: nowMs,
  messageIdBase,
  ...statesAndExpiries(times, nowMs),
  sizes,
  overheadBytes,
  dropAtMs: dropAtMs(queue.settings, nowMs),
  holds: {},
  ...(group !== undefined && { group }),
  ...(hasOnlyKey && { hasOnlyKey }),
  ...(senderId !== undefined && { senderId }),
  ...(cohortId !== undefined && { cohortId }),
  ...(tenant !== undefined && { tenantId: tenantIdOf(tenant) }),
  ...(maxPerTenant !== undefined && { maxPerTenant }),
  payload,
});

/** A message with a due time waits for that instead of its delay. Its time to live, which includes the delay, moves with it. */
const statesAndExpiries = (
  { ttlSeconds, delaySeconds, dueAtMs = [] }: Pick<Add, "ttlSeconds" | "delaySeconds" | "dueAtMs">,
  nowMs: number,
): Pick<MessageBatch, "states" | "expiries"> => {
  const waitsMs = delaySeconds.map((delay, i) => (dueAtMs[i] ? Math.max(0, dueAtMs[i] - nowMs) : delay * 1000));
  return {
    states: waitsMs.map((waitMs) => ({
      state: "available",
      deliveries: 0,
      visibleAtMs: waitMs === 0 ? 0 : nowMs + waitMs,
    })),
    expiries: ttlSeconds.map((ttl, i) =>
      ttl === 0 ? 0 : nowMs + (waitsMs[i] ?? 0) + (ttl - (delaySeconds[i] ?? 0)) * 1000,
    ),
  };
};

/** A digest, because a tenant may be long, and each lease pays for the whole record. */
export const tenantIdOf = (tenant: string): string => hash("sha256", tenant, "base64url").slice(0, 12);

const dropAtMs = ({ retentionSeconds }: QueueSettings, nowMs: number): number =>
  retentionSeconds === null ? 0 : nowMs + retentionSeconds * 1000;

/** A time to live begins when the delay ends: before that, no consumer can get the message. */
const ttlOf = ({ messageTtlSeconds }: QueueSettings, { ttlSeconds, delaySeconds = 0 }: Properties): number => {
  const ttl = Math.min(ttlSeconds ?? Number.POSITIVE_INFINITY, messageTtlSeconds ?? Number.POSITIVE_INFINITY);
  return ttl === Number.POSITIVE_INFINITY ? 0 : delaySeconds + ttl;
};

/** The most bytes that a message takes in a response, as JSON. */
export const deliveredBytes = ({ properties, body }: Message): number => {
  const shown =
    properties.bodyEncoding === "base64"
      ? Math.ceil(body.length / 3) * 4
      : Buffer.byteLength(JSON.stringify(Buffer.from(body.buffer, body.byteOffset, body.byteLength).toString("utf8")));
  return shown + Buffer.byteLength(JSON.stringify(properties)) + DELIVERY_BYTES;
};
