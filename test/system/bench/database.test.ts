// tags: nightly
import { expect, it } from "vitest";
import { measureDatabase } from "../../../bench/peers/database.ts";

it("measures each kind of work on both stores", async () => {
  const lines: string[] = [];
  await measureDatabase((line) => lines.push(line), { scale: 0.01, rounds: 1 });
  const ratios = lines.slice(2).map((line) => Number(line.split("|")[4]));

  expect(ratios).toEqual(Array(5).fill(expect.toSatisfy((ratio) => ratio > 0 && Number.isFinite(ratio))));
});
