import { messageRoutes } from "../../shared/api/routes/messages.ts";
import { messagesOfBranch } from "../../shared/broker/dtx/work/messages.ts";
import { bodyText } from "../../shared/domain/run-ends.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  messageRoutes["queues/branch-messages"],
  (context, call) => messagesOfBranch(context, call.query.xid, call.name("queue")),
  ({ messages, more }) => ({
    messages: messages.map(({ kind, messageId, body, properties: { key, bodyEncoding } }) => ({
      kind,
      messageId,
      ...(key !== undefined && { key }),
      body: bodyText(Buffer.from(body), bodyEncoding),
      bodyEncoding,
    })),
    ...(more && { more }),
  }),
);
