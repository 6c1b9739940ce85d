import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";
import { setMaxListeners } from "node:events";
// Not the global ones: work that was planned under the fake timers of a test would never run.
import { clearTimeout, setTimeout } from "node:timers";
import { inspect } from "node:util";
import { unawaited } from "../callbacks.ts";
import { messageOf } from "../errors.ts";
import type { Message } from "../message.ts";
import { outsideTransaction } from "../open-transaction.ts";
import type { Passed } from "../passed.ts";
import { isInFunction, markRequest, unref } from "../platform.ts";
import { printError } from "../print-error.ts";
import { endsWithin, LONGEST_TIMER_MS } from "../waiting.ts";
import { FreezeGuard } from "./freeze-guard.ts";

/** The options for the work that continues after a transaction. All databases have them. */
export interface BackgroundOptions {
  /**
   * Whether this process is a function, which its platform may freeze as soon as it has answered. The client then starts no timers,
   * and does its background work during your calls. Default: true in Lambda, on Vercel, in Cloud Run functions and in Cloudflare
   * Workers, and if you give `waitUntil`.
   */
  readonly serverless?: boolean;
  /**
   * The platform's function that keeps a request alive until a promise settles. A transaction then returns without waiting for the
   * outbox's hand-over or for a recovery. It is called during each request that leaves such work, so it must not be bound to one
   * request unless `db` is. Default: none.
   *
   * Import it from `@vercel/functions` or from `cloudflare:workers`.
   */
  readonly waitUntil?: (work: Promise<unknown>) => void;
  /** Called with errors of the background work and of `handler`. Default: `console.error`. */
  readonly onError?: (error: unknown) => void;
}

/** Inside background work: all that the promise waits for which `waitUntil` has got for that work. */
const keptAlive = new AsyncLocalStorage<Set<Promise<void>>>();

/** Inside `failIfReported`. Other requests may report errors of their own at the same time. */
const watched = new AsyncLocalStorage<{ hasReported: boolean }>();

/** The work of a coordinator that no caller waits for. */
export class Background {
  /** The process is a function, which is frozen after its response. No timer is started, and work needs a caller or `waitUntil`. */
  readonly freezes: boolean;
  readonly guard: FreezeGuard;
  #waitUntil: BackgroundOptions["waitUntil"];
  readonly #onError: BackgroundOptions["onError"];
  readonly #running = new Set<Promise<void>>();
  /** A framework may keep a request's transaction in the asynchronous context. This work must not join it. */
  readonly #scope = new AsyncResource("cairn-client");
  readonly #mayEnterScope = markRequest();
  readonly #timers = new Set<NodeJS.Timeout>();
  readonly #deadline = new AbortController();
  #isStopped = false;

  constructor({ serverless, waitUntil, onError }: Passed<BackgroundOptions> = {}) {
    if (serverless !== undefined && typeof serverless !== "boolean") {
      throw new TypeError(`serverless must be true or false, not ${inspect(serverless)}`);
    }
    if (waitUntil !== undefined && typeof waitUntil !== "function") {
      throw new TypeError(`waitUntil must be the platform's function of that name, not ${inspect(waitUntil)}`);
    }
    this.freezes = serverless ?? (waitUntil !== undefined || isInFunction());
    this.#waitUntil = this.freezes ? waitUntil : undefined;
    this.#onError = onError;
    this.guard = new FreezeGuard(this.freezes);
    setMaxListeners(0, this.signal);
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** In a function: the platform finishes all work that `run` has begun, so a caller need not wait for it. */
  get outlivesResponse(): boolean {
    return this.#waitUntil !== undefined;
  }

  /** Aborts at the deadline of `stop`. */
  get signal(): AbortSignal {
    return this.#deadline.signal;
  }

  /** Reports an error instead of rejecting. */
  run(work: () => Promise<unknown>): Promise<void> {
    if (this.#waitUntil === undefined) return this.#begin(work);
    // Work that begins inside other work has no request in its context, so it joins the promise of that work.
    const outer = keptAlive.getStore();
    const kept = outer?.size ? outer : this.#keepAlive();
    return track(
      kept,
      this.#begin(() => keptAlive.run(kept, work)),
    );
  }

  #begin(work: () => Promise<unknown>): Promise<void> {
    const working = this.#mayEnterScope() ? this.#scope.runInAsyncScope(work) : work();
    return track(
      this.#running,
      working.catch((error) => this.report(error)),
    );
  }

  /** Returns a set that keeps the caller's request alive until it is empty. Add to it at once. */
  #keepAlive(): Set<Promise<void>> {
    const [kept, waitUntil] = [new Set<Promise<void>>(), this.#waitUntil];
    void track(kept, Promise.resolve());
    const fail = (cause: unknown): void => {
      this.#waitUntil = undefined;
      this.report(
        new Error(`waitUntil has failed, so each call now waits for its work: ${messageOf(cause)}`, { cause }),
      );
    };
    try {
      unawaited(waitUntil?.(this.guard.call(() => idle(kept))), fail);
    } catch (cause) {
      fail(cause);
    }
    return kept;
  }

  /** Doesn't keep the process alive. Returns a function that cancels the work. */
  runLater(ms: number, work: () => Promise<unknown>): () => void {
    if (this.#isStopped || this.freezes) return () => {};
    const cancel = (): void => {
      clearTimeout(timer);
      this.#timers.delete(timer);
    };
    const timer = unref(
      setTimeout(
        () => {
          cancel();
          void this.run(work);
        },
        Math.min(ms, LONGEST_TIMER_MS),
      ),
    );
    this.#timers.add(timer);
    return cancel;
  }

  /** For a scheduled function, whose failures an alarm counts. */
  async failIfReported<R>(work: () => Promise<R>): Promise<R> {
    const watch = { hasReported: false };
    const result = await watched.run(watch, work);
    if (watch.hasReported) throw new Error("recovery has left work unfinished: see the errors that it has reported");
    return result;
  }

  report(error: unknown, message?: Message): void {
    const watch = watched.getStore();
    if (watch !== undefined) watch.hasReported = true;
    try {
      if (this.#onError === undefined) printError(error, message);
      else unawaited(outsideTransaction(() => this.#onError?.(error)));
    } catch (failure) {
      printError(failure);
    }
  }

  async stop(withinMs: number): Promise<void> {
    this.#isStopped = true;
    for (const timer of this.#timers) clearTimeout(timer);
    if (await endsWithin(withinMs, idle(this.#running))) return;
    this.#deadline.abort(new Error("stop() has reached its deadline: the next recovery finishes what is left"));
  }
}

/** Keeps the work in the set until it has ended. */
const track = (all: Set<Promise<void>>, work: Promise<unknown>): Promise<void> => {
  const running: Promise<void> = work.then(() => void all.delete(running));
  all.add(running);
  return running;
};

const idle = async (all: ReadonlySet<Promise<void>>): Promise<void> => {
  while (all.size > 0) await Promise.all(all);
};
