import { refuseInBranch } from "../../shared/api/requests/timers.ts";
import { timerRoutes } from "../../shared/api/routes/timers.ts";
import { idempotencyOf } from "../../shared/broker/core/idempotency.ts";
import { cancelTimer } from "../../shared/broker/timers/change.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  timerRoutes["timers/cancel"],
  async (context, call) =>
    refuseInBranch(call.xid) ?? cancelTimer(context, call.name("queue"), call.name("key"), idempotencyOf(call)),
);
