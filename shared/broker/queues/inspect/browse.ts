import type { Failure } from "../../../domain/failure.ts";
import { ANSWER_BYTES, INLINE_RECORD_BYTES, MESSAGES_PER_BATCH, SEARCHED_BATCHES } from "../../../domain/limits.ts";
import type { Message } from "../../../domain/message.ts";
import {
  deliveriesOf,
  type EffectiveState,
  type Hold,
  isInState,
  type MessageBatch,
  type MessageState,
  messageIdOf,
  messageStateAt,
  type WantedState,
} from "../../../domain/message-batch.ts";
import { partXid } from "../../../domain/pack.ts";
import {
  missingQueue,
  type PartitionRef,
  partitionsOf,
  positionAt,
  type Queue,
  wireSequence,
} from "../../../domain/queue.ts";
import type { Context } from "../../core/context.ts";
import { loadFailures } from "../../core/failures.ts";
import { forEachConcurrently } from "../../core/lists.ts";
import { mergeSorted } from "../../core/paging.ts";
import { loadMessages } from "../../core/payloads.ts";
import { refreshedBatchesOf } from "../../transactions/resolve.ts";

export interface Browsed {
  readonly sequence: string;
  readonly messageId: string;
  readonly message: Message;
  readonly enqueuedAtMs: number;
  readonly state: EffectiveState;
  /** As stored: an expired lease is still `leased`. */
  readonly stored: MessageState;
  /** The branch that holds the message. */
  readonly hold: Hold | undefined;
  readonly lastFailure: Failure | undefined;
}

export interface Wanted {
  readonly after?: string | undefined;
  readonly limit: number;
  /** By default, only available messages. */
  readonly states?: readonly WantedState[];
  /** Costs a read for each message that has been delivered. */
  readonly withFailures?: boolean;
  readonly messageId?: string | undefined;
}

/**
 * Returns messages by sequence, without leasing them or counting a delivery. A page ends after `SEARCHED_BATCHES` records, or at
 * the call's time limit, even if it has found nothing by then. `next`: pass it as `after` to get the next page.
 */
export const browse = async (context: Context, name: string, wanted: Wanted) => {
  const queue = await context.queues.findCurrent(context, name);
  if (queue === undefined) return missingQueue(name);
  const { found, next } = await find(context, queue, wanted);
  const failures = wanted.withFailures ? await loadFailures(context, found) : [];
  return {
    messages: await loadFound(context, queue, found, failures),
    ...(next !== undefined && { next: String(next) }),
  };
};

interface FoundMessage {
  readonly batch: MessageBatch;
  readonly index: number;
  readonly state: EffectiveState;
}

/** All messages of a partition up to this sequence were searched. */
interface Searched {
  readonly sequence: bigint;
  readonly found?: FoundMessage;
}

/** A message's sequence and JSON punctuation in the response; the batch's `overheadBytes` covers the rest. */
const ENTRY_BYTES = 100;

/** In JSON, a control character takes six bytes. */
const FAILURE_BYTES = 6 * INLINE_RECORD_BYTES;

export const bytesInAnswer = ({ batch, index }: FoundMessage, withFailure = false): number =>
  (batch.sizes[index] ?? 0) +
  batch.overheadBytes +
  ENTRY_BYTES +
  (withFailure && deliveriesOf(messageStateAt(batch, index)) > 0 ? FAILURE_BYTES : 0);

const find = async (
  context: Context,
  queue: Queue,
  wanted: Wanted,
): Promise<{ readonly found: readonly FoundMessage[]; readonly next?: bigint }> => {
  const sources = partitionsOf(queue).map((partition) => search(context, queue, partition, wanted));
  const found: FoundMessage[] = [];
  let [bytes, batches] = [0, 0];
  let next = -1n;
  for await (const searched of mergeSorted(sources, (a, b) => a.sequence < b.sequence)) {
    if (searched.found === undefined) {
      batches++;
      next = searched.sequence;
      if (batches === SEARCHED_BATCHES || context.now() >= context.stopAtMs) return { found, next };
      continue;
    }
    bytes += bytesInAnswer(searched.found, wanted.withFailures);
    if (found.length === wanted.limit || (found.length > 0 && bytes > ANSWER_BYTES)) return { found, next };
    found.push(searched.found);
    next = searched.sequence;
  }
  return { found };
};

