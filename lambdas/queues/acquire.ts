import { messageRoutes } from "../../shared/api/routes/messages.ts";
import { acquire } from "../../shared/broker/queues/acquire.ts";
import { deliveryResponse } from "../../shared/edge/http/responses/messages.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  messageRoutes["queues/acquire"],
  (context, { name, session, xid, body }) => acquire(context, { queue: name("queue"), ...body, session, xid }),
  (delivered) => ({ deliveries: delivered.map(deliveryResponse) }),
);
