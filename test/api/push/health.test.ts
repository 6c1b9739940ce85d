// tags: not-on-postgres-store
import { expect, test } from "vitest";
import { TargetHealth } from "../../../shared/broker/push/health.ts";
import { retrySeconds } from "../../../shared/domain/push.ts";
import { delivered } from "./support.ts";

const failed = [{ kind: "failed", reason: "503" }] as const;

test("after five failed calls, pauses grow to a minute, and one success ends them", () => {
  const health = new TargetHealth();
  const pauses = Array.from({ length: 12 }, (_, minute) => {
    health.record([delivered(0)], failed, minute * 60_000);
    return Math.max(0, health.pausedUntilMs / 1000 - minute * 60);
  });

  expect(pauses).toEqual([0, 0, 0, 0, 1, 2, 4, 8, 16, 32, 60, 60]);
  expect(health).toMatchObject({ isBroken: true, failure: { sinceMs: 0, reason: "503" } });
  health.record([delivered(0)], [{ kind: "accepted" }], 0);
  expect(health).toMatchObject({ isBroken: false, failure: undefined, pausedUntilMs: 0 });
});

test("a message that always fails does not hold up the others", () => {
  const health = new TargetHealth();
  for (let deliveries = 1; deliveries < 20; deliveries++) health.record([{ ...delivered(0), deliveries }], failed, 0);

  expect(health.isBroken).toBe(false);
});

test("retries wait for up to an hour, and those of a webhook for up to twelve hours", () => {
  const deliveries = [1, 2, 7, 5_000];

  expect(deliveries.map((n) => retrySeconds({ function: "f" }, n))).toEqual([1, 2, 64, 3_600]);
  expect([1, 12, 13].map((n) => retrySeconds({ function: "f" }, n))).toEqual([1, 2_048, 3_600]);
  expect(deliveries.map((n) => retrySeconds({ url: "", secret: "" }, n))).toEqual([5, 15, 3_645, 43_200]);
});
