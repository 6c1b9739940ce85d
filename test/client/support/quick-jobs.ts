/** For tests in which a consumer must form rounds, however slow the machine is. */
import { syncBuiltinESMExports } from "node:module";
import timers from "node:timers";
import { ROUND_MS } from "../../../client/src/consuming/round.ts";

const SLOWER = 50;

/**
 * Slows down the clock by which a consumer measures its jobs, and the timer that ends a round. The global timers, which repeat calls and
 * renew leases, keep their speed. A busy outbox then needs a flush. Returns the function that undoes this.
 */
export function makeJobsQuick(): () => void {
  const { now } = performance;
  const { setTimeout } = timers;
  const startMs = performance.now();
  performance.now = () => startMs + (now.call(performance) - startMs) / SLOWER;
  // Shorter timers only gather calls.
  replaceTimer((fire, ms, ...given) => setTimeout(fire, ms < ROUND_MS ? ms : ms * SLOWER, ...given));
  return () => {
    performance.now = now;
    replaceTimer(setTimeout);
  };
}

function replaceTimer(setTimeout: (fire: (...given: unknown[]) => void, ms: number, ...given: unknown[]) => unknown) {
  Object.assign(timers, { setTimeout });
  syncBuiltinESMExports();
}

/** If this call is the prepare of a round, returns the ids of its deliveries, in their order. */
export function roundIn(path: string, body: string): readonly string[] | undefined {
  const { early, accept } = path.endsWith("/prepare") ? JSON.parse(body || "{}") : { early: undefined, accept: [] };
  return early === undefined ? undefined : accept;
}
