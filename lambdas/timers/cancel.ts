import { refuseInBranch } from "../../shared/api/requests/timers.ts";
import { timerRoutes } from "../../shared/api/routes/timers.ts";
import { cancelTimer } from "../../shared/broker/timers/change.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  timerRoutes["timers/cancel"],
  async (context, { name, xid }) => refuseInBranch(xid) ?? cancelTimer(context, name("queue"), name("key")),
);
