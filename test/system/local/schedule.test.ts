import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import type { Context, Handler } from "../../../local/handlers.ts";
import type { Running } from "../../../local/shutdown.ts";
import { startSchedule } from "../../../local/triggers/schedule.ts";
import { turnsIn } from "../../../local/triggers/turns.ts";
import { createService } from "../../../shared/runtime/service.ts";
import { onSqlite } from "../../../shared/runtime/sqlite.ts";

let schedule: Running | undefined;

afterEach(async () => {
  await schedule?.stop();
  schedule = undefined;
});

const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

async function running(handler: Handler, everySeconds: number, log: (line: string) => void = () => {}): Promise<void> {
  schedule = await startSchedule({
    schedules: [{ lambda: "schedule/sweep", rateMinutes: 60, tableAccess: "write" }],
    everySeconds,
    loadHandler: async () => handler,
    log,
  });
}

test("runs each function repeatedly", async () => {
  const seen: Context[] = [];
  await running((_event, context) => seen.push(context), 0.02);
  await expect.poll(() => seen.length).toBeGreaterThan(2);
  const [context] = seen;
  expect(context?.functionName).toBe("cairn-schedule-sweep");
  expect(context?.getRemainingTimeInMillis()).toBeGreaterThan(60_000);
});

test("never runs a function twice at the same time", async () => {
  let atOnce = 0;
  let runs = 0;
  const counts: number[] = [];
  await running(async () => {
    counts.push(++atOnce);
    await pause(35);
    atOnce -= 1;
    runs += 1;
  }, 0.01);
  await expect.poll(() => runs).toBeGreaterThan(2);
  expect(new Set(counts)).toEqual(new Set([1]));
});

test("logs a failure in one line and continues", async () => {
  const lines: string[] = [];
  await running(
    () => {
      throw new Error("first\nsecond");
    },
    0.02,
    (line) => lines.push(line),
  );
  await expect.poll(() => lines.length).toBeGreaterThan(1);
  expect(lines[0]).toMatch(/^schedule\/sweep failed, request [0-9a-f-]{36}: first second$/);
});

test("waits for running functions when it stops, and starts no more", async () => {
  let runs = 0;
  let finished = 0;
  const begun = Promise.withResolvers<void>();
  await running(async () => {
    runs += 1;
    begun.resolve();
    await pause(60);
    finished += 1;
  }, 0.01);
  await begun.promise;
  await schedule?.stop();
  expect(finished).toBe(1);
  await pause(50);
  expect(runs).toBe(1);
});

test("runs nothing with a period of 0", async () => {
  let runs = 0;
  await running(() => {
    runs += 1;
  }, 0);
  await pause(50);
  expect(runs).toBe(0);
});

/** Processes of one store. Each asks for its turn at the given second of their common clock. */
function sharingProcesses() {
  const parts = onSqlite(":memory:");
  onTestFinished(parts.close);
  const startMs = Date.now();
  let nowMs = startMs;
  return (hold?: "environment") => {
    const metrics = { mostQueues: 0, report: vi.fn() };
    const home = { hold, checkIfMoved: () => undefined };
    const takeTurn = turnsIn(createService({ ...parts, clock: () => nowMs, metrics, home }));
    const runsAt = (second: number, lambda = "schedule/recovery"): Promise<boolean> => {
      nowMs = startMs + second * 1_000;
      return takeTurn(lambda, 60_000);
    };
    return { runsAt, report: metrics.report };
  };
}

test("one process runs the recovery job for all, and another takes over after its death", async () => {
  const start = sharingProcesses();
  const [dying, second, third] = [start(), start(), start()];
  for (const at of [0, 60]) {
    expect([await dying.runsAt(at), await second.runsAt(at + 20), await third.runsAt(at + 40)]).toEqual([
      true,
      false,
      false,
    ]);
  }
  expect(second.report).toHaveBeenCalledWith({ UnrecoveredRecords: 0 });
  expect(await second.runsAt(101, "schedule/wake")).toBe(true);
  expect([await second.runsAt(140), await third.runsAt(160), await second.runsAt(200)]).toEqual([true, false, true]);
});

test("a held process keeps the recovery job from no other, and nor does a clock that was set back", async () => {
  const start = sharingProcesses();
  await start("environment").runsAt(0);
  expect([await start().runsAt(1), await start().runsAt(-3_600)]).toEqual([true, true]);
});
