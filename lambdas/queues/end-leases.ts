import { messageRoutes } from "../../shared/api/routes/messages.ts";
import { endLeases } from "../../shared/broker/queues/settle/settle.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  messageRoutes["queues/end-leases"],
  (context, call) => endLeases(context, call.name("queue"), call.body.sequences),
  (ended) => ({ ended }),
);
