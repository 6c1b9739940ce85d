/**
 * A consumer takes the quick jobs of a backlog in rounds: it leases them ahead, holds them in an early pack, and only then starts one
 * after the other. Such a job looks as if it were running, although it may start later, or return to its queue. Only its consumer
 * knows which. So a call that promises something about waiting jobs lets their round end first, which takes a quarter of a second.
 */
import { ROUND_WAIT_MS } from "../../domain/limits.ts";
import { type BatchKey, type MessageBatch, messageStateAt } from "../../domain/message-batch.ts";
import { partitionsOf, type Queue } from "../../domain/queue.ts";
import { readBatch, readBatchOf } from "../../records/batch.ts";
import { batchKey } from "../../records/keys.ts";
import type { Context } from "../base/context.ts";
import { pollWithBackoff, queryPages, tryRead } from "../base/paging.ts";
import { batchQuery } from "../messages/batches/batches.ts";

const FIRST_POLL_MS = 10;
/** Short, because the next round may soon take a job that has returned. */
const LONGEST_POLL_MS = 50;

/** Whether a round has one of these messages. */
export const hasRound = (
  batch: MessageBatch,
  nowMs: number,
  indexes: readonly number[] = [...batch.states.keys()],
): boolean =>
  indexes.some((index) => {
    const message = messageStateAt(batch, index);
    if (message.state === "held") return batch.holds[message.incarnation]?.lease !== undefined;
    return message.state === "leased" && message.lease.ahead === true && message.lease.expiresAtMs > nowMs;
  });

/** Yields at once, and then again and again until a round that was open at `sinceMs` must have lost its process. */
export const whileRoundsMayEnd = (context: Context, sinceMs = context.now()): AsyncGenerator<undefined> =>
  pollWithBackoff(context, Math.min(sinceMs + ROUND_WAIT_MS, context.stopAtMs), FIRST_POLL_MS, LONGEST_POLL_MS);

export const readAgain = async ({ store }: Context, key: BatchKey): Promise<MessageBatch | undefined> => {
  const item = await store.read(batchKey(key));
  return item && readBatch(item, key);
};

/** Call when no further round of the queue can begin. */
export const waitForRounds = async (context: Context, queue: Queue): Promise<void> => {
  const sinceMs = context.now();
  let open = await findRounds(context, queue, Math.min(sinceMs + ROUND_WAIT_MS, context.stopAtMs));
  for await (const _ of whileRoundsMayEnd(context, sinceMs)) {
    const batches = await Promise.all(open.map((key) => readAgain(context, key)));
    open = batches.flatMap((batch) => (batch !== undefined && hasRound(batch, context.now()) ? batch.key : []));
    if (open.length === 0) return;
  }
};

/** A long queue is not read to its end, because all its rounds are over by `untilMs`. */
const findRounds = async (context: Context, queue: Queue, untilMs: number): Promise<readonly BatchKey[]> => {
  const found: BatchKey[] = [];
  for (const partition of partitionsOf(queue)) {
    for await (const items of queryPages(context.store, batchQuery(partition, {}))) {
      if (context.now() >= untilMs) return [];
      const batches = items.flatMap((item) => tryRead(() => readBatchOf(partition, item)) ?? []);
      found.push(...batches.filter((batch) => hasRound(batch, context.now())).map(({ key }) => key));
    }
  }
  return found;
};
