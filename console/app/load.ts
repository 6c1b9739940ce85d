import { createContext } from "preact";
import { useContext, useEffect, useState } from "preact/hooks";
import type { Api } from "../../shared/diagnosis/pages.ts";
import { apiUntil, NotFound } from "./api.ts";

/** Goes up after an action, and when the operator asks for it. Everything on the page is then read again. */
export const Revision = createContext(0);

export interface Loaded<T> {
  readonly data?: T;
  readonly error?: Error;
  readonly isLoading: boolean;
}

/** `show` displays a part of the result early. */
type Read<T> = (api: Api, show: (part: T) => void) => Promise<T>;

/** Reads now, when `key` changes, and after `everyMs` while the tab is visible. After an error, the last data stay. */
export function useLoad<T>(read: Read<T>, key: unknown = "", everyMs?: number): Loaded<T> & { stop(): void } {
  const [state, setState] = useState<Loaded<T> & { ending?: AbortController }>({ isLoading: true });
  useEffect(() => {
    const ending = new AbortController();
    const { signal } = ending;
    const update = (more: Loaded<T>): void => {
      if (!signal.aborted) setState(({ error: _, ...last }) => ({ ...last, ...more, ending }));
    };
    const run = async (): Promise<void> => {
      const startedAtMs = performance.now();
      try {
        update({ data: await read(apiUntil(signal), (data) => update({ data, isLoading: true })), isLoading: false });
      } catch (error) {
        update({ error: error as Error, isLoading: false });
      }
      if (everyMs) setTimeout(runIfVisible, Math.max(everyMs, pauseAfter(performance.now() - startedAtMs)));
    };
    const runIfVisible = (): void => {
      if (document.hidden) document.addEventListener("visibilitychange", runIfVisible, { once: true, signal });
      else if (!signal.aborted) void run();
    };
    update({ isLoading: true });
    void run();
    return () => ending.abort();
  }, [key, everyMs, useContext(Revision)]);
  return {
    ...state,
    stop() {
      state.ending?.abort();
      setState((last) => ({ ...last, isLoading: false }));
    },
  };
}

const LIVE_MS = 3_000;

/** A search reads the queue's records, so it is repeated only in a queue of up to 500 messages. */
export const liveMsOf = ({ depth }: { readonly depth: string }): number | undefined =>
  Number(depth) <= 500 ? LIVE_MS : undefined;

/** Also reads every few seconds while the tab is visible. Only for calls whose cost does not grow with a queue's depth. */
export const useLive = <T>(read: Read<T>, key?: unknown): Loaded<T> => useLoad(read, key, LIVE_MS);

/** A long list, or a busy service, is read less often. */
const pauseAfter = (tookMs: number): number => Math.min(30_000, 10 * tookMs);

/** Runs and charts take a call for each queue. A view reads them for at most so many. */
export const MOST_QUEUES = 50;

/** Leaves two of a browser's six connections for other calls. */
const AT_ONCE = 4;

/** Reads a few queues at a time, and skips those that were deleted since they were listed. */
export async function forEachQueue<T>(queues: readonly T[], read: (queue: T) => Promise<void>): Promise<void> {
  const left = queues.values();
  const work = async (): Promise<void> => {
    for (const queue of left) {
      await read(queue).catch((error) => {
        if (!(error instanceof NotFound)) throw error;
      });
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, work));
}
