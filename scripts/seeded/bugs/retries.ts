import type { Bug } from "../bug.ts";

/** Messages that fail, and delays that end early. */
export const retries: readonly Bug[] = [
  {
    name: "retry-drop-unseen",
    rule: "A message that a full or deleted dead-letter queue doesn't take is logged.",
    file: "shared/broker/core/dead-letters.ts",
    find: 'if (result !== "conflict" && mayHaveSettled(result, before, dead)) reportDrops(context, queue, lost);',
    replace: "",
  },
  {
    name: "retry-suspect-not-alone",
    rule: "A last delivery after a lease that ran out has its response to itself.",
    file: "shared/broker/queues/receive/lease.ts",
    find: "...(suspect !== -1 && { isFull: true }),",
    replace: "",
  },
  {
    name: "retry-list-adds-to-suspect",
    rule: "That also holds if consumers share a list of messages.",
    file: "shared/broker/queues/receive/lease.ts",
    find: "if (progress.isFull) return true;",
    replace: "",
  },
  {
    name: "retry-push-shares-last-call",
    rule: "A message that ends a function's process takes no other to the dead-letter queue.",
    file: "shared/broker/push/pump.ts",
    find: '"function" in push.target',
    replace: "false",
  },
  {
    name: "retry-reason-of-other-message",
    rule: "A position that is used again does not inherit a failure.",
    file: "shared/records/failure.ts",
    find: "item?.id !== batch.messageIdBase",
    replace: "item === undefined",
  },
  {
    name: "retry-reason-fails-release",
    rule: "A release succeeds although its reason can't be stored.",
    file: "shared/broker/core/failures.ts",
    find: ".catch(ignoreUnavailable)",
    replace: "",
  },
  {
    name: "retry-end-keeps-index",
    rule: "A message whose delay was ended is not skipped.",
    file: "shared/broker/queues/settle/end-delays.ts",
    find: "[emptyDelayIndex(context, batch.key)]",
    replace: "[emptyDelayIndex(context, batch.key)].slice(1)",
  },
  {
    name: "retry-purge-keeps-index",
    rule: "A delayed message that was deleted does not hold back its group.",
    file: "shared/broker/queues/settle/purge.ts",
    find: 'states[index] === "delayed"',
    replace: "index < 0",
  },
  {
    name: "retry-empty-index-keeps-id",
    rule: "A search that has read a delay before its end can't store it in the index.",
    file: "shared/broker/core/early-delays.ts",
    find: "newId()",
    replace: '"empty"',
  },
  {
    name: "retry-purge-takes-reminders",
    rule: "A purge of retrying messages spares those that were sent with a delay.",
    file: "shared/domain/message-batch.ts",
    find: " && deliveriesOf(stored) > 0",
    replace: "",
  },
];
