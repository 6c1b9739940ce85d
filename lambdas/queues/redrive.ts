import { queueRoutes } from "../../shared/api/routes/queues.ts";
import { redrive } from "../../shared/broker/queues/settle/redrive.ts";
import { route } from "../../shared/route.ts";

export const handler = route(queueRoutes["queues/redrive"], (context, call) =>
  redrive(context, call.name("queue"), call.body),
);
