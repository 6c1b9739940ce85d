// tags: nightly
import { expect, it } from "vitest";
import { measureDatabase } from "../../../bench/peers/database.ts";

it("measures each kind of work on both stores, and with the last release", async () => {
  const lines: string[] = [];
  await measureDatabase((line) => lines.push(line), { scale: 0.01, mostRounds: 1 });
  const ratios = lines.slice(2, 6).flatMap((line) => line.split("|").slice(4, 6).map(Number));

  expect(ratios).toEqual(Array(8).fill(expect.toSatisfy((ratio) => ratio > 0 && Number.isFinite(ratio))));
  expect(lines.filter((line) => /needs \d+ MB/.test(line))).toHaveLength(2);
});
