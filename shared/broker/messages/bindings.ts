import { type Exchange, standardExchange } from "../../domain/exchange.ts";
import type { QueueRef } from "../../domain/queue.ts";
import {
  deleteStaleBinding,
  readBinding,
  readExchange,
  readQueueBinding,
  type StoredBinding,
} from "../../records/exchange.ts";
import { bindingPrefix, exchangeKey, exchangePk, queueBindingsPk } from "../../records/keys.ts";
import type { Item } from "../../records/write.ts";
import type { Store } from "../../store/port.ts";
import type { Context } from "../base/context.ts";
import { forEachConcurrently } from "../base/lists.ts";
import { queryPages } from "../base/paging.ts";

/** A standard exchange exists even before it has a record. */
export const findExchange = async (store: Store, name: string): Promise<Exchange | undefined> => {
  const item = await store.read(exchangeKey(name));
  return item === undefined ? standardExchange(name) : readExchange(name, item);
};

/**
 * All bindings of an exchange, including those of earlier generations of it or of its queues. Throws if one is unreadable:
 * without it, messages would miss their queue.
 */
export const bindingsOf = (store: Store, exchange: string): Promise<readonly StoredBinding[]> =>
  Array.fromAsync(bindingItems(store, exchangePk(exchange)), (item) => readBinding(exchange, item));

/** The records of an exchange's or a queue's bindings. `after`: a sort key. */
export async function* bindingItems(store: Store, pk: string, after?: string): AsyncGenerator<Item> {
  const query = { pk, beginsWith: bindingPrefix, ...(after !== undefined && { after }) };
  for await (const items of queryPages(store, query)) yield* items;
}

/** Whether an exchange is bound to this generation of a queue. */
export const isBound = async (context: Context, queue: QueueRef): Promise<boolean> => {
  for await (const binding of bindingsTo(context.store, queue)) {
    const exchange = await findExchange(context.store, binding.exchange);
    if (exchange?.generation === binding.generation) return true;
  }
  return false;
};

/** Deletes the bindings of a deleted queue. Returns false if the call ran out of time. */
export const forgetBindingsTo = async (context: Context, queue: QueueRef): Promise<boolean> =>
  forgetBindings(context, await Array.fromAsync(bindingsTo(context.store, queue)));

export async function* bindingsTo(store: Store, { name, generation }: QueueRef): AsyncGenerator<StoredBinding> {
  for await (const item of bindingItems(store, queueBindingsPk(name))) {
    const binding = readQueueBinding(name, item);
    if (binding.queue.generation === generation) yield binding;
  }
}

/** Deletes bindings whose exchange or queue was deleted. Returns false if the call ran out of time. */
export const forgetBindings = async (context: Context, bindings: readonly StoredBinding[]): Promise<boolean> => {
  let isDone = true;
  await forEachConcurrently(bindings, async (binding) => {
    isDone &&= context.now() < context.stopAtMs;
    if (isDone) await context.store.commit(deleteStaleBinding(binding));
  });
  return isDone;
};
