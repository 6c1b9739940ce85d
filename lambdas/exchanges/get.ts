import { exchangeRoutes } from "../../shared/api/routes/exchanges.ts";
import { getExchange } from "../../shared/broker/exchanges/exchanges.ts";
import { route } from "../../shared/route.ts";

export const handler = route(
  exchangeRoutes["exchanges/get"],
  (context, call) => getExchange(context, call.name("exchange")),
  ({ exchange, unroutable }) => {
    const { name, type, alternateExchange } = exchange;
    return { exchange: name, type, alternateExchange, stats: { unroutable: String(unroutable) } };
  },
);
