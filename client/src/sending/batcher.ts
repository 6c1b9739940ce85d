import { isRefusal } from "../errors.ts";
import { isInWorkers } from "../platform.ts";

/** How much an item uses of one of a call's limits. */
export type Share = readonly [used: number, limit: number];

interface Waiting<T, R> {
  readonly item: T;
  readonly resolve: (result: R) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Combines items that are added at the same time into one call. Only one call runs at a time: items keep their order, and those
 * added during a call share the next one.
 *
 * In Cloudflare Workers, that next call would belong to the first caller's request, and end with it. So there, only the items of one
 * turn of the event loop wait for each other. They all come from the same request.
 */
export class Batcher<T, R> {
  readonly #run: (items: readonly T[]) => Promise<readonly R[]>;
  readonly #sharesOf: (item: T) => readonly Share[];
  #waiting: Waiting<T, R>[] = [];
  #isRunning = false;

  constructor(run: (items: readonly T[]) => Promise<readonly R[]>, sharesOf: (item: T) => readonly Share[]) {
    this.#run = run;
    this.#sharesOf = sharesOf;
  }

  add(item: T): Promise<R> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ item, resolve, reject });
      if (!this.#isRunning) void this.#runAll();
    });
  }

  async #runAll(): Promise<void> {
    this.#isRunning = true;
    // Also takes the items that are added in the same turn of the event loop.
    await undefined;
    const isOfOneTurn = isInWorkers();
    const waiting = isOfOneTurn ? this.#waiting.splice(0) : this.#waiting;
    if (isOfOneTurn) this.#isRunning = false;
    while (waiting.length > 0) await this.#settle(this.#takeBatch(waiting));
    if (!isOfOneTurn) this.#isRunning = false;
  }

  #takeBatch(waiting: Waiting<T, R>[]): readonly Waiting<T, R>[] {
    let sums: readonly Share[] = [];
    const end = waiting.findIndex(({ item }, index) => {
      sums = this.#sharesOf(item).map(([used, limit], i) => [used + (sums[i]?.[0] ?? 0), limit]);
      return index > 0 && sums.some(([used, limit]) => used > limit);
    });
    return waiting.splice(0, end === -1 ? waiting.length : end);
  }

  async #settle(batch: readonly Waiting<T, R>[]): Promise<void> {
    try {
      const results = await this.#run(batch.map(({ item }) => item));
      for (const [i, { resolve }] of batch.entries()) resolve(results[i] as R);
    } catch (error) {
      // Because of one bad item, the service has refused the whole call and done nothing: send each item alone.
      // A gateway doesn't know whether an earlier attempt has succeeded.
      const isRefused = isRefusal(error) && !(error.isFromGateway && error.wasRepeated) && batch.length > 1;
      if (isRefused) for (const one of batch) await this.#settle([one]);
      else for (const { reject } of batch) reject(error);
    }
  }
}
