import { declaredSettings } from "../../shared/api/requests/queues.ts";
import { queueRoutes } from "../../shared/api/routes/queues.ts";
import { submitRequest } from "../../shared/broker/async/requests.ts";
import { submitRoute } from "../../shared/route.ts";

export const handler = submitRoute(queueRoutes["queues/declare"], (context, call) => {
  const request = { kind: "declare-queue", queue: call.name("queue"), ...declaredSettings(call.body) } as const;
  return submitRequest(context, request, call.asyncSession);
});
