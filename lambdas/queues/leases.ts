import { messageRoutes } from "../../shared/api/routes/messages.ts";
import { browse } from "../../shared/broker/queues/inspect/browse.ts";
import { lastDeliveryResponse, leaseResponse } from "../../shared/edge/http/responses/messages.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  messageRoutes["queues/leases"],
  (context, { name, query: { limit, cursor } }) =>
    browse(context, name("queue"), { after: cursor, limit, states: ["leased"] }),
  ({ messages, next }) => ({
    leases: messages.flatMap((one) => {
      const { sequence, messageId, stored } = one;
      if (stored.state !== "leased") return [];
      const lease = { deliveryCount: stored.deliveries, ...leaseResponse(stored.lease) };
      return { sequence, messageId, ...lease, ...lastDeliveryResponse(one) };
    }),
    ...(next !== undefined && { cursor: next }),
  }),
);
