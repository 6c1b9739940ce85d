/**
 * A search may have to read a long backlog, and with an embedded Cairn it does so on the application's event loop. So the searches
 * of a service take turns: each turn of the loop handles one large page, however many queues have a backlog.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { Context } from "./context.ts";

/** Smaller pages are those of ordinary searches, which should not wait for the long ones. */
export const LARGE_PAGE = 64;

/** By the cache of queues, because each service has one. */
const lastTurns = new WeakMap<Context["queues"], Promise<void>>();

/** Call before the work on a page with so many records. */
export const awaitTurn = async ({ queues }: Context, records: number): Promise<void> => {
  if (records < LARGE_PAGE) return;
  const turn = (lastTurns.get(queues) ?? Promise.resolve()).then(() => nextTurn<void>());
  lastTurns.set(queues, turn);
  await turn;
};
