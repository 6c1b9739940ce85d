/** All that a limited token may do in the protocols of SQS. */
import { type Action, scopeOfAction } from "../../api/sqs.ts";
import { isName } from "../../domain/name.ts";
import { isRefusal, type Refusal } from "../../domain/refusal.ts";
import { hasRight, missingRight, notForLimited, type RightKind, type Rights } from "../../domain/rights.ts";
import { branchOf, noBranch, queueNameOf } from "./address.ts";
import type { SqsCall } from "./call.ts";
import { quoted } from "./errors.ts";

/** Each of these rights allows the action for its queue. An action refuses the receipt handles of other queues itself. */
const rightsByAction: Readonly<Partial<Record<Action, readonly [RightKind, ...RightKind[]]>>> = {
  GetQueueAttributes: ["receive", "send"],
  GetQueueUrl: ["receive", "send"],
  SendMessage: ["send"],
  SendMessageBatch: ["send"],
  ReceiveMessage: ["receive"],
  DeleteMessage: ["receive"],
  DeleteMessageBatch: ["receive"],
  ChangeMessageVisibility: ["receive"],
  ChangeMessageVisibilityBatch: ["receive"],
};

/** Undefined if the rights allow the call. */
export function checkSqsRights(rights: Rights, call: SqsCall): Refusal | undefined {
  const { action, parameters } = call;
  const scope = scopeOfAction[action];
  const scopes = scope === "read" ? ["manage", "operate"] : [scope];
  const kinds = rightsByAction[action];
  if (kinds === undefined) return notForLimited(action, scopes);
  const { QueueName } = parameters;
  const isByName = action === "GetQueueUrl";
  const name = isByName ? (typeof QueueName === "string" ? QueueName : "") : queueNameOf(call);
  if (isRefusal(name)) return name;
  if (!isByName && branchOf(call) !== noBranch) return notForLimited("a branch in a call of SQS", scopes);
  if (kinds.some((kind) => hasRight(rights, kind, name))) return undefined;
  return missingRight(kinds[0], isName(name) ? name : quoted(name));
}
