/** What an operator must see before deciding a branch: the messages that it adds to a queue, or takes from it. */
import { unknownBranch } from "../../../domain/branch-verbs.ts";
import { BRANCH_PREVIEW } from "../../../domain/limits.ts";
import { messageIdOf } from "../../../domain/message-batch.ts";
import { type Add, type BranchMessage, messagesIn, type Remove } from "../../../domain/operation.ts";
import type { Refusal } from "../../../domain/refusal.ts";
import type { Xid } from "../../../domain/xid.ts";
import { readBatch } from "../../../records/batch.ts";
import { batchKey } from "../../../records/keys.ts";
import type { Context } from "../../base/context.ts";
import { loadMessages } from "../../messages/batches/payloads.ts";
import { loadBranch } from "../load.ts";
import { loadOperations } from "../stored.ts";
import { unpackFor } from "./unpack.ts";

/** The first messages, each with the beginning of its body. Leaves out those that a commit or a rollback has just deleted. */
export const messagesOfBranch = async (
  context: Context,
  xid: Xid,
  queue: string,
): Promise<{ readonly messages: readonly BranchMessage[]; readonly more: boolean } | Refusal> => {
  await unpackFor(context, xid);
  const branch = await loadBranch(context, xid);
  if (branch === undefined) return unknownBranch(xid);
  const operations = (await loadOperations(context, branch))
    .filter((operation) => operation.kind !== "timer")
    .filter((operation) => (operation.kind === "add" ? operation.queue : operation.batch.name) === queue);
  const messages: BranchMessage[] = [];
  for (const operation of operations) {
    if (messages.length === BRANCH_PREVIEW.messages || context.now() >= context.stopAtMs) break;
    messages.push(...(await firstOf(context, operation, BRANCH_PREVIEW.messages - messages.length)));
  }
  return { messages, more: operations.reduce((sum, operation) => sum + messagesIn(operation), 0) > messages.length };
};

const firstOf = async (context: Context, operation: Add | Remove, most: number): Promise<readonly BranchMessage[]> => {
  const source = operation.kind === "add" ? operation : await heldBatch(context, operation);
  if (source === undefined) return [];
  const indexes = (operation.kind === "add" ? [...operation.sizes.keys()] : operation.indexes).slice(0, most);
  return [...(await loadMessages(context, source.payload, indexes))].map(([index, { body, properties }]) => ({
    kind: operation.kind,
    messageId: properties.messageId ?? messageIdOf(source.messageIdBase, index),
    body: Uint8Array.from(body.subarray(0, BRANCH_PREVIEW.bodyBytes)),
    properties,
  }));
};

const heldBatch = async ({ store }: Context, { batch }: Remove) => {
  const item = await store.read(batchKey(batch));
  return item && readBatch(item, batch);
};
