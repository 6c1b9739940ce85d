/** The queues and jobs of an invented shop. */
import type { MessageInput } from "../../client/src/api.ts";
import { randomFrom } from "../lines/random.ts";
import type { FaultName } from "./faults.ts";

const retried = { deadLetterQueue: "dead-letters", maxDeliveries: 3 };

/** The settings of each queue. The dead-letter queue must be created first. */
export const QUEUES = {
  "dead-letters": { deadLetterQueue: null },
  orders: retried,
  payments: retried,
  emails: retried,
  webhooks: retried,
  thumbnails: retried,
  imports: { ...retried, tenants: true, maxPerTenant: 2 },
  exports: retried,
  reports: retried,
} as const;

export type QueueName = keyof typeof QUEUES;

/** The ordinary work of a queue. */
export interface Work {
  readonly queue: QueueName;
  /** Begins the id of each job. */
  readonly noun: string;
  /** At the busiest time of the day. */
  readonly perMinute: number;
  readonly typicalMs: number;
}

export const WORK: readonly Work[] = [
  { queue: "orders", noun: "order", perMinute: 9, typicalMs: 60 },
  { queue: "payments", noun: "charge", perMinute: 7, typicalMs: 700 },
  { queue: "emails", noun: "receipt", perMinute: 11, typicalMs: 300 },
  { queue: "webhooks", noun: "event", perMinute: 6, typicalMs: 180 },
  { queue: "thumbnails", noun: "photo", perMinute: 3, typicalMs: 1_400 },
];

/** What the other two queues did before their trouble began. */
export const EARLIER_WORK: readonly Work[] = [
  { queue: "imports", noun: "row", perMinute: 0.2, typicalMs: 12_000 },
  { queue: "exports", noun: "export", perMinute: 0.15, typicalMs: 60_000 },
];

/** Jobs of one queue that failed for the same cause. */
export interface Incident {
  readonly queue: QueueName;
  readonly hoursAgo: number;
  readonly jobs: number;
  /** The handler rejected them, so they had no retry. */
  readonly isRejected?: true;
  readonly fault: FaultName;
}

export const INCIDENTS: readonly Incident[] = [
  { queue: "payments", hoursAgo: 13, jobs: 118, fault: "chargeCard" },
  { queue: "orders", hoursAgo: 11, jobs: 22, fault: "storeOrder" },
  { queue: "emails", hoursAgo: 10, jobs: 64, fault: "readAnswer" },
  { queue: "orders", hoursAgo: 9, jobs: 6, fault: "applyDiscount" },
  { queue: "payments", hoursAgo: 8, jobs: 4, isRejected: true, fault: "readCharge" },
  { queue: "emails", hoursAgo: 7, jobs: 2, fault: "renderReceipt" },
];

export const random: () => number = randomFrom(7);

const TENANTS = ["corner-shop", "tea-house", "book-nook", "bike-works"];
let lastOrder = 48_000;

export type Job = Pick<MessageInput, "messageId" | "key" | "tenant"> & { readonly body: object };

export function newJob(noun: string): Job {
  const order = ++lastOrder;
  const tenant = String(TENANTS[Math.floor(random() * TENANTS.length)]);
  return { messageId: `${noun}-${order}`, tenant, body: { order, cents: 500 + Math.floor(random() * 12_000) } };
}
