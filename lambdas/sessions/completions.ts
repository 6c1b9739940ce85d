import { sessionRoutes } from "../../shared/api/routes/sessions.ts";
import { listCompletions } from "../../shared/broker/async/completions.ts";
import { listEnd } from "../../shared/edge/http/responses/fields.ts";
import { completionBytes, completionResponse } from "../../shared/edge/http/responses/results.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  sessionRoutes["sessions/completions"],
  (context, { name, query }) =>
    listCompletions(context, name("session"), query.after, query.waitSeconds, completionBytes),
  ({ completions, unreadable, completedThrough }) => ({
    completions: completions.map(completionResponse),
    ...listEnd(unreadable),
    completedThrough: String(completedThrough),
  }),
);
