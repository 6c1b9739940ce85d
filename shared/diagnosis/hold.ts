import type { StoreStatus } from "../../client/src/api.ts";
import type { HoldReason } from "../domain/restore.ts";
import type { Api } from "./pages.ts";

/** Why the store is held, if it is. A caller who may not read the status still gets the rest of a report. */
export const findHold = (service: Api): Promise<HoldReason | undefined> =>
  service.call<StoreStatus>("GET", "/store/status").then(
    ({ holdReason }) => holdReason,
    (error: { readonly status?: number }) => (error.status === 403 ? undefined : Promise.reject(error)),
  );
