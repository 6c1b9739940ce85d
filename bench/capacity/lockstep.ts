import { setTimeout as sleep } from "node:timers/promises";

/** Counts the table calls that wait for each other, by sending them in steps. */
export interface Lockstep {
  /** Sends a table call in the next step; at once outside `count`. */
  pass<T>(send: () => Promise<T>): Promise<T>;
  /**
   * Returns the number of steps that the table calls of `work` take. A step sends all calls that are ready, and ends when all of
   * them have returned. So the result is the longest chain of calls that wait for each other, on any machine.
   */
  count(work: () => Promise<unknown>): Promise<number>;
}

/** A step begins when no new call has arrived for this time. */
const QUIET_MS = 40;

export const lockstep = (): Lockstep => {
  let isCounting = false;
  let open = 0;
  let lastMs = 0;
  let waiting: (() => void)[] = [];

  /** Starts steps until `isDone`; returns their number. */
  const step = async (isDone: () => boolean): Promise<number> => {
    let steps = 0;
    while (!isDone()) {
      await sleep(QUIET_MS / 4);
      if (waiting.length === 0 || open > 0 || performance.now() - lastMs < QUIET_MS) continue;
      steps += 1;
      open = waiting.length;
      for (const go of waiting.splice(0)) go();
    }
    return steps;
  };

  return {
    async pass(send) {
      if (!isCounting) return send();
      lastMs = performance.now();
      await new Promise<void>((go) => waiting.push(go));
      try {
        return await send();
      } finally {
        open -= 1;
        lastMs = performance.now();
      }
    },
    async count(work) {
      let isDone = false;
      isCounting = true;
      try {
        const working = work().finally(() => {
          isDone = true;
        });
        const [steps] = await Promise.all([step(() => isDone), working]);
        return steps;
      } finally {
        isCounting = false;
        for (const go of waiting.splice(0)) go();
        waiting = [];
      }
    },
  };
};
