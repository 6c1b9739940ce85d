import { queueRoutes } from "../../shared/api/routes/queues.ts";
import { idempotencyOf, unlessAnswered } from "../../shared/broker/core/idempotency.ts";
import { purge } from "../../shared/broker/queues/settle/purge.ts";
import { route } from "../../shared/route.ts";

export const handler = route(queueRoutes["queues/purge"], (context, call) =>
  unlessAnswered(context, idempotencyOf(call), () =>
    purge(context, call.name("queue"), call.body.sequences, [call.body.state ?? "available"]),
  ),
);
