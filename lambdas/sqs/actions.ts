import { type Action, scopeOfAction } from "../../shared/api/sqs.ts";
import { refuse } from "../../shared/domain/refusal.ts";
import { heldDetail } from "../../shared/domain/restore.ts";
import { sqsHandler } from "../../shared/edge/sqs/handler.ts";
import { openCall } from "../../shared/runtime/invocation.ts";
import { actions } from "../../shared/sqs/actions.ts";

/** The action decides, and not the method, because a GET of this protocol can receive a job. */
const isAnsweredInHold = (action: Action): boolean =>
  ["read", "manage"].includes(scopeOfAction[action]) && action !== "DeleteQueue";

export const handler = sqsHandler(openCall, (context, call) =>
  context.format.holdReason && !isAnsweredInHold(call.action)
    ? Promise.resolve(refuse("unavailable", heldDetail(context.format.holdReason)))
    : actions[call.action](context, call),
);
