// tags: nightly
import { expect, test } from "vitest";
import { measureFlow } from "../../../bench/flows/flow.ts";
import { measureJobs } from "../../../bench/flows/jobs.ts";
import { crowded } from "../../../bench/flows/packs.ts";
import { batchConsumers, batchHandler, consumers, outbox, twoPhases } from "../../../bench/flows/parts.ts";
import { measureRate } from "../../../bench/flows/rate-rows.ts";
import { measureCosts, measureFloods, measureLimit, measureSlowFlood } from "../../../bench/flows/tenant-rows.ts";
import { dollarsPerMillion } from "../../../cli/verify/cost.ts";
import { page, section, tableRows } from "../../../scripts/docs/markdown.ts";

const nothingLeftOrDoubled = [{ measured: 0 }, { measured: 0 }];

test("ten separate consumers of single messages keep up with an outbox", async () => {
  const result = await measureFlow({ parts: [consumers(10), outbox(100)], warmMs: 3_000, measuredMs: 1_500 });

  expect(result.perSecond).toBeGreaterThan(90);
  expect(result.wru).toBeLessThan(22);
  expect(result.limits).toMatchObject(nothingLeftOrDoubled);
});

test("handlers of small batches collide, and keep the cost of large records", async () => {
  const result = await measureFlow({
    parts: [batchHandler({}, 50), twoPhases(2, 100)],
    warmMs: 2_000,
    measuredMs: 2_000,
  });

  expect(result.failedWrites).toBeGreaterThan(0);
  expect(result.wru).toBeLessThan(4.5);
  expect(result.limits).toMatchObject(nothingLeftOrDoubled);
});

test("packs stay cheap while those of other processes take messages from the same queue", async () => {
  const result = await measureFlow({ parts: [crowded(5, { packs: true })], warmMs: 500, measuredMs: 1_000 });

  expect(result.failedWrites).toBeGreaterThan(0);
  expect(result.wru).toBeLessThan(6);
  expect(result.limits).toMatchObject(nothingLeftOrDoubled);
});

test("orders with a key each share their hand-overs, and are leased side by side", async () => {
  const result = await measureJobs({ fieldsOf: (n) => ({ key: `order:${n}` }), warmMs: 3_000, measuredMs: 3_000 });

  expect(result.perSecond).toBeGreaterThan(85);
  expect(result.wru).toBeLessThan(19);
  expect(result.limits).toMatchObject(nothingLeftOrDoubled);
});

test("the outbox with batches of 100 costs less than a dollar a million, as the figures say", async () => {
  const flow = { parts: [batchConsumers(2, 100), outbox(1_000)], warmMs: 1_000, measuredMs: 3_000 };
  const { calls = Number.NaN, wru = Number.NaN, rru = Number.NaN } = await measureFlow(flow);
  const row = tableRows(section(page("bench/figures.md"), "The price of jobs with a database transaction")).find(
    ([way]) => way?.includes("consumeBatch"),
  );

  expect(dollarsPerMillion({ calls, wru, rru })).toBeCloseTo(Number(row?.at(-1)), 1);
  expect(dollarsPerMillion({ calls, wru, rru })).toBeLessThan(1);
});

test("consumers in processes of their own reach a rate limit, and exceed it in no window", async () => {
  const { limits } = await measureRate({ perSecond: 20, consumers: 30, warmMs: 1_000, measuredMs: 3_000 });

  expect(limits).toMatchObject([{ measured: 1 }, { measured: 20 }, { measured: 0 }]);
});

test.for([
  ["five floods", () => measureFloods(5, 1_000)],
  ["a slow flood", () => measureSlowFlood(20)],
  ["a limit for each", () => measureLimit(30, 40, false, 5)],
  ["single jobs", () => measureCosts(true, { wru: 6.6, rru: 11.3, waitingRru: 137 })],
] as const)("tenants keep their limits with %s", async ([, measure]) => {
  const { limits } = await measure();

  expect(
    limits.filter(({ measured, atLeast = 0, atMost = Infinity }) => !(measured >= atLeast && measured <= atMost)),
  ).toEqual([]);
});
