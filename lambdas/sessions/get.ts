import { sessionRoutes } from "../../shared/api/routes/sessions.ts";
import { getSession } from "../../shared/broker/sessions/sessions.ts";
import { sessionViewResponse } from "../../shared/edge/http/responses/sessions.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  sessionRoutes["sessions/get"],
  (context, call) => getSession(context, call.name("session")),
  sessionViewResponse,
);
