import { messageRoutes } from "../../shared/api/routes/messages.ts";
import { browse } from "../../shared/broker/queues/inspect/browse.ts";
import { leaseResponse } from "../../shared/edge/http/responses/messages.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  messageRoutes["queues/leases"],
  (context, { name, query: { limit, cursor } }) =>
    browse(context, name("queue"), { after: cursor, limit, states: ["leased"] }),
  ({ messages, next }) => ({
    leases: messages.flatMap(({ sequence, messageId, stored }) =>
      stored.state === "leased"
        ? { sequence, messageId, deliveryCount: stored.deliveries, ...leaseResponse(stored.lease) }
        : [],
    ),
    ...(next !== undefined && { cursor: next }),
  }),
);
