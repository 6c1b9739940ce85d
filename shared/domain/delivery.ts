/**
 * Delivery ids, opaque to callers. An acquire returns one for each message; a settle call uses it to name the message
 * and its lease.
 */
import type { Message } from "./message.ts";
import type { BatchKey, Lease } from "./message-batch.ts";
import { isName } from "./name.ts";

export interface Delivery {
  readonly batch: BatchKey;
  readonly index: number;
  /** The lease's token. */
  readonly token: string;
}

/** A message as an acquire delivers it. */
export interface Delivered {
  readonly batch: BatchKey;
  readonly index: number;
  readonly sequence: string;
  readonly message: Message;
  readonly messageIdBase: string;
  readonly enqueuedAtMs: number;
  /** Number of deliveries so far, including this one. */
  readonly deliveries: number;
  /** Undefined if the message was removed when it was delivered. */
  readonly lease: Lease | undefined;
  /** Its acquire returns no other message: see `mustBeAlone`. */
  readonly isAlone?: true;
  /** It is the last of the queue's `maxDeliveries`. */
  readonly isLast?: true;
}

export const deliveryId = (delivery: Delivery): string => Buffer.from(deliveryText(delivery)).toString("base64url");

/** Equal only for the same delivery. */
export const deliveryText = ({ batch, index, token }: Delivery): string =>
  `${batch.partition}/${batch.position}/${index}/${token}/${batch.generation}/${batch.name}`;

const shape = /^(\d{1,5})\/(\d{1,16})\/(\d{1,2})\/([\w-]{1,32})\/([\w-]{1,32})\/(.+)$/;

/** Undefined if the text is not a delivery id. */
export const parseDelivery = (id: string): Delivery | undefined => {
  const match = shape.exec(Buffer.from(id, "base64url").toString());
  if (match === null) return undefined;
  const [, partition, position, index, token = "", generation = "", name = ""] = match;
  if (!isName(name) || !Number.isSafeInteger(Number(position))) return undefined;
  const batch = { name, generation, partition: Number(partition), position: Number(position) };
  const delivery = { batch, index: Number(index), token };
  // Decoding ignores characters that base64url does not use, a surplus one at the end, and leading zeros.
  return deliveryId(delivery) === id ? delivery : undefined;
};
