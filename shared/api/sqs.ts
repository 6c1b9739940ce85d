/** The actions of Amazon SQS that the service has, and who may call them. */

/** `read` is allowed with any of the others. */
export type SqsScope = "read" | "send" | "receive" | "manage" | "operate";

export const scopeOfAction = {
  GetQueueAttributes: "read",
  GetQueueUrl: "read",
  ListDeadLetterSourceQueues: "read",
  ListQueues: "read",
  ListQueueTags: "read",
  SendMessage: "send",
  SendMessageBatch: "send",
  ReceiveMessage: "receive",
  DeleteMessage: "receive",
  DeleteMessageBatch: "receive",
  ChangeMessageVisibility: "receive",
  ChangeMessageVisibilityBatch: "receive",
  CreateQueue: "manage",
  SetQueueAttributes: "manage",
  TagQueue: "manage",
  UntagQueue: "manage",
  DeleteQueue: "manage",
  PurgeQueue: "operate",
} as const satisfies Readonly<Record<string, SqsScope>>;

export type Action = keyof typeof scopeOfAction;

/** In the URLs and ARNs of queues. */
export const ACCOUNT = "000000000000";

/** A proxy sends its own address in this header, and gets queue URLs that begin with it. */
export const ENDPOINT_HEADER = "cairn-endpoint";
