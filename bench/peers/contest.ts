import type { Queue } from "../../client/src/index.ts";
import { newName, order, type Stage } from "./stage.ts";

export interface Figure {
  readonly value: number;
  /** Write units a message. */
  readonly wru?: number;
}

export type Measure = (stage: Stage) => Promise<Figure>;

/** One kind of work, done in several ways. Each is compared with the first. */
export interface Contest {
  readonly name: string;
  readonly unit: "a second" | "ms" | "RRU" | "MB";
  readonly ways: Readonly<Record<string, Measure>>;
}

export const scaled = ({ scale }: Stage, count: number): number => Math.ceil(count * scale);

/** The rate of work that handles `count` messages. */
export const timed = async ({ used }: Stage, count: number, work: () => Promise<unknown>): Promise<Figure> => {
  const [startMs, wru] = [performance.now(), used.wru];
  await work();
  return { value: (count * 1_000) / (performance.now() - startMs), wru: (used.wru - wru) / count };
};

/** Calls `one` so often in all, from several loops at once. */
export const repeat = async (count: number, callers: number, one: () => Promise<unknown>): Promise<void> => {
  let left = count;
  await Promise.all(
    Array.from({ length: callers }, async () => {
      while (left-- > 0) await one();
    }),
  );
};

/** The rate of a consumer, until its handler has seen all messages. `start` returns the function that stops it. */
export const drained = async (
  stage: Stage,
  count: number,
  start: (seen: (messages?: number) => void) => () => Promise<unknown>,
): Promise<Figure> => {
  let left = count;
  let stop: (() => Promise<unknown>) | undefined;
  const { promise, resolve } = Promise.withResolvers<void>();
  const figure = await timed(stage, count, () => {
    stop = start((messages = 1) => {
      left -= messages;
      if (left <= 0) resolve();
    });
    return promise;
  });
  await stop?.();
  return figure;
};

/** A new queue with messages that were sent 100 a call. */
export const filled = async ({ cairn }: Pick<Stage, "cairn">, count: number, options: object = {}): Promise<Queue> => {
  const queue = cairn.queue(newName());
  await queue.create();
  for (let left = count; left > 0; left -= 100)
    await queue.sendAll(Array(Math.min(left, 100)).fill({ body: order, ...options }));
  return queue;
};

export const median = (values: readonly number[]): number =>
  values.toSorted((a, b) => a - b)[values.length >> 1] ?? Number.NaN;
