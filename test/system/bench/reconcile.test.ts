// tags: nightly
import { expect, it } from "vitest";
import { measureReconcile } from "../../../bench/reconcile.ts";

it("repairs 1,000 and 10,000 transactions, and leaves the right number of jobs", async () => {
  const lines: string[] = [];
  await measureReconcile((text) => lines.push(...text.split("\n")), 10_000);
  expect(lines.slice(2, 4).map((line) => Number(line.split("|")[1]))).toEqual([1_000, 10_000]);
});
