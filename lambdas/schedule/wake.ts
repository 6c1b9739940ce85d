import { notifyAllWorkers } from "../../shared/broker/core/notify-worker.ts";
import { tick } from "../../shared/broker/push/tick.ts";
import { scheduled } from "../../shared/edge/triggers.ts";
import { openCall } from "../../shared/runtime/invocation.ts";

/** Wakes the workers of pending commands and the dispatchers of due messages, in case a notification was lost. */
export const handler = scheduled(openCall, async (context) => {
  const jobs = [notifyAllWorkers(context), tick(context)];
  // A failure of one must not interrupt the other.
  await Promise.allSettled(jobs);
  await Promise.all(jobs);
});
