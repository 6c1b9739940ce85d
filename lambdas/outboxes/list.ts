import { outboxRoutes } from "../../shared/api/routes/outboxes.ts";
import { listOutboxes } from "../../shared/broker/sessions/outboxes.ts";
import { listEnd } from "../../shared/edge/http/responses/fields.ts";
import { outboxResponse } from "../../shared/edge/http/responses/sessions.ts";
import { route } from "../../shared/route.ts";

export const handler = route(outboxRoutes["outboxes/list"], async (context, { query }) => {
  const { outboxes, unreadable, next } = await listOutboxes(context, query.limit, query.cursor);
  const beside = query.cursor === undefined ? await context.readOutboxes?.() : undefined;
  const end = listEnd([...unreadable, ...(beside?.unreadable ?? [])], next);
  return { outboxes: outboxes.map(outboxResponse), waitingRows: beside?.waitingRows, ...end };
});
