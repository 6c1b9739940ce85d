import { deliveryRoutes } from "../../shared/api/routes/deliveries.ts";
import { submitSettle } from "../../shared/broker/async/requests.ts";
import { submitRoute } from "../../shared/route.ts";

export const handler = submitRoute(deliveryRoutes["deliveries/reject"], (context, call) =>
  submitSettle(context, "reject", call),
);
