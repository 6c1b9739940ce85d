import { expect, test } from "vitest";
import { leftOutLine } from "../../../scripts/left-out.ts";

const listed = (counts: Record<string, number>) =>
  Object.entries(counts).flatMap(([file, length]) => Array.from({ length }, () => ({ file })));

const report = (counts: Record<string, number>) => ({
  testResults: Object.entries(counts).map(([name, length]) => ({ name, assertionResults: Array.from({ length }) })),
});

test("counts the tests of nightly files, the cases outside a sample, and the repeats that did not run", () => {
  const full = listed({ whole: 5, nightly: 7, sampled: 10, "repeated twice": 3 * 4, "more in CI": 1 });
  const quick = report({ whole: 5, "repeated twice": 4 });
  const slow = report({ sampled: 2, "repeated twice": 4, "more in CI": 2 });

  expect(leftOutLine(full, [quick, slow])).toBe(
    "19 tests were left to npm run test:all: 7 in files that did not run, and 12 further cases and repeats of files that ran",
  );
});
