import type { DeliveriesOptions } from "./deliveries.ts";
import { CairnError } from "./errors.ts";
import { type BatchHandler, Handling } from "./handling.ts";
import type { Leased, Leases } from "./leases.ts";
import type { Message } from "./message.ts";
import { endsWithin, pause } from "./waiting.ts";

/** Does the work for one message. */
export type Handler<T> = (message: Message<T>) => Promise<void> | void;

export interface ConsumeOptions extends DeliveriesOptions {
  /** How many messages are handled at the same time. The consumer never leases more. Default: 1. */
  readonly concurrency?: number;
  /** Called with errors of handlers and of the service. Default: `console.error`. */
  readonly onError?: (error: unknown, message?: Message) => void;
}

export interface BatchOptions extends ConsumeOptions {
  /** The most messages that the handler gets at a time; more than 500 count as 500. Default: 100. */
  readonly batchSize?: number;
  /** How many batches are handled at the same time. Default: 1. */
  readonly concurrency?: number;
}

/** Otherwise each message would fail, and use up its deliveries. */
export const checkHandler = (handler: unknown): void => {
  if (typeof handler !== "function")
    throw new TypeError("a consumer needs its handler, a function, before its options");
};

const OUTAGE_PAUSE_MS = 1_000;
/** How long a consumer tries to release its messages after the deadline of `stop`. Otherwise their leases end on their own. */
const RELEASE_MS = 500;

/**
 * Handles the messages of one queue until it is stopped.
 *
 * @example
 * import { Cairn } from "cairn-client";
 *
 * const consumer = new Cairn().queue("orders").consume(({ body }) => console.log(body));
 * process.once("SIGTERM", () => consumer.stop({ withinMs: 10_000 }));
 * await consumer.done;
 */
export class Consumer implements AsyncDisposable {
  readonly #leases: Leases;
  readonly #handling: Handling;
  readonly #options: BatchOptions;
  readonly #working = new Set<Promise<void>>();
  readonly #stopping = new AbortController();
  #abandoning: Promise<unknown> | undefined;
  #onIdleSlot = (): void => {};
  #end = (): void => {};
  /** Resolves when the consumer has stopped. Rejects if it can't continue: the queue does not exist, or access was refused. */
  readonly done: Promise<void>;

  constructor(leases: Leases, handler: BatchHandler, options: BatchOptions) {
    const { concurrency = 1, batchSize = 100, signal } = options;
    for (const [name, value] of Object.entries({ concurrency, batchSize })) {
      if (!Number.isInteger(Number(value)) || value < 1)
        throw new TypeError(`${name} must be an integer from 1, not ${value}`);
    }
    this.#leases = leases;
    this.#handling = new Handling(leases, handler, Number(batchSize), (error, message) => this.#report(error, message));
    this.#options = options;
    // The caller gets the error from `done`.
    const stop = (): void => void this.stop().catch(() => {});
    signal?.addEventListener("abort", stop);
    if (signal?.aborted === true) this.#stopping.abort();
    this.done = new Promise<void>((resolve, reject) => {
      this.#end = resolve;
      this.#run().then(resolve, reject);
    }).finally(() => {
      signal?.removeEventListener("abort", stop);
      leases.close();
    });
  }

  /**
   * Takes no more messages, and waits for the handlers. After `withinMs` (default: 30,000), aborts the signals of those that
   * still run, rolls their transactions back, and releases their messages. That takes at most half a second more.
   */
  async stop({ withinMs = 30_000 }: { readonly withinMs?: number } = {}): Promise<void> {
    this.#stopping.abort();
    if (await endsWithin(withinMs, this.done)) return;
    this.#abandoning ??= endsWithin(RELEASE_MS, this.#handling.abandon());
    await this.#abandoning;
    // The handlers may never return.
    this.#end();
    await this.done;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async #run(): Promise<void> {
    const { concurrency = 1 } = this.#options;
    const { signal } = this.#stopping;
    try {
      while (!signal.aborted) {
        if (this.#working.size >= concurrency) {
          await new Promise<void>((resolve) => {
            this.#onIdleSlot = resolve;
          });
        } else if (this.#handling.isPaused) {
          await pause(OUTAGE_PAUSE_MS, signal);
          if (!signal.aborted) await this.#handling.tryToResume();
        } else await this.#fill(concurrency - this.#working.size);
      }
    } finally {
      await Promise.all(this.#working);
      await this.#abandoning;
    }
  }

  async #fill(slots: number): Promise<void> {
    const { batchSize } = this.#handling;
    const leased = await this.#acquire(slots * batchSize);
    // They arrived after `stop`: another consumer can have them at once.
    if (this.#stopping.signal.aborted)
      return this.#leases.releaseUncounted(leased).catch((error) => this.#report(error));
    for (let at = 0; at < leased.length; at += batchSize) {
      const work = this.#handling.handle(leased.slice(at, at + batchSize)).finally(() => {
        this.#working.delete(work);
        this.#onIdleSlot();
      });
      this.#working.add(work);
    }
  }

  async #acquire(most: number): Promise<readonly Leased[]> {
    const { signal } = this.#stopping;
    try {
      return await this.#leases.acquire(most, this.#options.waitSeconds ?? 5, signal);
    } catch (error) {
      if (!(error instanceof CairnError) || !error.retryable) throw error;
      this.#report(error);
      await pause(OUTAGE_PAUSE_MS, signal);
      return [];
    }
  }

  #report(error: unknown, message?: Message): void {
    const { onError = (what: unknown) => console.error(what) } = this.#options;
    try {
      onError(error, message);
    } catch (failure) {
      // The message must be settled all the same.
      console.error(failure);
    }
  }
}
