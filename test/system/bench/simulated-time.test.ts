// tags: slow
import { setTimeout as sleep } from "node:timers/promises";
import { expect, it } from "vitest";
import { SqliteFile } from "../../../shared/store/sqlite-file.ts";
import { inSimulatedTime } from "../../simulation/scheduler/scheduler.ts";

it("an hour passes at once, and its timers run in order", async () => {
  const seen: string[] = [];
  const passedMs = await inSimulatedTime(async () => {
    const beginMs = Date.now();
    await Promise.all([
      sleep(3_600_000).then(() => seen.push("late")),
      sleep(10).then(() => seen.push("early")),
      new Promise<void>((resolve) => setTimeout(resolve, 1_000)).then(() => seen.push("between")),
    ]);
    return Date.now() - beginMs;
  });

  expect(seen).toEqual(["early", "between", "late"]);
  expect(passedMs).toBe(3_600_000);
  // Afterwards a timer needs no scheduler.
  expect(await sleep(20, "real")).toBe("real");
});

it("no time passes while a file gathers its writes", async () => {
  const file = new SqliteFile(":memory:");
  const passedMs = await inSimulatedTime(async () => {
    const beginMs = Date.now();
    void sleep(1);
    for (let i = 0; i < 10; i++) await file.write(() => {});
    return Date.now() - beginMs;
  }).finally(() => file.close());

  expect(passedMs).toBe(0);
});
