import type { Bug } from "../bug.ts";

/** `sendOrJoin`, and the answer to "why is this job late?". */
export const joinsAndWaits: readonly Bug[] = [
  {
    name: "join-in-transaction",
    rule: "A transaction never joins a running job, which may have missed its rows.",
    file: "shared/broker/transactions/keyed-adds.ts",
    find: "waitingOf(keys.get(add.id) ?? unusedKey, queue, context.now()) !== undefined",
    replace: "(keys.get(add.id) ?? unusedKey).batches.length > 0",
  },
  {
    name: "join-in-session",
    rule: "A session can't join: its command would be stored as a plain send.",
    file: "lambdas/queues/enqueue.ts",
    find: "join && isInSession",
    replace: "join && xid !== undefined",
  },
  {
    name: "join-takes-cancelled-job",
    rule: "A cancelled job absorbs no join, because it will never commit.",
    file: "shared/broker/core/message-keys.ts",
    find: "job === undefined || isCancelled(job)",
    replace: "job === undefined",
  },
  {
    name: "join-takes-expired-job",
    rule: "A job that has expired or used up its deliveries absorbs no join.",
    file: "shared/broker/core/message-keys.ts",
    find: "? undefined : job;",
    replace: "? job : job;",
  },
  {
    name: "join-takes-older-job",
    rule: "A join takes only the job whose outcome its sender will get.",
    file: "shared/broker/core/message-keys.ts",
    find: "batches.find(({ messageIdBase }) => messageIdBase === newest?.id)",
    replace: "batches.findLast(({ key }) => key.name === newest?.name)",
  },
  {
    name: "join-lost-if-transient",
    rule: "A join is decided in its call, even on a queue whose messages are stored later.",
    file: "shared/broker/async/submit.ts",
    find: "call.inSteps || join",
    replace: "call.inSteps || (join && splitByDurability(routing.targets, false).isPersisted)",
  },
  {
    name: "why-counts-whole-flood",
    rule: "Tenants take turns, so another tenant's flood is not ahead of a job.",
    file: "shared/broker/queues/inspect/ahead.ts",
    find: "Math.min(messages, own.messages)",
    replace: "messages",
  },
  {
    name: "why-orders-keys-across-lanes",
    rule: "A key's retry is not said to wait for the next job of that key in a higher lane.",
    file: "shared/broker/queues/inspect/ahead.ts",
    find: "shareOrder(queue, batch.key, key)",
    replace: "batch !== undefined",
  },
];
