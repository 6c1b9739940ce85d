/**
 * A message with a key absorbs further sends until its first delivery, because its handler will see all that their senders have
 * done. That may be decided only after the sender's own commit, so a branch decides it when it commits, never when it is prepared.
 */
import { isCancelled } from "../../domain/cancel.ts";
import { type Placement, sortedByLaneAndTenant } from "../../domain/lanes.ts";
import { type Message, nameOfKey } from "../../domain/message.ts";
import { effectiveStateOf, hasExpired, type MessageBatch, messageIdOf } from "../../domain/message-batch.ts";
import { type Queue, type QueueRef, wireSequence } from "../../domain/queue.ts";
import { ignoreUnavailable, Unavailable } from "../../domain/refusal.ts";
import { readBatch } from "../../records/batch.ts";
import type { OriginalMessage } from "../../records/expiring.ts";
import { putJobMove } from "../../records/job-move.ts";
import { batchKey, keyOf, messageKeyKey, redrivenPrefix } from "../../records/keys.ts";
import { type KeyState, moveOfKey, noteRestored, readKeyRecord, redrivenAtMs } from "../../records/message-key.ts";
import { type Item, remove, type Write } from "../../records/write.ts";
import type { Store } from "../../store/port.ts";
import type { Context } from "../base/context.ts";
import { forEachConcurrently } from "../base/lists.ts";
import { queryPages, tryRead } from "../base/paging.ts";
import { loadMessages } from "./batches/payloads.ts";

export type KeyContext = Pick<Context, "store" | "now" | "stopAtMs">;

/** The state of each wanted key, in their order. */
export const loadKeys = async (
  { store }: Context,
  wanted: readonly (readonly [QueueRef, string])[],
): Promise<readonly KeyState[]> => {
  if (wanted.length === 0) return [];
  return loadPointed(store, await store.readAll(wanted.map((one) => messageKeyKey(...one))));
};

/** The state of a key by each of these records. */
export const loadPointed = async (
  store: Store,
  stored: readonly (Item | undefined)[],
): Promise<readonly KeyState[]> => {
  const records = stored.map((item) => readKeyRecord(item));
  const all = records.flatMap(({ pointers }) => pointers);
  const items = all.length === 0 ? [] : await store.readAll(all.map(batchKey));
  const found = new Map(all.map((pointer, i) => [pointer, items[i]]));
  return records.map((record) => ({
    ...record,
    batches: record.pointers.flatMap((pointer) => {
      const [item, { id, ...key }] = [found.get(pointer), pointer];
      const batch = item && readBatch(item, key);
      return batch?.messageIdBase === id ? batch : [];
    }),
  }));
};

/**
 * All batches of a key, each once. `pk`: of its record. Deletes the records of single messages that have left, so that the next
 * call need not check them again. Throws `Unavailable` at the call's time limit; a repeated call has less to do.
 */
export const withRedriven = async (
  context: KeyContext,
  pk: string,
  state: KeyState,
): Promise<readonly MessageBatch[]> => {
  if (!state.hasMore) return state.batches;
  const { store, now, stopAtMs } = context;
  const all = [...state.batches];
  for await (const items of queryPages(store, { pk, beginsWith: redrivenPrefix, limit: REDRIVEN_PER_QUERY })) {
    if (now() >= stopAtMs) throw new Unavailable("there was no time to check all messages of the key: try again");
    const states = await loadPointed(store, items);
    all.push(...states.flatMap(({ batches }) => batches));
    const left = items.filter((item, i) => states[i]?.batches.length === 0 && redrivenAtMs(item) < now() - VISIBLE_MS);
    await forEachConcurrently(left, (item) => store.commit([remove(keyOf(item))]).catch(ignoreUnavailable));
  }
  return [...new Map(all.map((batch) => [batch.messageIdBase, batch])).values()].toSorted(
    (a, b) => a.createdAtMs - b.createdAtMs || a.key.position - b.key.position,
  );
};

const REDRIVEN_PER_QUERY = 500;
/** A reader may see one record of a transaction a moment before another, so the batch of a new record may be yet to come. */
const VISIBLE_MS = 60_000;

/**
 * A job of a restored store may have failed or been removed since the backup, and no log says so. A later send with its key, such as one
 * that has waited in an outbox, was then meant to replace it. So such jobs absorb nothing. This takes any records of the store.
 */
