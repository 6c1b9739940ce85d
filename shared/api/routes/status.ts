import type { Descriptions } from "../description.ts";

export const healthRoutes = {
  health: {
    call: "GET /health",
    scopes: "public",
    tableAccess: "none",
    summary: "Health check",
    responses: { 200: ["The service is up.", "health"] },
  },
} as const satisfies Descriptions;

export const storeRoutes = {
  "store/status": {
    call: "GET /store/status",
    scopes: ["transact", "operate"],
    reserved: "api/commit",
    summary: "Get the store's status",
    description: [
      "Fields that don't apply are null: those about a cluster if the store is in none (`role` is then `primary` and `members` is empty), and those about an orderly shutdown if there was none.",
      "`changeCounter` is an unsigned 64-bit integer that wraps to 0. It goes up by one for each message enqueued and each message dequeued; a dead letter counts as both. It never goes back, but failed attempts may also have counted.",
      "`state` is `clean` while the counter has not changed since an orderly shutdown, `empty` if no queue was ever declared and there is no cluster, otherwise `dirty`. To find the most up-to-date of several stores, run `npm run cairn -- store identify`.",
      "`format` is the number of the store's format: see `docs/operations/upgrading.md`.",
      "Only a store that was restored has `restore`. Changes after `backupAt` were lost. Unless `isExact` is true, the backup may be later. A time that is unknown is null.",
      "`isHeld` is there while a store does no work, and `holdReason` says why: after a `restore`, or as `gone-back`, it waits for `cairn reconcile`, and as a `copy`, or in the database of another `environment`, for `cairn database resume` or `cairn database adopt`. Until then, it answers only reads, declarations (also of cron timers) and the calls of sessions, and refuses all others with `unavailable`. Afterwards, `restore` has `isReconciled`: the transactions after the backup were repeated. With `hasLosses`, some could not be, and an operator has accepted that.",
    ],
    responses: { 200: ["The status.", "storeStatus"] },
  },
} as const satisfies Descriptions;
