import { healthRoutes } from "../shared/api/routes/status.ts";
import { route } from "../shared/route.ts";
import { version } from "../shared/version.ts";

export const handler = route(healthRoutes.health, async () => ({ status: "ok", version }));
