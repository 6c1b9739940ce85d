import type { Queue } from "../../client/src/index.ts";
import { upTo } from "./ledger.ts";
import { newName, order, type Stage, type Usage } from "./stage.ts";

export interface Figure {
  readonly value: number;
  /** For each message. */
  readonly used?: Usage;
}

export type Measure<S = Stage> = (stage: S) => Promise<Figure>;

/** One kind of work, done in several ways. Each is compared with the first. */
export interface Contest<S = Stage> {
  readonly name: string;
  readonly unit: "a second" | "ms" | "RRU" | "MB";
  /** It is the whole life of a message, so it has a price. */
  readonly isPriced?: true;
  readonly ways: Readonly<Record<string, Measure<S>>>;
}

/** Those whose name matches the regular expression. */
export const chosen = <T extends { readonly name: string }>(all: readonly T[], only = ""): readonly T[] => {
  const some = all.filter(({ name }) => new RegExp(only).test(name));
  if (some.length === 0) throw new Error(`--only must match one of: ${all.map(({ name }) => name).join("; ")}`);
  return some;
};

export const scaled = ({ scale }: Pick<Stage, "scale">, count: number): number => Math.ceil(count * scale);

/** The rate of work that handles `count` messages. */
export const timed = async ({ used }: Stage, count: number, work: () => Promise<unknown>): Promise<Figure> => {
  const [startMs, before] = [performance.now(), { ...used }];
  await work();
  return { value: (count * 1_000) / (performance.now() - startMs), used: usedByEach(count, before, used) };
};

const usedByEach = (count: number, before: Usage, after: Usage): Usage => ({
  wru: (after.wru - before.wru) / count,
  rru: (after.rru - before.rru) / count,
  calls: (after.calls - before.calls) / count,
});

/** Calls `one` with each number below `count`, from several loops at once. */
export const repeat = async (count: number, callers: number, one: (n: number) => Promise<unknown>): Promise<void> => {
  let next = 0;
  await Promise.all(
    Array.from({ length: callers }, async () => {
      while (next < count) await one(next++);
    }),
  );
};

/** The rate of a consumer, until its handler has seen all messages. `start` returns the function that stops it. */
export const drained = async (
  stage: Stage,
  count: number,
  start: (seen: (messages?: number) => void, fail: (error: unknown) => void) => () => Promise<unknown>,
): Promise<Figure> => {
  let left = count;
  let stop: (() => Promise<unknown>) | undefined;
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const before = { ...stage.used };
  const figure = await timed(stage, count, () => {
    stop = start((messages = 1) => {
      left -= messages;
      if (left <= 0) resolve();
    }, reject);
    return promise;
  });
  await stop?.();
  // The last messages are removed after their handlers.
  return { ...figure, used: usedByEach(count, before, stage.used) };
};

/** A new queue with numbered messages that were sent 100 a call. */
export const filled = async ({ cairn }: Pick<Stage, "cairn">, count: number, options: object = {}): Promise<Queue> => {
  const queue = cairn.queue(newName());
  await queue.declare();
  for (let first = 0; first < count; first += 100) {
    const numbers = upTo(Math.min(count - first, 100));
    await queue.sendAll(numbers.map((i) => ({ body: { ...order, n: first + i }, ...options })));
  }
  return queue;
};

export const median = (values: readonly number[]): number =>
  values.toSorted((a, b) => a - b)[values.length >> 1] ?? Number.NaN;
