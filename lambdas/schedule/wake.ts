import { notifyAllWorkers } from "../../shared/broker/core/notify-worker.ts";
import { scheduled } from "../../shared/edge/triggers.ts";
import { openCall } from "../../shared/runtime/invocation.ts";

/** Notifies the workers of all pending commands, in case a notification was lost. */
export const handler = scheduled(openCall, notifyAllWorkers);
