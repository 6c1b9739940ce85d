/** Deliveries that fail. Rules: `docs/guides/retries.md`. */
import { deliveriesOf, lastDeliveryOf, type MessageBatch, messageStateAt } from "./message-batch.ts";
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
