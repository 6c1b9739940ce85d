/** The actions of SQS, as calls of the broker. */
import type { Action } from "../api/sqs.ts";
import { batch, type RunAction, single } from "./action.ts";
import { changeVisibility, deleteMessages, receiveMessage, sendMessages } from "./messages.ts";
import {
  createQueue,
  deleteQueueWithMessages,
  getQueueAttributes,
  getQueueUrl,
  listDeadLetterSourceQueues,
  listQueues,
  listQueueTags,
  purgeQueue,
  setQueueAttributes,
  tagQueue,
  untagQueue,
} from "./queues.ts";

export const actions: Readonly<Record<Action, RunAction>> = {
  GetQueueAttributes: getQueueAttributes,
  GetQueueUrl: getQueueUrl,
  ListDeadLetterSourceQueues: listDeadLetterSourceQueues,
  ListQueues: listQueues,
  ListQueueTags: listQueueTags,
  SendMessage: single(sendMessages),
  SendMessageBatch: batch(sendMessages),
  ReceiveMessage: receiveMessage,
  DeleteMessage: single(deleteMessages),
  DeleteMessageBatch: batch(deleteMessages),
  ChangeMessageVisibility: single(changeVisibility),
  ChangeMessageVisibilityBatch: batch(changeVisibility),
  CreateQueue: createQueue,
  SetQueueAttributes: setQueueAttributes,
  TagQueue: tagQueue,
  UntagQueue: untagQueue,
  DeleteQueue: deleteQueueWithMessages,
  PurgeQueue: purgeQueue,
};
