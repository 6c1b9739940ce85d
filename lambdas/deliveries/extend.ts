import { deliveryRoutes } from "../../shared/api/routes/deliveries.ts";
import { settledResult } from "../../shared/broker/async/requests.ts";
import { extend } from "../../shared/broker/queues/settle/settle.ts";
import { submitRoute } from "../../shared/route.ts";

export const handler = submitRoute(deliveryRoutes["deliveries/extend"], async (context, { session, xid, body }) => {
  const { deliveryIds: deliveries, leaseSeconds } = body;
  const outcomes = await extend(context, { deliveries, session, xid }, leaseSeconds);
  return settledResult("extend", deliveries, outcomes);
});
