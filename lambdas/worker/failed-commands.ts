import { consumeFailed } from "../../shared/broker/async/worker.ts";
import { queued } from "../../shared/edge/triggers.ts";
import { openCall } from "../../shared/runtime/invocation.ts";

export const handler = queued(openCall, consumeFailed);
