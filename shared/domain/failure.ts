/** Deliveries that fail. Rules: `docs/guides/retries.md`. */
import { deliveriesOf, type MessageState } from "./message-batch.ts";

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
export const mustBeAlone = (stored: MessageState, maxDeliveries: number): boolean =>
  deliveriesOf(stored) > 0 && deliveriesOf(stored) === maxDeliveries - 1;
