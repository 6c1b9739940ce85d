// tags: nightly
import { expect, it } from "vitest";
import { measureLongJobs } from "../../../bench/peers/long-jobs.ts";

it("measures long jobs with pg-boss and with db.consumeLong", async () => {
  const lines: string[] = [];
  await measureLongJobs((line) => lines.push(line), { scale: 0.1, rounds: 1, jobMs: 100 });
  const rows = lines.slice(2).map((line) => line.split("|").map((cell) => cell.trim()));

  expect(rows.map(([, way]) => way)).toEqual(["pg-boss", "db.consumeLong"]);
  for (const [, , doneMs, , waitMs] of rows) {
    expect(Number(doneMs)).toBeGreaterThanOrEqual(100);
    expect(waitMs).toMatch(/^\d+$/);
  }
});
