/**
 * Records runs in two steps. A run is described before the write that ends it, because that write removes its lease and its body. It is
 * recorded only after the table has confirmed the write to this call. The write's conditions let only one call end a delivery, so the
 * history has each run at most once. It may lack a run, but it never has one that didn't happen.
 *
 * A record in the same transaction would be exact. But a plain accept would cost twice as much, a commit would have
 * room for fewer records, and a throttled history would stop the queue. Only DynamoDB has a stream, and a deletion in
 * it doesn't say why the messages have left. An index by id or key would cost a write for each run, where 50 share one.
 *
 * A run expires by the retention that applied when it ended, so a longer one applies only to new runs.
 */
import { type Ending, type History, historyByMode, kindOf, type Outcome, secondsOf } from "../../../domain/history.ts";
import type { MessageBatch } from "../../../domain/message-batch.ts";
import type { Queue } from "../../../domain/queue.ts";
import { type RunEnd, runOf } from "../../../domain/run-ends.ts";
import type { Context } from "../../base/context.ts";
import { loadLeasedMessages } from "../batches/payloads.ts";

/** What the queue keeps. The history of a deleted queue can't be read, so its sweep adds nothing. */
export const historyOf = ({ history }: Pick<Context, "history">, queue: Queue): History =>
  history === undefined || "deletedAtMs" in queue ? historyByMode.off : history.of(queue);

export const keeps = (context: Context, queue: Queue, outcome: Outcome): boolean =>
  secondsOf(historyOf(context, queue), kindOf(outcome)) > 0;

export const keepsHistory = (context: Context, queue: Queue): boolean =>
  keeps(context, queue, "done") || keeps(context, queue, "failed");

/** Call it once the write has succeeded. `decided` gives the endings that only the write could decide. */
export type RecordRuns = (decided?: (end: RunEnd) => Ending | undefined) => void;

/** `batch` is the one before the write. Ids, keys and tenants are stored with the bodies, so this may read payload chunks. */
export const describeRuns = async (
  context: Context,
  queue: Queue,
  batch: MessageBatch,
  all: readonly RunEnd[],
): Promise<RecordRuns> => {
  const ends = all.filter(({ outcome }) => keeps(context, queue, outcome));
  if (ends.length === 0) return () => {};
  const indexes = ends.map(({ index }) => index);
  // A body that can't be read must not keep its message on the queue.
  const messages = await loadLeasedMessages(context, batch, indexes).catch(() => undefined);
  const { bodyBytes = 0 } = historyOf(context, queue);
  // Copies only what is kept, so that a transaction doesn't hold the bodies of all its batches.
  const described = ends.flatMap((end) => {
    const message = messages?.get(end.index);
    return message ? { end, message: { ...message, body: Uint8Array.from(message.body.subarray(0, bodyBytes)) } } : [];
  });
  return (decided) => {
    const nowMs = Math.floor(context.now());
    const runs = described.map(({ end, message }) => runOf(batch, { ...end, ...decided?.(end) }, message, nowMs));
    context.history?.add(queue, runs);
    if (runs.length < ends.length) context.history?.lose(ends.length - runs.length, "their messages could not be read");
  };
};
