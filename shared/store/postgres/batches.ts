// Not the global one, which the tests of an application may have stopped.
import { setImmediate } from "node:timers";

export interface BatchRules<Request, Answer> {
  /** Returns the result of each request. If it throws, all fail. */
  readonly run: (requests: readonly Request[]) => Promise<readonly PromiseSettledResult<Answer>[]>;
  /** How many batches may run at once. */
  readonly concurrency: number;
  /** Of a batch with several requests. */
  readonly maxWeight: number;
}

interface Waiting<Request, Answer> extends PromiseWithResolvers<Answer> {
  readonly request: Request;
  readonly weight: number;
}

/** Requests wait for the end of this turn of the event loop, or until another batch may run, and then run together. */
export class Batches<Request, Answer> {
  readonly #rules: BatchRules<Request, Answer>;
  readonly #waiting: Waiting<Request, Answer>[] = [];
  #running = 0;
  #isScheduled = false;

  constructor(rules: BatchRules<Request, Answer>) {
    this.#rules = rules;
  }

  add(request: Request, weight: number): Promise<Answer> {
    const waiting = { request, weight, ...Promise.withResolvers<Answer>() };
    this.#waiting.push(waiting);
    this.#schedule();
    return waiting.promise;
  }

  #schedule(): void {
    if (this.#isScheduled || this.#running === this.#rules.concurrency || this.#waiting.length === 0) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      if (this.#waiting.length > 0) void this.#run(this.#take());
    });
  }

  #take(): readonly Waiting<Request, Answer>[] {
    let sum = 0;
    const over = this.#waiting.findIndex(({ weight }) => {
      sum += weight;
      return sum > this.#rules.maxWeight;
    });
    return this.#waiting.splice(0, over < 0 ? this.#waiting.length : Math.max(1, over));
  }

  async #run(batch: readonly Waiting<Request, Answer>[]): Promise<void> {
    this.#running++;
    this.#schedule();
    try {
      const results = await this.#rules.run(batch.map(({ request }) => request));
      for (const [i, result] of results.entries()) {
        if (result.status === "fulfilled") batch[i]?.resolve(result.value);
        else batch[i]?.reject(result.reason);
      }
    } catch (error) {
      // Those that wait would each take as long to fail, and their number would grow without a bound.
      for (const { reject } of [...batch, ...this.#waiting.splice(0)]) reject(error);
    }
    this.#running--;
    this.#schedule();
  }
}
