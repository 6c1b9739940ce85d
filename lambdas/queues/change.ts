import { queueRoutes } from "../../shared/api/routes/queues.ts";
import { checkTarget } from "../../shared/broker/push/subscriptions.ts";
import { changeQueue } from "../../shared/broker/queues/queues.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  queueRoutes["queues/change"],
  async (context, call) =>
    (await checkTarget(context, call.body.push)) ?? changeQueue(context, call.name("queue"), call.body),
  ({ name, settings }) => ({ queue: name, ...settings }),
);
