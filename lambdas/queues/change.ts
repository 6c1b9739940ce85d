import { queueRoutes } from "../../shared/api/routes/queues.ts";
import { changeQueue } from "../../shared/broker/queues/queues.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  queueRoutes["queues/change"],
  (context, call) => changeQueue(context, call.name("queue"), call.body),
  ({ name, settings }) => ({ queue: name, ...settings }),
);
