import { messageRoutes } from "../../shared/api/routes/messages.ts";
import { messagesOfBranch } from "../../shared/broker/dtx/work/messages.ts";
import { branchMessageResponse } from "../../shared/edge/http/responses/branches.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  messageRoutes["queues/branch-messages"],
  (context, call) => messagesOfBranch(context, call.query.xid, call.name("queue")),
  ({ messages, more }) => ({ messages: messages.map(branchMessageResponse), ...(more && { more }) }),
);
