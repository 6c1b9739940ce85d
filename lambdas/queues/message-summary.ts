import { messageRoutes } from "../../shared/api/routes/messages.ts";
import { summarizeMessages } from "../../shared/broker/queues/inspect/summary.ts";
import { summaryResponse } from "../../shared/edge/http/responses/summary.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  messageRoutes["queues/message-summary"],
  (context, { name, query: { state, cursor, quick, ...filter } }) =>
    summarizeMessages(context, name("queue"), { after: cursor, states: state && [state], filter }, quick),
  ({ summary, atMs, next }) => ({ ...summaryResponse(summary, atMs), cursor: next }),
);
