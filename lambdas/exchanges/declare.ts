import { exchangeRoutes } from "../../shared/api/routes/exchanges.ts";
import { submitRequest } from "../../shared/broker/async/requests.ts";
import { submitRoute } from "../../shared/route.ts";

export const handler = submitRoute(exchangeRoutes["exchanges/declare"], (context, call) => {
  const request = { kind: "declare-exchange", exchange: call.name("exchange"), settings: call.body } as const;
  return submitRequest(context, request, call.asyncSession);
});
