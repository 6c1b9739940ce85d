import { keyRoutes } from "../../shared/api/routes/keys.ts";
import { idempotencyOf, unlessAnswered } from "../../shared/broker/core/idempotency.ts";
import { removeByKey } from "../../shared/broker/queues/by-key.ts";
import { route } from "../../shared/route.ts";

export const handler = route(keyRoutes["queues/remove-key"], (context, call) =>
  unlessAnswered(context, idempotencyOf(call), () => removeByKey(context, call.name("queue"), call.query.key)),
);
