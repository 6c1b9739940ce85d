import { exchangeRoutes } from "../../shared/api/routes/exchanges.ts";
import { submitRequest } from "../../shared/broker/async/requests.ts";
import { submitRoute } from "../../shared/route.ts";

export const handler = submitRoute(exchangeRoutes["exchanges/bind"], (context, call) => {
  const { queue, bindingKey: key, arguments: given } = call.body;
  const binding = { exchange: call.name("exchange"), queue, key };
  return submitRequest(context, { kind: "bind", binding, arguments: given }, call.asyncSession);
});
