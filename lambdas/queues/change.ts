import { queueRoutes } from "../../shared/api/routes/queues.ts";
import { checkTarget } from "../../shared/broker/push/subscriptions.ts";
import { applyDeclaration } from "../../shared/broker/queues/declared.ts";
import { changeQueue } from "../../shared/broker/queues/queues.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  queueRoutes["queues/change"],
  async (context, call) => {
    const { declare, ifUnchanged, ...settings } = call.body;
    const name = call.name("queue");
    return (
      (await checkTarget(context, settings.push)) ??
      (declare ? applyDeclaration(context, name, settings) : changeQueue(context, name, settings, ifUnchanged))
    );
  },
  ({ name, settings }) => ({ queue: name, ...settings }),
);
