/** When a consumer sends progress, in virtual time. */
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { Leases } from "../../../client/src/consuming/leases.ts";
import { read } from "../../../client/src/consuming/reading.ts";
import type { CallOptions, Connection } from "../../../client/src/http/connection.ts";
import { type Message, reportProgress } from "../../../client/src/index.ts";
import { givenWarnings } from "../../../client/src/warn.ts";

interface Renewal {
  readonly deliveryIds: readonly string[];
  readonly progress?: unknown;
}

const warnings: unknown[] = [];

beforeEach(() => {
  vi.useFakeTimers();
  warnings.length = 0;
  vi.spyOn(process, "emitWarning").mockImplementation((text) => void warnings.push(text));
});

afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

/** A consumer that has the jobs a and b. */
async function consumerOf() {
  const renewals: Renewal[] = [];
  const call = async (_: string, path: string, options: CallOptions) => {
    if (!path.endsWith("extend")) return { deliveries: [..."ab"].map((key) => ({ deliveryId: key, key, body: "1" })) };
    const renewal = options.body as Renewal;
    renewals.push(renewal);
    return { outcomes: renewal.deliveryIds.map((deliveryId) => ({ deliveryId, status: "extended" })) };
  };
  const leases = new Leases({ call } as unknown as Connection, "q", 30);
  const messages = await Promise.all(
    (await leases.acquire(2, 0)).map(async (one) => (await read(leases, one, () => {}))?.message),
  );
  const [a, b] = messages as [Message, Message];
  return { renewals, leases, a, b };
}

it("makes one call a second for all jobs, including the renewals, however often they report", async () => {
  const { renewals, a, b } = await consumerOf();
  for (let step = 1; step <= 600; step++) {
    for (const message of [a, b]) reportProgress(message, step);
    await vi.advanceTimersByTimeAsync(100);
  }
  expect(renewals).toHaveLength(60);
  expect(renewals.at(-1)?.progress).toEqual([..."ab"].map((deliveryId) => ({ deliveryId, value: "600" })));
});

it("makes no call for a short job or an unchanged value, and goes on renewing", async () => {
  const { renewals, leases, a, b } = await consumerOf();
  reportProgress(a, 1);
  leases.forget("a");
  for (let second = 0; second < 25; second++) {
    reportProgress(a, second);
    reportProgress(b, 1);
    await vi.advanceTimersByTimeAsync(1_000);
  }
  expect(renewals.map(({ deliveryIds }) => deliveryIds)).toEqual([["b"], ["b"], ["b"]]);
});

it("drops a value that it can't keep whole with one warning, and warns of a job without a key", async () => {
  givenWarnings.clear();
  const { renewals, a } = await consumerOf();
  const { signal } = new AbortController();
  reportProgress({ key: "built for a test", signal }, 1);
  for (const value of [{ pages: new Set([1]) }, { percent: 0 / 0 }, 1 / 0, undefined, "ü".repeat(256)]) {
    reportProgress(a, value);
  }
  reportProgress({ signal }, 1);
  expect(() => Reflect.apply(reportProgress, undefined, [50])).toThrow("needs the handler's message");
  await vi.advanceTimersByTimeAsync(5_000);
  expect(renewals).toEqual([]);
  expect(warnings).toEqual([
    expect.stringMatching(/dropped: .* Set in progress.pages/),
    expect.stringContaining("with a key"),
  ]);
});
