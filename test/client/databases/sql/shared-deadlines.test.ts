/** Steps that share one limit of time. The clock is simulated. */
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { Parts } from "../../../../client/src/parts.ts";

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] }));
afterEach(() => void vi.useRealTimers());

it("stop() gives a db only the time that the consumers have left", async () => {
  const parts = new Parts();
  const consumer = { stop: vi.fn(async () => vi.advanceTimersByTime(7_000)) };
  const db = { stop: vi.fn(async () => {}) };
  parts.consumers.add(consumer);
  parts.addDatabase(db, false);

  await parts.stop(10_000);

  expect(consumer.stop).toHaveBeenCalledExactlyOnceWith({ withinMs: 10_000 });
  expect(db.stop).toHaveBeenCalledExactlyOnceWith({ withinMs: 3_000 });
});

it("stop() without a limit leaves a db 3 s, however long the handlers have taken", async () => {
  const parts = new Parts();
  const consumer = { stop: vi.fn(async () => vi.advanceTimersByTime(600_000)) };
  const db = { stop: vi.fn(async () => {}) };
  parts.consumers.add(consumer);
  parts.addDatabase(db, false);

  await parts.stop(25_000, true);

  expect(consumer.stop).toHaveBeenCalledExactlyOnceWith({});
  expect(db.stop).toHaveBeenCalledExactlyOnceWith({ withinMs: 3_000 });
});
