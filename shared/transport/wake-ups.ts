/**
 * With polling alone, an idle consumer would get a message most of a second late. So the broker reports each write that
 * may have made a message available, and that wakes one waiting acquire. If that one fills its response, or has lost
 * its caller, it wakes the next. Acquires still poll, for leases that end and for the writes of other processes. In
 * AWS, nothing wakes a function, so an acquire watches a busy group instead (`polling.ts`), for about 10 RRU.
 *
 * If all acquires woke, all but one would lose the race. The store can't report the writes, because it can't tell a
 * lease from a release. Nor can an acquire watch the counters, because a send raises them before it stores its batch.
 */

import type { Idle, Waiter, WakeCause, WakeUps } from "./port.ts";

interface Waiting {
  /** Ends its pause. Undefined while it searches. */
  resume: (() => void) | undefined;
  isBehindGroup: boolean;
  /** Only during a pause. */
  idle?: Idle | undefined;
  isWokenForOne?: boolean;
  /** What has happened since its last search began. */
  cause: WakeCause | undefined;
}

/** For a service whose calls all run in one process. */
export class ProcessWakeUps implements WakeUps {
  /** By queue, the oldest call first. */
  readonly #waiting = new Map<string, Set<Waiting>>();
  onSettings?: (queue: string) => void;

  wake(queue: string, cause: WakeCause): void {
    this.wakeHere(queue, cause);
  }

  protected *waiting(): Generator<Readonly<Waiting>> {
    for (const all of this.#waiting.values()) yield* all;
  }

  /** True if it has woken an idle acquire that can take any message. */
  protected wakeHere(queue: string, given: WakeCause, messages?: number): boolean {
    if (given === "settings") this.onSettings?.(queue);
    // A queue that was resumed may have messages.
    const cause = given === "settings" ? "message" : given;
    const all = [...(this.#waiting.get(queue) ?? [])];
    const chosen =
      all.find((one) => one.resume !== undefined && concerns(one, cause)) ??
      // A search that is in progress may have missed the write.
      all.find((one) => one.resume === undefined);
    if (chosen === undefined) return false;
    const isIdle = chosen.idle !== undefined && !chosen.isBehindGroup;
    if (cause === "message") chosen.isWokenForOne = isIdle && messages === 1;
    if (chosen.cause !== "message") chosen.cause = cause;
    chosen.resume?.();
    return isIdle;
  }

  watch(queue: string, endOfWait?: AbortSignal): Waiter {
    const own: Waiting = { resume: undefined, isBehindGroup: false, cause: undefined };
    const all = this.#waiting.getOrInsertComputed(queue, () => new Set()).add(own);
    endOfWait?.addEventListener("abort", () => own.resume?.());
    return {
      isWokenForOne: () => own.isWokenForOne === true,
      wait: async (ms, isBehindGroup, idle) => {
        own.isWokenForOne = false;
        own.isBehindGroup = isBehindGroup;
        if (!concerns(own, own.cause) && !endOfWait?.aborted) await pause(own, ms, idle);
        const isWoken = concerns(own, own.cause);
        own.cause = undefined;
        return isWoken;
      },
      close: (mayBeMore) => {
        all.delete(own);
        if (all.size === 0) this.#waiting.delete(queue);
        const cause = mayBeMore ? "message" : own.cause;
        if (cause !== undefined) this.wake(queue, cause);
      },
    };
  }
}

const concerns = ({ isBehindGroup }: Waiting, cause: WakeCause | undefined): boolean =>
  cause === "message" || (cause === "commit" && isBehindGroup);

const pause = (waiting: Waiting, ms: number, idle: Idle | undefined): Promise<void> =>
  new Promise((resolve) => {
    waiting.idle = idle;
    waiting.resume = () => {
      clearTimeout(timer);
      waiting.resume = undefined;
      waiting.idle = undefined;
      resolve();
    };
    const timer = setTimeout(waiting.resume, ms);
  });
