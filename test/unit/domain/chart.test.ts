import * as fc from "fast-check";
import { expect, it } from "vitest";
import { addRun, addSums, emptySums, percentile } from "../../../shared/domain/chart.ts";

it("a percentile of merged minutes is within about 9 % of the true one", async () => {
  const minute = fc.array(fc.integer({ min: 0, max: 1e9 }), { minLength: 1, maxLength: 80 });
  await fc.assert(
    fc.property(fc.array(minute, { minLength: 1 }), fc.constantFrom(50, 99), (minutes, percent) => {
      const total = emptySums();
      for (const times of minutes) {
        const sums = emptySums();
        for (const ms of times) addRun(sums, { outcome: "done", waitMs: ms, durationMs: ms });
        addSums(total, sums);
      }
      const all = minutes.flat().toSorted((a, b) => a - b);
      const exact = Number(all[Math.ceil((all.length * percent) / 100) - 1]);
      expect(Math.abs(Number(percentile(total.durations, percent)) - exact)).toBeLessThanOrEqual(0.091 * exact + 1);
      expect(total).toMatchObject({ counts: { done: all.length }, waits: total.durations });
    }),
  );
});

it("a message that was given back, or never ran, is counted but not measured", () => {
  const sums = emptySums();
  addRun(sums, { outcome: "returned", waitMs: 5, durationMs: 5 });
  addRun(sums, { outcome: "removed" });
  expect(sums).toEqual({ counts: { returned: 1, removed: 1 }, waits: [], durations: [] });
  expect(percentile(sums.waits, 50)).toBeUndefined();
});
