import { timerRoutes } from "../../shared/api/routes/timers.ts";
import { listTimers } from "../../shared/broker/timers/read.ts";
import { listEnd } from "../../shared/edge/http/responses/fields.ts";
import { timerResponse } from "../../shared/edge/http/responses/timers.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  timerRoutes["timers/list"],
  (context, { name, query }) => listTimers(context, name("queue"), { ...query, after: query.cursor }),
  ({ timers, unreadable, next }) => ({ timers: timers.map(timerResponse), ...listEnd(unreadable, next) }),
);
