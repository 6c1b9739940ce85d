import { sessionRoutes } from "../../shared/api/routes/sessions.ts";
import { detachSession } from "../../shared/broker/sessions/sessions.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  sessionRoutes["sessions/detach"],
  (context, call) => detachSession(context, call.name("session"), call.epoch, call.query.abandon),
  () => undefined,
);
