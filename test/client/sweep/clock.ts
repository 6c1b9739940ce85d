/**
 * Keeps the application's timeouts from firing where no fault was injected. On a busy machine, a case would otherwise not get to its
 * fault, and the other callers might never commit. A timer that is due at such a time starts again.
 */
import { ADVISED, TIMEOUT_MS } from "./cases.ts";

export const clock = {
  /** Before the fault, no long timer fires. Outside the call, the application's own timeouts don't. */
  phase: "outside the call" as "outside the call" | "before the fault" | "after the fault",
  faultAtMs: 0,
};

const OWN_MS = [TIMEOUT_MS, ADVISED.query_timeout];

const isHeld = (ms: number): boolean =>
  clock.phase === "before the fault" ? ms >= TIMEOUT_MS : clock.phase === "outside the call" && OWN_MS.includes(ms);

const ordinary = globalThis.setTimeout;

const holding = (run: (...given: unknown[]) => void, ms = 0, ...given: unknown[]): NodeJS.Timeout => {
  const timer = ordinary(() => (isHeld(ms) ? timer.refresh() : run.apply(timer, given)), ms);
  return timer;
};

globalThis.setTimeout = Object.assign(holding, ordinary);
