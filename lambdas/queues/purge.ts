import { queueRoutes } from "../../shared/api/routes/queues.ts";
import { purge } from "../../shared/broker/queues/settle/purge.ts";
import { route } from "../../shared/route.ts";

export const handler = route(queueRoutes["queues/purge"], (context, call) =>
  purge(context, call.name("queue"), call.body.sequences, [call.body.state ?? "available"]),
);
