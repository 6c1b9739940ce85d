import { refuseInBranch, timerChangeOf } from "../../shared/api/requests/timers.ts";
import { timerRoutes } from "../../shared/api/routes/timers.ts";
import { idempotencyOf } from "../../shared/broker/core/idempotency.ts";
import { setTimer } from "../../shared/broker/timers/change.ts";
import { isRefusal } from "../../shared/domain/refusal.ts";
import { isoTime } from "../../shared/edge/http/responses/fields.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  timerRoutes["timers/set"],
  async (context, call) => {
    const change = refuseInBranch(call.xid) ?? timerChangeOf(call.name("queue"), call.name("key"), call.body);
    return isRefusal(change) ? change : setTimer(context, change, idempotencyOf(call));
  },
  ({ dueAtMs }, { name }) => ({ key: name("key"), dueAt: isoTime(dueAtMs) }),
);
