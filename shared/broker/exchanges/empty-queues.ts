/**
 * Empties all queues, for tests. All that a queue holds belongs to its generation, so each queue gets a new one, and the old one is
 * deleted in the same commit. So a consumer never finds its queue missing. Bindings name a generation, and are made again.
 */
import { randomBytes } from "node:crypto";
import { settingsKey } from "../../records/keys.ts";
import { readQueue, replaceQueue, versionOf } from "../../records/queue.ts";
import { retryOnConflict } from "../../store/port.ts";
import type { Context } from "../base/context.ts";
import { bindingsTo, findExchange } from "../messages/bindings.ts";
import { sweepDeleted } from "../messages/sweep.ts";
import { queueNames } from "../queues/inspect/list.ts";
import { bind } from "./exchanges.ts";

export const emptyQueues = async (context: Context): Promise<void> => {
  for (const name of await queueNames(context, { prefix: "", limit: Number.POSITIVE_INFINITY }))
    await retryOnConflict(context, () => emptyQueue(context, name));
};

const emptyQueue = async (context: Context, name: string): Promise<"conflict" | undefined> => {
  const { store } = context;
  const item = await store.read(settingsKey(name));
  if (item === undefined) return undefined;
  const queue = readQueue(name, item);
  const bindings = await Array.fromAsync(bindingsTo(store, queue));
  const old = { ...queue, settings: { ...queue.settings, deadLetterQueue: null }, deletedAtMs: context.now() };
  const next = { ...queue, generation: randomBytes(6).toString("base64url") };
  if (!(await store.commit(replaceQueue(old, versionOf(item), next, old.deletedAtMs))).done) return "conflict";
  context.queues.forget(name);
  context.wakeUps?.wake(name, "settings");
  for (const { exchange, generation, key, arguments: given } of bindings) {
    if ((await findExchange(store, exchange))?.generation === generation)
      await bind(context, { exchange, queue: name, key }, given);
  }
  await sweepDeleted(context, old);
  return undefined;
};
