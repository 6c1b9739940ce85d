import type { Delivery as DeliveryForm, MessageInput } from "./api.ts";

/** The optional fields of a message. */
export type SendOptions = Omit<MessageInput, "body" | "bodyEncoding">;

/**
 * A message that was taken from a queue.
 *
 * @example
 * import { Cairn, type Message } from "cairn-client";
 *
 * const ship = ({ body, deliveryCount }: Message<{ item: string }>) => {
 *   console.log(deliveryCount === 1 ? "ship" : "ship, unless it was sent before:", body.item);
 * };
 * new Cairn().queue<{ item: string }>("orders").consume(ship);
 */
export interface Message<T = unknown> {
  /** The JSON value or bytes that were sent. */
  readonly body: T;
  readonly messageId: string;
  readonly queue: string;
  readonly headers: Readonly<Record<string, string | number | boolean>>;
  readonly correlationId?: string;
  readonly replyTo?: string;
  /** Messages of one group are handled one after the other. */
  readonly group?: string;
  /** The number of deliveries so far, including this one. */
  readonly deliveryCount: number;
  readonly enqueuedAt: Date;
  /** Why it is on a dead-letter queue. */
  readonly deadLetter?: DeliveryForm["deadLetter"];
  /** Identifies this delivery to the service. */
  readonly deliveryId: string;
  /** Aborts when the lease is lost, or when a consumer that stops no longer waits for the handler. */
  readonly signal: AbortSignal;
}

/** Messages whose leases a transaction has ended: it has removed them from their queue, or its rollback has returned them. */
export const endedLeases = new WeakMap<object, "accepted" | "returned">();

export const LONGEST_BACK_OFF_SECONDS = 300;

/** How long a message waits after a delivery has failed. */
export const backOffSeconds = (deliveryCount: number): number =>
  Math.min(2 ** (deliveryCount - 1), LONGEST_BACK_OFF_SECONDS);
