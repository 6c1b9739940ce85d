import type { QueueSettings } from "../../domain/queue.ts";
import { isRefusal, type Refusal } from "../../domain/refusal.ts";
import type { Context } from "../core/context.ts";
import { changeQueue, declareQueue } from "./queues.ts";

/** Declares the queue, or gives an existing one these settings. It keeps its subscription, and partitions that it has gained. */
export const ensureQueue = async (
  context: Context,
  name: string,
  settings: QueueSettings,
): Promise<Refusal | undefined> => {
  const found = await context.queues.findCurrent(context, name);
  const partitions = Math.max(settings.partitions, found?.settings.partitions ?? 1);
  const result = await (found ? changeQueue : declareQueue)(context, name, { ...settings, partitions });
  return isRefusal(result) ? result : undefined;
};