/** The batches that a search for few messages reads at once, over all partitions. */
const READ_AT_ONCE = 1_000;

async function* search(
  context: Context,
  queue: Queue,
  partition: PartitionRef,
  { after: afterText, limit, states: wanted, messageId }: Wanted,
): AsyncGenerator<Searched> {
  const after = BigInt(afterText ?? -1);
  const atOnce = wanted === undefined ? limit : READ_AT_ONCE;
  const perQuery = Math.max(10, Math.ceil(atOnce / queue.settings.partitions));
  // The next message may be anywhere in a batch that starts at a lower position.
  const from = Math.max(0, positionAt(queue, partition.partition, after) - MESSAGES_PER_BATCH);
  if (!Number.isSafeInteger(from)) return;
  for await (const page of refreshedBatchesOf(context, queue, partition, { from, limit: perQuery })) {
    for (const { batch, states } of page) {
      const sequenceOf = (index: number) => BigInt(wireSequence(queue, batch.key, index));
      const end = sequenceOf(batch.states.length - 1);
      if (end <= after) continue;
      for (const index of await indexesNamed(context, batch, messageId)) {
        const state = states[index];
        const sequence = sequenceOf(index);
        const isWanted = (wanted ?? ["available"]).some((one) => isInState(one, state, messageStateAt(batch, index)));
        if (state !== undefined && sequence > after && isWanted) yield { sequence, found: { batch, index, state } };
      }
      yield { sequence: end };
    }
  }
}

/** All messages of the batch, or those with this id. An id is stored with the message's body. */
const indexesNamed = async (
  context: Context,
  batch: MessageBatch,
  messageId: string | undefined,
): Promise<readonly number[]> => {
  const indexes = [...batch.states.keys()];
  if (messageId === undefined) return indexes;
  const unsettled = indexes.filter((index) => batch.states[index]?.state !== "settled");
  const messages = await loadMessages(context, batch.payload, unsettled);
  return unsettled.filter((index) => idOf(batch, index, messages.get(index)) === messageId);
};

const idOf = (batch: MessageBatch, index: number, message: Message | undefined): string =>
  message?.properties.messageId ?? messageIdOf(batch.messageIdBase, index);

/** Leaves out messages that were settled and deleted since they were found. */
export const loadFound = async (
  context: Context,
  queue: Queue,
  found: readonly FoundMessage[],
  failures: readonly (Failure | undefined)[],
): Promise<readonly Browsed[]> => {
  const messages = new Map<MessageBatch, ReadonlyMap<number, Message>>();
  await forEachConcurrently([...Map.groupBy(found, ({ batch }) => batch)], async ([batch, own]) => {
    const indexes = own.map(({ index }) => index);
    messages.set(batch, await loadMessages(context, batch.payload, indexes));
  });
  return found.flatMap(({ batch, index, state }, i) => {
    const message = messages.get(batch)?.get(index);
    if (message === undefined) return [];
    const stored = messageStateAt(batch, index);
    return {
      sequence: wireSequence(queue, batch.key, index),
      messageId: idOf(batch, index, message),
      message,
      enqueuedAtMs: batch.createdAtMs,
      state,
      stored,
      hold: stored.state === "held" ? holdOf(batch.holds[stored.incarnation], index) : undefined,
      lastFailure: failures[i],
    };
  });
};

/** Callers know the parts of a pack, and not the pack. */
const holdOf = (hold: Hold | undefined, index: number): Hold | undefined => {
  const part = hold?.parts?.[index];
  return hold === undefined || part === undefined ? hold : { ...hold, xid: partXid(hold.xid, part) };
};
