/**
 * Knows which rows of this process have reached Cairn, and lets callers wait for them.
 *
 * A sender doesn't learn the ids of its rows. But each hand-over reports the newest id at its start, and the first id that is left in
 * each lane. Once a lane has passed the newest id of an earlier hand-over, it has delivered all that was committed before that one.
 */
import { sharedByCopies } from "../brand.ts";
import type { Background } from "../coordinator/background.ts";
import type { Progress } from "./hand-over.ts";

interface Waiter {
  readonly queue: string | undefined;
  readonly sinceMs: number;
  resolve(): void;
}

/** The clients whose transactions have committed rows that may still wait. */
const unfinished = sharedByCopies("outbox.unfinished", new Set<Background>());

/** Nothing keeps the process alive for a hand-over that fails, as it does after the end of the pool. */
const failUnfinished = sharedByCopies("outbox.failUnfinished", (): void => {
  for (const background of unfinished) {
    if (background.isStopped) continue;
    process.exitCode ||= 1;
    background.report(
      new Error(
        "this process ends while the jobs of its committed transactions wait in the outbox. They are kept, and the next process that " +
          "opens this database sends them. To send them here, call `await cairn.stop()` before you end the pool",
      ),
    );
  }
  unfinished.clear();
});

export class Arrivals {
  readonly #background: Background;
  /** The queues for which rows may still wait, with the time of the last commit. Undefined stands for all exchanges. */
  readonly #sentTo = new Map<string | undefined, number>();
  readonly #waiters = new Set<Waiter>();
  /** The hand-overs that some lane has not passed yet, the oldest first. */
  #earlier: readonly Pick<Progress, "startMs" | "newestId">[] = [];

  constructor(background: Background) {
    this.#background = background;
  }

  get isEmpty(): boolean {
    return this.#sentTo.size === 0;
  }

  noteSentTo(queues: Iterable<string | undefined>): void {
    for (const queue of queues) this.#sentTo.set(queue, performance.now());
    if (!process.listeners("beforeExit").includes(failUnfinished)) process.on("beforeExit", failUnfinished);
    unfinished.add(this.#background);
  }

  mayHaveRows(queue: string | undefined): boolean {
    return this.#sentTo.has(queue);
  }

  /** Gives `wait` a promise for the arrival of the rows that are noted for the queue now. */
  async waitFor(queue: string | undefined, wait: (arrival: Promise<void>) => Promise<unknown>): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const waiter = { queue, sinceMs: this.#sentTo.get(queue) ?? 0, resolve };
    this.#waiters.add(waiter);
    await wait(promise);
    this.#waiters.delete(waiter);
  }

  releaseWaiters(): void {
    for (const { resolve } of this.#waiters) resolve();
  }

  /** Returns the time before which the rows of all lanes have arrived. Rows that are stuck count as arrived, so no call waits for them. */
  noteProgress({ startMs, newestId, nextIds }: Progress): number {
    const known = [...this.#earlier.filter((one) => one.newestId !== newestId), { startMs, newestId }];
    const arrivedMs = (queue?: string): number => {
      const left = queue === undefined ? [...nextIds.values()] : [nextIds.get(`queue ${queue}`)];
      return known.findLast((one) => left.every((id) => id === undefined || id > one.newestId))?.startMs ?? -1;
    };
    const allMs = arrivedMs();
    this.#earlier = known.filter((one) => one.startMs > allMs);
    this.noteArrived(arrivedMs);
    return allMs;
  }

  /** `arrivedMs` says for a queue, or for all, before which time the rows have arrived. */
  noteArrived(arrivedMs: (queue?: string) => number): void {
    for (const { queue, sinceMs, resolve } of this.#waiters) if (sinceMs <= arrivedMs(queue)) resolve();
    for (const [queue, atMs] of this.#sentTo) if (atMs <= arrivedMs(queue)) this.#sentTo.delete(queue);
    if (this.isEmpty) unfinished.delete(this.#background);
  }
}
