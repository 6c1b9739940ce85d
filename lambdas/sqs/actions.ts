import { sqsHandler } from "../../shared/edge/sqs/handler.ts";
import { openCall } from "../../shared/runtime/invocation.ts";
import { actions } from "../../shared/sqs/actions.ts";

export const handler = sqsHandler(openCall, (context, call) => actions[call.action](context, call));
