/**
 * In each turn of its event loop, Node accepts one connection, but reads the requests of all that are open. Under load, a turn takes
 * long, so a burst of new connections would wait for many seconds, while the older ones are served again and again. Each waiting call
 * needs a connection, so such bursts are common.
 *
 * So while connections keep arriving, requests wait before their handlers begin. That makes the turns short until all are accepted.
 */
import type { EventEmitter } from "node:events";
import { setImmediate as endOfTurn } from "node:timers/promises";

/** Then the waiting requests begin, even if connections are still arriving. */
const LONGEST_HOLD_MS = 500;

/** Returns a function that says what a request must wait for, if anything. */
export function acceptFirst(server: EventEmitter): () => Promise<void> | undefined {
  let hasAccepted = false;
  let holding: Promise<void> | undefined;
  const hold = async (): Promise<void> => {
    const untilMs = performance.now() + LONGEST_HOLD_MS;
    await endOfTurn();
    while (hasAccepted && performance.now() < untilMs) {
      hasAccepted = false;
      await endOfTurn();
    }
    holding = undefined;
  };
  server.on("connection", () => {
    hasAccepted = true;
    holding ??= hold();
  });
  return () => holding;
}
