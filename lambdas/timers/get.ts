import { timerRoutes } from "../../shared/api/routes/timers.ts";
import { getTimer } from "../../shared/broker/timers/read.ts";
import { timerResponse } from "../../shared/edge/http/responses/timers.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  timerRoutes["timers/get"],
  (context, { name }) => getTimer(context, name("queue"), name("key")),
  timerResponse,
);
