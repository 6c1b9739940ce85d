import { setImmediate as tick } from "node:timers/promises";
import { expect, it } from "vitest";
import type { Context } from "../../../../shared/broker/base/context.ts";
import {
  areTurnsTaken,
  NoTurn,
  readInTurn,
  withLargePagesInTurn,
} from "../../../../shared/broker/messages/backlog/reads.ts";
import type { Query } from "../../../../shared/store/port.ts";

function newService() {
  const clock = { ms: 0 };
  const context = { queues: {}, wakeUps: {}, now: () => clock.ms, stopAtMs: 20_000 } as Context;
  const begun: number[] = [];
  const read = (progress: number, endOfWait?: AbortSignal) => {
    const page = Promise.withResolvers<void>();
    const ended = readInTurn({ ...context, endOfWait }, progress, () => {
      begun.push(progress);
      return page.promise;
    });
    return { ...page, ended: ended.catch((error) => error) };
  };
  return { clock, context, begun, read };
}

it("reads two pages of backlogs at once, prefers the furthest search, and lets ordinary ones pass", async () => {
  const { context, begun, read } = newService();
  expect(areTurnsTaken(context)).toBe(false);
  const [first, second] = [1, 2, 20, 500, 100, 0].map((progress) => read(progress));
  await tick();
  expect(begun).toEqual([1, 2, 0]);
  expect(areTurnsTaken(context)).toBe(true);

  first?.resolve();
  second?.reject(new Error("a failed read passes its turn on, too"));
  await tick();
  expect(begun).toEqual([1, 2, 0, 500, 100]);
});

it("a search gives up after 10 s or when its consumer stops, and takes no turn with it", async () => {
  const { clock, begun, read } = newService();
  const [first, second, late] = [1, 2, 3].map((progress) => read(progress));
  clock.ms = 10_000;
  const stopped = read(4, AbortSignal.abort());
  first?.resolve();
  second?.resolve();
  expect(await Promise.all([late?.ended, stopped.ended])).toEqual([expect.any(NoTurn), expect.any(NoTurn)]);

  for (const progress of [5, 6, 7]) read(progress);
  await tick();
  expect(begun).toEqual([1, 2, 5, 6]);
});

it("a sweep looks into 40 queues at once, but reads only two of their backlogs at a time", async () => {
  const records = { asked: 0, most: 0 };
  const query = async ({ pk, limit = 0 }: Query) => {
    records.asked += limit;
    records.most = Math.max(records.most, records.asked);
    await tick();
    records.asked -= limit;
    return pk === "empty" ? { items: [] } : { items: Array(limit).fill({}), next: "more" };
  };
  const { context } = newService();
  const store = withLargePagesInTurn({ ...context, store: { ...context.store, query }, readsAtOnce: 40 });
  const sweep = (pk: string) => Promise.all(Array.from({ length: 40 }, () => store.query({ pk, limit: 1_000 })));

  await sweep("empty");
  expect(records.most).toBe(40 * 16);
  expect((await sweep("long")).map(({ items }) => items.length)).toEqual(Array(40).fill(1_000));
  expect(records.most).toBeLessThan(3_000);
});
