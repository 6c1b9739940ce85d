import { expect, it } from "vitest";
import { costOf, type FileRun, longestFirst, nameOf, partsOf, renewed, secondsOf } from "./durations.ts";
import { allFiles } from "./tags.ts";

const runs = ["slow", "mariadb", "sweep 1"].flatMap((project) => allFiles.map((file) => ({ file, project })));
const seconds = (run: FileRun): number => secondsOf(run, "full");
const cost = (run: FileRun): number => costOf(run, "full");
const sumOf = (part: readonly FileRun[]): number => part.reduce((sum, run) => sum + cost(run), 0);

it.each([1, 2, 8, 5_000])("%i parts have each file once, whatever order vitest finds the files in", (count) => {
  const parts = partsOf(runs, count, "full");

  expect(parts.flat().map(nameOf).sort()).toEqual(runs.map(nameOf).sort());
  expect(partsOf(runs.toReversed(), count, "full")).toEqual(parts);
});

it("a part exceeds its share by less than its longest file", () => {
  for (const part of partsOf(runs, 8, "full"))
    expect(sumOf(part) - sumOf(runs) / 8).toBeLessThan(Math.max(0, ...part.map(cost)));
});

it("the longest file begins first, and the files of a project stay together", () => {
  const sorted = longestFirst(runs, "full");

  expect(sorted.slice(0, 1).map(seconds)).toEqual([Math.max(...runs.map(seconds))]);
  expect(sorted.filter(({ project }, i) => project !== sorted[i - 1]?.project)).toHaveLength(3);
});

it("a renewed record has the files that exist, even those that did not run", () => {
  const old = { "absent (slow)": 50, "faster (slow)": 50, "slower (slow)": 50, "slower (mysql)": 50 };
  const measured = [
    { file: "faster", project: "slow", seconds: 8 },
    { file: "slower", project: "slow", seconds: 70.4 },
    { file: "new", project: "quick", seconds: 8 },
  ];

  expect(renewed(old, measured, ["faster", "slower", "new"])).toEqual({
    "faster (slow)": 8,
    "new (quick)": 8,
    "slower (mysql)": 50,
    "slower (slow)": 70,
  });
});
