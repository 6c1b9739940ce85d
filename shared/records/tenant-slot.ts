/** The slots of a tenant with `maxPerTenant`. Each names the delivery that has taken it last, and a settle never touches it. */
import type { Delivery } from "../domain/delivery.ts";
import type { QueueRef } from "../domain/queue.ts";
import { integer, text } from "./item-reader.ts";
import { tenantSlotKey } from "./keys.ts";
import { attributes, hasValue, type Item, type Key, put, update, type Write } from "./write.ts";

/** Kept after the lease, since the consumer may extend that, and a branch may hold the message. The recovery job then renews it. */
const KEPT_SECONDS = 30 * 86_400;

const ttlAfter = (atMs: number): number => Math.ceil(atMs / 1000) + KEPT_SECONDS;

export interface Reservation {
  /** Of the search that has reserved the slot. */
  readonly token: string;
  readonly untilMs: number;
}

export interface TenantSlot {
  readonly key: Key;
  readonly last?: Delivery;
  readonly reservation?: Reservation;
}

export const unusedSlot = (queue: QueueRef, tenantId: string, number: number): TenantSlot => ({
  key: tenantSlotKey(queue, tenantId, number),
});

/** Fails if another search has reserved or taken the slot since it was read. */
export const reserveSlot = ({ key, last, reservation }: TenantSlot, { token, untilMs }: Reservation): Write =>
  update(
    key,
    { set: attributes({ o: token, u: untilMs, ttl: ttlAfter(untilMs) }) },
    hasValue("l", last?.token),
    hasValue("o", reservation?.token),
  );

/** Fails if the reservation has run out, and another search has made one. */
export const takeSlot = ({ key }: TenantSlot, { batch, index, token }: Delivery, leasedUntilMs: number): Write =>
  put(
    key,
    { p: batch.partition, b: batch.position, i: index, l: token, ttl: ttlAfter(leasedUntilMs) },
    hasValue("o", token),
  );

/** Fails if another delivery has taken the slot since it was read. */
export const renewSlot = ({ key, last }: TenantSlot, nowMs: number): Write =>
  update(key, { set: attributes({ ttl: ttlAfter(nowMs) }) }, hasValue("l", last?.token));

export const endReservation = ({ key }: TenantSlot, token: string): Write =>
  update(key, { remove: [["o"], ["u"]] }, hasValue("o", token));

export const readSlot = ({ name, generation }: QueueRef, item: Item): TenantSlot => ({
  key: { pk: text(item, "pk"), sk: text(item, "sk") },
  ...("l" in item && {
    last: {
      batch: { name, generation, partition: integer(item, "p"), position: integer(item, "b") },
      index: integer(item, "i"),
      token: text(item, "l"),
    },
  }),
  ...("o" in item && { reservation: { token: text(item, "o"), untilMs: integer(item, "u") } }),
});
