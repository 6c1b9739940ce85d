import type { StoreStatus } from "../../client/src/api.ts";
import type { Api } from "./pages.ts";

/** Whether the store waits for `cairn reconcile`. A caller who may not read the status still gets the rest of a report. */
export const findHold = (service: Api): Promise<boolean> =>
  service.call<StoreStatus>("GET", "/store/status").then(
    ({ isHeld }) => isHeld === true,
    (error: { readonly status?: number }) => (error.status === 403 ? false : Promise.reject(error)),
  );
