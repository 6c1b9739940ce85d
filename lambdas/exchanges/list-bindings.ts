import { exchangeRoutes } from "../../shared/api/routes/exchanges.ts";
import { listBindings } from "../../shared/broker/exchanges/exchanges.ts";
import { listEnd } from "../../shared/edge/http/responses/fields.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  exchangeRoutes["exchanges/list-bindings"],
  (context, { name, query }) => listBindings(context, name("exchange"), { limit: query.limit, after: query.cursor }),
  ({ bindings, unreadable, next }) => ({
    bindings: bindings.map(({ queue, key, arguments: given }) => ({
      queue: queue.name,
      bindingKey: key,
      arguments: given,
    })),
    ...listEnd(unreadable, next),
  }),
);
