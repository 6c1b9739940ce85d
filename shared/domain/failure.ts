/** Deliveries that fail. Rules: `docs/guides/retries.md`. */
import { deliveriesOf, isAhead, lastDeliveryOf, type MessageBatch, messageStateAt } from "./message-batch.ts";
import type { QueueSettings } from "./queue.ts";

/** Why the last failed delivery of a message has failed, in the words of its consumer. */
export interface Failure {
  readonly reason: string;
  readonly failedAtMs: number;
  /** The number of that delivery. */
  readonly deliveries: number;
}

/**
 * Whether the next delivery of an available message is its last one, after others have failed. A crash or a rollback takes along all
 * messages that a consumer has, so only a delivery of one message shows which is the cause.
 */
export const mustBeAlone = (batch: MessageBatch, index: number, settings: QueueSettings): boolean => {
  const deliveries = deliveriesOf(messageStateAt(batch, index));
  return deliveries > 0 && deliveries + 1 === lastDeliveryOf(batch, index, settings);
};

/**
 * Whether an available message may have ended its consumer's process, because its lease has run out. It remains a suspect if it
 * is given back uncounted and without a delay (see `undoLease`), and while it is stuck.
 */
export const isSuspect = (batch: MessageBatch, index: number): boolean => {
  const [message, deliveries] = [messageStateAt(batch, index), batch.suspects?.[index]];
  if (message.state !== "available") return message.state === "leased" && !isAhead(message);
  if (deliveries !== undefined && batch.stuck?.[index] !== undefined) return true;
  return deliveries === message.deliveries && message.visibleAtMs <= batch.version;
};

export const withSuspect = (batch: MessageBatch, index: number): MessageBatch => ({
  ...batch,
  suspects: { ...batch.suspects, [index]: deliveriesOf(messageStateAt(batch, index)) },
});

export const withLimit = (batch: MessageBatch, indexes: readonly number[], limit: number | undefined): MessageBatch =>
  limit === undefined
    ? batch
    : { ...batch, limits: { ...batch.limits, ...Object.fromEntries(indexes.map((index) => [index, limit])) } };
