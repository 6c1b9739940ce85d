import { withoutNulls } from "../../shared/api/requests/queues.ts";
import { queueRoutes } from "../../shared/api/routes/queues.ts";
import { checkTarget } from "../../shared/broker/push/subscriptions.ts";
import { applyDeclaration, type Declared } from "../../shared/broker/queues/declared.ts";
import { changeQueue } from "../../shared/broker/queues/queues.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  queueRoutes["queues/change"],
  async (context, call) => {
    const { declare, ifUnchanged, ...given } = call.body;
    const settings = withoutNulls(given);
    const removed = Object.entries(given).flatMap(([setting, value]) => (value === null ? setting : []));
    const name = call.name("queue");
    return (
      (await checkTarget(context, settings.push)) ??
      (declare ? applyDeclaration(context, name, settings, removed) : changeQueue(context, name, settings, ifUnchanged))
    );
  },
  ({ name, settings, kept }: Declared) => ({ queue: name, ...settings, ...(kept?.length && { kept }) }),
);