export const markRestoredJobs = (store: Store, items: readonly Item[]): Promise<void> =>
  forEachConcurrently(items, async (item) => {
    const pointers = item.sk === "KEY" && tryRead(() => readKeyRecord(item).pointers);
    const hasJobs = pointers && (await store.readAll(pointers.map(batchKey))).some(Boolean);
    if (hasJobs) await store.commit([noteRestored(item, pointers)]);
  });

/** The message that absorbs a send. Never one that waits for a retry: it may be the cause of its failures, and have one delivery left. */
export const waitingOf = ({ batches, restored }: KeyState, queue: Queue, nowMs: number): MessageBatch | undefined =>
  batches.find((batch) => {
    if (restored?.includes(batch.messageIdBase)) return false;
    const [message] = batch.states;
    const isNew = batch.key.name === queue.name && message?.state === "available" && message.deliveries === 0;
    return isNew && !hasExpired(effectiveStateOf(batch, 0, queue.settings, nowMs, () => true));
  });

/**
 * The message that absorbs a join, even if it has started. Only the newest one may, because the sender goes on to wait for the key's
 * outcome, which is that job's. Its handler may have missed what the sender has done, so a branch never joins.
 */
const joinableOf = (state: KeyState, queue: Queue, nowMs: number): MessageBatch | undefined => {
  const newest = state.pointers.findLast(({ name }) => name === queue.name);
  const job = state.batches.find(({ messageIdBase }) => messageIdBase === newest?.id);
  if (job === undefined || isCancelled(job) || state.restored?.includes(job.messageIdBase)) return undefined;
  return hasExpired(effectiveStateOf(job, 0, queue.settings, nowMs, () => true)) ? undefined : job;
};

interface KeysOfSend {
  readonly keys: ReadonlyMap<string, KeyState>;
  /** The messages that absorb a send, by `duplicateName`. */
  readonly waiting: ReadonlyMap<string, OriginalMessage>;
}

export const findWaiting = async (
  context: Context,
  queue: Queue,
  messages: readonly Message[],
  join = false,
): Promise<KeysOfSend> => {
  const names = [...new Set(messages.flatMap(({ properties }) => properties.key ?? []))];
  const states = await loadKeys(
    context,
    names.map((key) => [queue, key]),
  );
  const keys = new Map(names.map((key, i) => [key, states[i] as KeyState]));
  const waiting = new Map<string, OriginalMessage>();
  await forEachConcurrently(context.isReplay ? [] : [...keys], async ([key, state]) => {
    const batch =
      waitingOf(state, queue, context.now()) ?? (join ? joinableOf(state, queue, context.now()) : undefined);
    const message = batch && (await loadMessages(context, batch.payload, [0])).get(0);
    if (batch === undefined || message === undefined) return;
    const { messageId = messageIdOf(batch.messageIdBase, 0) } = message.properties;
    waiting.set(nameOfKey(key), { messageId, sequence: wireSequence(queue, batch.key) });
  });
  return { keys, waiting };
};

/** Of the batches that `buildBatches` has made of these messages, those with a key. */
export const keyedBatches = (
  settings: Placement,
  messages: readonly Message[],
  batches: readonly MessageBatch[],
): readonly (readonly [key: string, MessageBatch])[] => {
  if (messages.every(({ properties }) => properties.key === undefined)) return [];
  const places = batches.flatMap((batch) => batch.states.map(() => batch));
  return sortedByLaneAndTenant(settings, messages).flatMap(({ properties: { key } }, i) =>
    key === undefined ? [] : [[key, places[i] as MessageBatch] as const],
  );
};

/** Lets the keys of these messages follow them from `source` to their `batches` on `target`. A dead letter keeps its key on `source`. */
export const followMove = async (
  { store }: Context,
  [source, target]: readonly [Queue, Queue],
  before: MessageBatch,
  messages: readonly Message[],
  batches: readonly MessageBatch[],
): Promise<readonly Write[]> => {
  const letter = messages[0]?.properties.deadLetter;
  const home = letter === undefined ? target : source;
  const reason = letter?.note || (letter?.reason ?? "");
  const keyed = keyedBatches(target.settings, messages, batches);
  // The batch of a dead letter has no group. Its job has ended, and a redrive begins a new one.
  const isSameJob = letter === undefined && before.group !== undefined;
  const writes = await Promise.all(
    keyed.map(async ([key, batch]) =>
      moveOfKey(home, key, await store.read(messageKeyKey(home, key)), batch, {
        job: before.messageIdBase,
        atMs: batch.createdAtMs,
        reason,
      }),
    ),
  );
  return [...writes.flat(), ...(isSameJob ? keyed.map(([, batch]) => putJobMove(before, batch)) : [])];
};
