import { queueRoutes } from "../../shared/api/routes/queues.ts";
import { getQueue } from "../../shared/broker/queues/inspect/statistics.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  queueRoutes["queues/get"],
  (context, call) => getQueue(context, call.name("queue")),
  ({ queue, stats }) => ({ queue: queue.name, ...queue.settings, stats }),
);
