// tags: nightly
import { expect, it } from "vitest";
import { measureApplication } from "../../../bench/application/application.ts";
import { measureReminders } from "../../../bench/application/reminders.ts";

it.each(["pg-boss", "graphile-worker", "openCairn", "the last release"])(
  "counts what a job costs the application with %s, and pays each order once",
  async (way) => {
    const lines: string[] = [];
    await measureApplication((line) => lines.push(line), { only: `30 queues, ${way}`, scale: 0.05 });

    expect(lines.slice(2)).toEqual([expect.stringMatching(/^\| 30 queues, .*(\| -?[\d.]+ +){7}\|$/)]);
  },
);

it("measures the wait of new jobs behind reminders", async () => {
  const lines: string[] = [];
  await measureReminders((line) => lines.push(line), { only: "one queue", scale: 0.01 });

  expect(lines.slice(2)).toEqual([expect.stringMatching(/^\| 2,000 in one queue +(\| [1-9]\d* +){2}\| \d+ +\|$/)]);
});
