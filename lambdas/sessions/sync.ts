import { sessionRoutes } from "../../shared/api/routes/sessions.ts";
import { sync } from "../../shared/broker/async/completions.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  sessionRoutes["sessions/sync"],
  (context, { name, epoch, body }) => sync(context, name("session"), epoch, body.waitSeconds),
  ({ through, open, hasMore }) => {
    if (open.length === 0) return { completedThrough: String(through), open: [] };
    const completedThrough = String((open[0] ?? 1) - 1);
    return { httpStatus: 202 as const, body: { completedThrough, open: open.map(String), more: hasMore } };
  },
);
