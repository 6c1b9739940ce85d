import { queueRoutes } from "../../shared/api/routes/queues.ts";
import { submitRequest } from "../../shared/broker/async/requests.ts";
import { submitRoute } from "../../shared/route.ts";

export const handler = submitRoute(queueRoutes["queues/delete"], (context, call) =>
  submitRequest(context, { kind: "delete-queue", queue: call.name("queue"), ...call.query }, call.asyncSession),
);
