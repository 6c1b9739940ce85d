/** Messages that were sent alone have a record each. Leasing them one after the other would wait for each write. */
import { effectiveStateOf, type MessageBatch } from "../../../domain/message-batch.ts";
import type { Context } from "../../core/context.ts";
import type { SettleCounter } from "../../core/write-batch.ts";
import { type AcquireProgress, deliveryIdsOf, leaseFromBatch, undoLeases } from "./lease.ts";

/**
 * The first of these batches, as far as they can be leased side by side, or none. Each has one new message, whose lease can't
 * affect another: it fits into the response, has no group, and may share the response.
 */
export const leadingSingles = (
  { now }: Context,
  { call, queue, messagesLeft, bytesLeft, isFull }: AcquireProgress,
  batches: readonly MessageBatch[],
): readonly MessageBatch[] => {
  if (isFull || call.settle === "none" || queue.settings.rateLimit !== undefined) return [];
  let bytes = 0;
  const end = batches.findIndex((batch, i) => {
    const [message, second] = batch.states;
    bytes += (batch.sizes[0] ?? 0) + batch.overheadBytes;
    const isNew = second === undefined && message?.state === "available" && message.deliveries === 0;
    if (i >= messagesLeft || bytes > bytesLeft || !isNew || batch.group !== undefined) return true;
    return effectiveStateOf(batch, 0, queue.settings, now(), () => true) !== "available";
  });
  const singles = end === -1 ? batches : batches.slice(0, end);
  return singles.length > 1 ? singles : [];
};

/** Leases the result of `leadingSingles`. Returns false if another consumer has changed one of them first. */
export const leaseSingles = async (
  context: Context,
  progress: AcquireProgress,
  singles: readonly MessageBatch[],
  counter: SettleCounter,
): Promise<boolean> => {
  const before = progress.leased.length;
  const results = await Promise.allSettled(
    singles.map((batch) => leaseFromBatch(context, progress, batch, counter, { attempts: 1 })),
  );
  const leased = progress.leased.splice(before).sort((a, b) => a.batch.key.position - b.batch.key.position);
  const failed = results.findIndex(({ status }) => status === "rejected");
  const endPosition = singles[failed]?.key.position ?? Number.POSITIVE_INFINITY;
  progress.leased.push(...leased.filter(({ batch }) => batch.key.position < endPosition));
  const failure = results[failed];
  if (failure?.status !== "rejected") return results.every((one) => one.status === "fulfilled" && one.value);
  // They would pass the message whose lease has failed.
  await undoLeases(context, deliveryIdsOf(leased.filter(({ batch }) => batch.key.position > endPosition)));
  throw failure.reason;
};
