import { queueRoutes } from "../../shared/api/routes/queues.ts";
import { acquire } from "../../shared/broker/queues/acquire.ts";
import { deliveryResponse } from "../../shared/edge/http/responses/messages.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  queueRoutes["queues/acquire"],
  (context, { name, session, xid, body }) => acquire(context, { queue: name("queue"), ...body, session, xid }),
  (delivered) => ({ deliveries: delivered.map(deliveryResponse) }),
);
