import { queueRoutes } from "../../shared/api/routes/queues.ts";
import { checkTarget } from "../../shared/broker/push/subscriptions.ts";
import { applyDeclaration } from "../../shared/broker/queues/declared.ts";
import { changeQueue } from "../../shared/broker/queues/queues.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  queueRoutes["queues/change"],
  async (context, call) => {
    const { declare, ...settings } = call.body;
    const change = declare ? applyDeclaration : changeQueue;
    return (await checkTarget(context, settings.push)) ?? change(context, call.name("queue"), settings);
  },
  ({ name, settings }) => ({ queue: name, ...settings }),
);
