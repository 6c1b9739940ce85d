/**
 * Runs work in simulated time: when everything waits, the clock jumps to the next timer. So the CPU time of this process does not
 * count, and the rates are those that the table's latencies and limits allow, on any machine.
 */
import { syncBuiltinESMExports } from "node:module";
import timers from "node:timers";
import timersPromises from "node:timers/promises";

interface Timer {
  readonly atMs: number;
  readonly run: () => void;
  isCancelled: boolean;
}

/** Rounds of the event loop in which work that doesn't wait for a timer makes progress. */
const ROUNDS = 4;
/** Before a longer jump, a part of its time must really pass without work: a busy machine may pause all of it. */
const LONG_JUMP_MS = 300;
const PART = 1 / 20;
const REST_MS = 50;
const LONGEST_REST_MS = 1_000;
const BUSY = 0.1;

export const inSimulatedTime = async <T>(work: () => Promise<T>): Promise<T> => {
  const real = { setTimeout: timers.setTimeout, clearTimeout: timers.clearTimeout, sleep: timersPromises.setTimeout };
  const realNow = Date.now;
  const realClock = performance.now;
  const startMs = realNow();
  let nowMs = 0;
  let pending: Timer[] = [];
  let isOver = false;

  const add = (run: () => void, ms = 1): Timer => {
    const timer = { atMs: nowMs + Math.max(0, ms), run, isCancelled: false };
    const later = pending.findLastIndex(({ atMs }) => atMs <= timer.atMs);
    pending.splice(later + 1, 0, timer);
    return timer;
  };
  const sleep = <V>(ms?: number, value?: V, { signal }: { readonly signal?: AbortSignal } = {}): Promise<V> =>
    new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const timer = add(() => resolve(value as V), ms);
      signal?.addEventListener("abort", () => {
        timer.isCancelled = true;
        reject(signal.reason);
      });
    });
  const advance = async (): Promise<void> => {
    while (!isOver) {
      for (let round = 0; round < ROUNDS; round++) await new Promise((resolve) => setImmediate(resolve));
      pending = pending.filter(({ isCancelled }) => !isCancelled);
      const [next] = pending;
      if (next === undefined || next.atMs > nowMs + LONG_JUMP_MS) {
        const before = performance.eventLoopUtilization();
        await real.sleep(next === undefined ? REST_MS : Math.min((next.atMs - nowMs) * PART, LONGEST_REST_MS));
        const isBusy = performance.eventLoopUtilization(before).utilization > BUSY;
        // Work that has ended during the rest may have set an earlier timer, or cancelled this one.
        if (next === undefined || isBusy || pending[0] !== next || next.isCancelled) continue;
      }
      nowMs = Math.max(nowMs, next.atMs);
      for (const timer of pending.splice(0, pending.filter(({ atMs }) => atMs <= nowMs).length)) {
        if (!timer.isCancelled) timer.run();
      }
    }
  };

  const fakes = {
    setTimeout: (run: () => void, ms?: number) => Object.assign(add(run, ms), { unref: () => {} }),
    clearTimeout: (timer: Timer | undefined) => {
      if (timer !== undefined) timer.isCancelled = true;
    },
  };
  Object.assign(timers, fakes);
  Object.assign(globalThis, fakes);
  Object.assign(timersPromises, { setTimeout: sleep });
  syncBuiltinESMExports();
  Date.now = () => startMs + Math.floor(nowMs);
  performance.now = () => nowMs;
  const advancing = advance();
  try {
    return await work();
  } finally {
    isOver = true;
    await advancing;
    const { setTimeout, clearTimeout } = real;
    Object.assign(timers, { setTimeout, clearTimeout });
    Object.assign(globalThis, { setTimeout, clearTimeout });
    Object.assign(timersPromises, { setTimeout: real.sleep });
    syncBuiltinESMExports();
    Date.now = realNow;
    performance.now = realClock;
  }
};
