/**
 * An exchange chooses the queues of a message, and a queue drops a duplicate. A replay must repeat those decisions, so a prepare tells
 * them to a client that keeps the redo log: for each queue, the indexes of the messages that it takes.
 */
import type { Routing } from "../../../domain/enqueue.ts";
import { addsOf } from "../../../domain/operation.ts";
import type { Xid } from "../../../domain/xid.ts";
import type { Context } from "../../base/context.ts";
import { loadMessages } from "../../messages/batches/payloads.ts";
import { loadOperations, readStoredBranch } from "../stored.ts";
import type { Listed } from "./enqueue.ts";

type Routes = { queue: string; messages: number[] }[];

export const routesOf = ({ messages }: Routing, listed: readonly Listed[]): Routes => {
  const indexes = new Map(messages.map((message, index) => [message, index]));
  return listed.map(({ queue, wanted }) => ({
    queue: queue.name,
    messages: wanted.flatMap((one) => indexes.get(one) ?? []),
  }));
};

/** For a repeated prepare, whose first answer was lost. Each mark ends with the index of its message. */
export const loadRoutes = async (context: Context, xid: Xid): Promise<Routes | undefined> => {
  const branch = await readStoredBranch(context, xid);
  if (branch === undefined) return undefined;
  const byQueue = new Map<string, number[]>();
  for (const { queue, payload, sizes } of addsOf(await loadOperations(context, branch))) {
    for (const { properties } of (await loadMessages(context, payload, [...sizes.keys()])).values()) {
      byQueue.getOrInsert(queue, []).push(Number(properties.mark?.split("-").at(-1)));
    }
  }
  return [...byQueue].map(([queue, messages]) => ({ queue, messages: messages.toSorted((a, b) => a - b) }));
};
