import { AsyncResource } from "node:async_hooks";
import { setMaxListeners } from "node:events";
import { endsWithin, LONGEST_TIMER_MS } from "../waiting.ts";
import { FreezeGuard } from "./freeze-guard.ts";

/** The work of a coordinator that no caller waits for. */
export class Background {
  /** Lambda freezes a process when its handler returns. There callers wait for their work, and no timer is started. */
  readonly freezes: boolean = process.env.AWS_LAMBDA_FUNCTION_NAME !== undefined;
  readonly guard: FreezeGuard;
  readonly #onError: (error: unknown) => void;
  readonly #running = new Set<Promise<void>>();
  /** A framework may keep a request's transaction in the asynchronous context. This work must not join it. */
  readonly #scope = new AsyncResource("cairn-client");
  readonly #timers = new Set<NodeJS.Timeout>();
  readonly #deadline = new AbortController();
  #isStopped = false;
  #reports = 0;

  constructor(onError = (error: unknown): void => console.error(error)) {
    this.#onError = onError;
    this.guard = new FreezeGuard(this.freezes);
    setMaxListeners(0, this.signal);
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** Aborts at the deadline of `stop`. */
  get signal(): AbortSignal {
    return this.#deadline.signal;
  }

  /** Reports an error instead of rejecting. */
  run(work: () => Promise<unknown>): Promise<void> {
    const running: Promise<void> = this.#scope
      .runInAsyncScope(work)
      .catch((error) => this.report(error))
      .then(() => void this.#running.delete(running));
    this.#running.add(running);
    return running;
  }

  /** Doesn't keep the process alive. Returns a function that cancels the work. */
  runLater(ms: number, work: () => Promise<unknown>): () => void {
    if (this.#isStopped || this.freezes) return () => {};
    const cancel = (): void => {
      clearTimeout(timer);
      this.#timers.delete(timer);
    };
    const timer = setTimeout(
      () => {
        cancel();
        void this.run(work);
      },
      Math.min(ms, LONGEST_TIMER_MS),
    ).unref();
    this.#timers.add(timer);
    return cancel;
  }

  /** For a scheduled function, whose failures an alarm counts. */
  async failIfReported<R>(work: () => Promise<R>): Promise<R> {
    const before = this.#reports;
    const result = await work();
    if (this.#reports > before)
      throw new Error("recovery has left work unfinished: see the errors that it has reported");
    return result;
  }

  report(error: unknown): void {
    this.#reports++;
    try {
      this.#onError(error);
    } catch (failure) {
      console.error(failure);
    }
  }

  async stop(withinMs: number): Promise<void> {
    this.#isStopped = true;
    for (const timer of this.#timers) clearTimeout(timer);
    if (await endsWithin(withinMs, this.#idle())) return;
    this.#deadline.abort(new Error("stop() has reached its deadline: the next recovery finishes what is left"));
  }

  async #idle(): Promise<void> {
    while (this.#running.size > 0) await Promise.all(this.#running);
  }
}
