/** Steps that share one limit of time. The clock is simulated. */
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { Attempt } from "../../../../client/src/consuming/attempt.ts";
import type { Item } from "../../../../client/src/consuming/failures.ts";
import { HandlerTimeoutError } from "../../../../client/src/errors.ts";
import { Parts } from "../../../../client/src/parts.ts";

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] }));
afterEach(() => void vi.useRealTimers());

it("a long job's timeout counts its slow work and each run of its last step", async () => {
  const lost = new AbortController();
  const item = { leased: { lost }, message: { deliveryId: "long-job", signal: lost.signal } } as Item<unknown>;
  const attempt = new Attempt([item], { timeoutSeconds: 10, leaseMs: 30_000, hasTransaction: true }, () => {});

  await attempt.call(() => void vi.advanceTimersByTime(6_000));
  await attempt.call(() => void vi.advanceTimersByTime(1_000));
  // The pause during an outage doesn't count.
  vi.advanceTimersByTime(60_000);
  await attempt.call(() => {
    vi.advanceTimersByTime(2_999);
    expect(lost.signal.aborted).toBe(false);
    vi.advanceTimersByTime(1);
  });

  expect(lost.signal.reason).toBeInstanceOf(HandlerTimeoutError);
});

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
