import { timerKeyOf } from "../../shared/api/requests/timers.ts";
import { timerRoutes } from "../../shared/api/routes/timers.ts";
import { getTimer } from "../../shared/broker/timers/read.ts";
import { isRefusal } from "../../shared/domain/refusal.ts";
import { timerResponse } from "../../shared/edge/http/responses/timers.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  timerRoutes["timers/get"],
  async (context, call) => {
    const key = timerKeyOf(call);
    return isRefusal(key) ? key : getTimer(context, call.name("queue"), key);
  },
  timerResponse,
);
