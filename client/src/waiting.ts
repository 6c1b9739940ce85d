import { setImmediate, setTimeout as sleep } from "node:timers/promises";

/** Node runs a timer with a longer delay at once. */
export const LONGEST_TIMER_MS = 2 ** 31 - 1;

/** Waits for the work, but no longer than `ms`. Returns whether it has ended. The work continues in either case. */
export const endsWithin = async (ms: number, work: Promise<unknown>): Promise<boolean> => {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<boolean>((resolve) => {
    timer = setTimeout(resolve, Math.max(0, Math.min(ms, LONGEST_TIMER_MS)), false);
  });
  try {
    return await Promise.race([work.then(() => true), late]);
  } finally {
    clearTimeout(timer);
  }
};

/** Rejects with the signal's reason as soon as it aborts. The work continues. */
export const unlessAborted = <T>(signal: AbortSignal | undefined, work: Promise<T>): Promise<T> => {
  if (signal === undefined) return work;
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason);
    if (signal.aborted) abort();
    signal.addEventListener("abort", abort, { once: true });
    work.then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  });
};

/** Ends early, without an error, when the signal aborts. */
export const pause = (ms: number, signal: AbortSignal | undefined): Promise<void> =>
  sleep(ms, undefined, { signal }).catch(() => {});

/** Lets the event loop run timers and I/O. All that a caller does without them is done before the next caller continues. */
export const nextTurn = (): Promise<void> => setImmediate();

/** Continues in the same turn of the event loop if the value is not a promise. */
export const whenReady = <T, R>(value: T | Promise<T>, next: (value: T) => R | Promise<R>): R | Promise<R> =>
  typeof (value as Partial<Promise<T>> | undefined)?.then === "function"
    ? (value as Promise<T>).then(next)
    : next(value as T);
