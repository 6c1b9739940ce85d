import { queueRoutes } from "../../shared/api/routes/queues.ts";
import { submitRequest } from "../../shared/broker/async/requests.ts";
import { checkTarget } from "../../shared/broker/push/subscriptions.ts";
import { submitRoute } from "../../shared/route.ts";

export const handler = submitRoute(queueRoutes["queues/declare"], async (context, call) => {
  const request = { kind: "declare-queue", queue: call.name("queue"), settings: call.body } as const;
  return (await checkTarget(context, call.body.push)) ?? submitRequest(context, request, call.asyncSession);
});
