/** What the service runs on besides its routes. The stack creates it in AWS, and `local/` on one machine. */
import type { TableAccess } from "./api/route.ts";

/** The table's keys, and the attribute with the time (epoch seconds) after which DynamoDB deletes a record. */
export const table = {
  partitionKey: "pk",
  sortKey: "sk",
  timeToLiveAttribute: "ttl",
} as const;

export const isRegion = (text: string): boolean => /^[a-z]{2}(-[a-z]+)+-\d$/.test(text);

/** The timeout of all functions except the rejoin job: an HTTP API waits no longer than this. */
export const functionSeconds = 30;

/**
 * AWS recommends six times the function's timeout, because a received message must stay hidden while Lambda is throttled. A
 * running function shortens it (`shared/edge/triggers.ts`), so that a crash doesn't block the message's group for minutes.
 */
const visibilitySeconds = 6 * functionSeconds;

/** The command queue and its dead-letter queue, both FIFO. */
export const queues = {
  commands: {
    visibilitySeconds,
    /** Must be below the 24 h for which applied messages are remembered: a later delivery would be applied twice. */
    retentionSeconds: 12 * 3_600,
    /** A message that keeps failing reaches the dead-letter queue after about 6 minutes. */
    maxReceives: 10,
  },
  "failed-commands": {
    visibilitySeconds,
    /** Time for an operator to fix the cause. It begins when the message is moved here. */
    retentionSeconds: 4 * 86_400,
  },
} as const;

export type QueueName = keyof typeof queues;

/** A function that runs every `rateMinutes`. */
export interface ScheduledFunction {
  readonly lambda: string;
  readonly rateMinutes: number;
  readonly tableAccess: TableAccess;
  readonly sends?: true;
}

export const schedules: readonly ScheduledFunction[] = [
  { lambda: "schedule/recovery", rateMinutes: 1, tableAccess: "write" },
  { lambda: "schedule/wake", rateMinutes: 1, tableAccess: "write", sends: true },
  { lambda: "schedule/metrics", rateMinutes: 1, tableAccess: "read" },
];

/** Only with replicas: evicted ones rejoin. A rejoin copies the whole table, so the function may run for its whole period. */
export const rejoinSchedule: ScheduledFunction = { lambda: "schedule/rejoin", rateMinutes: 5, tableAccess: "scan" };

/** A function that consumes a queue, up to `batchSize` messages a call. It may write to the table and to the command queue. */
export interface QueueConsumer {
  readonly lambda: string;
  readonly source: QueueName;
  readonly batchSize: number;
}

/** One message a call, because a batch returns only when its slowest group is done, and would delay the others. */
export const consumers: readonly QueueConsumer[] = [
  { lambda: "worker/commands", source: "commands", batchSize: 1 },
  { lambda: "worker/failed-commands", source: "failed-commands", batchSize: 1 },
];

/** The function that updates a replica with changes from the table's stream, up to `batchSize` a call. */
export const replicaFeed = { lambda: "stream/replicate", batchSize: 100 };

/** The function that pushes the messages of one queue, for as long as Lambda allows. */
export const pushDispatcher = { lambda: "push/dispatch", timeoutSeconds: 900 };

/** Only in AWS: the function behind the constructs `CairnQueue`, `CairnSubscription` and `CairnSchedule`. */
export const resourceProvider = { lambda: "push/resources", timeoutSeconds: 120 };
