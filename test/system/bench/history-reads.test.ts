// tags: nightly
import { expect, it } from "vitest";
import { measureHistoryReads } from "../../../bench/history-reads.ts";

it("the benchmark of a long history counts each of its runs", async () => {
  const lines: string[] = [];
  await measureHistoryReads((line) => lines.push(line), 1_000);
  expect(lines.join("\n")).toMatch(/chart of a week.*\| 1000 +\|.*\n\| failures.*\| 10 +\|/);
});
