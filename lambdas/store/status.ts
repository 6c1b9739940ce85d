import { storeRoutes } from "../../shared/api/routes/status.ts";
import { storeStatus } from "../../shared/broker/cluster/status.ts";
import { statusDocument } from "../../shared/domain/store-status.ts";
import { route } from "../../shared/route.ts";

export const handler = route(storeRoutes["store/status"], async (context) => {
  const status = await storeStatus(context);
  return { ...statusDocument(status), storeId: status.storeId };
});
