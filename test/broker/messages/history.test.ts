/** The history while the table fails, and in a process that gathers its runs. */
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { HistoryWriter } from "../../../shared/broker/messages/history/writer.ts";
import { listRuns } from "../../../shared/broker/queues/inspect/history.ts";
import { acquire } from "../../../shared/broker/queues/receive/acquire.ts";
import { accept } from "../../../shared/broker/queues/settle/settle.ts";
import { historyByMode, type Run } from "../../../shared/domain/history.ts";
import { HISTORY } from "../../../shared/domain/limits.ts";
import { Unavailable } from "../../../shared/domain/refusal.ts";
import { readRuns } from "../../../shared/records/history.ts";
import type { Store } from "../../../shared/store/port.ts";
import { answered } from "../../support/steps/branches.ts";
import { bodiesOn, declared, messageOf, put } from "../../support/steps/messages.ts";
import { type AroundStore, aroundStore, type StoreCall } from "../../support/tables/around-store.ts";
import { MemoryStore } from "../../system/replicas/memory-store.ts";
import { callOn } from "../../system/restore/half.ts";

const nobody = { session: undefined, xid: undefined };
const LARGE = "x".repeat(5_000);

const isOfHistory = ({ method, args }: StoreCall): boolean =>
  method === "commit" && args[0].some(({ key }) => key.pk.startsWith("RUNS#"));

const failing =
  (fails: (call: StoreCall) => boolean): AroundStore =>
  (call, next) =>
    fails(call) ? Promise.reject(new Unavailable("throttled")) : next();

const failingBodies = failing(({ method, args }) => method === "read" && args[0].pk.startsWith("PAYLOAD#"));

async function scene(kind: "function" | "gathering process", body = "small") {
  const table = new MemoryStore();
  const faults: { around: AroundStore } = { around: (_, next) => next() };
  const store = aroundStore(table, (call, next) => faults.around(call, next));
  const withStore = (work: (lent: Store) => Promise<void>): Promise<void> => work(store);
  const report = vi.fn();
  const betweenCalls = kind === "function" ? undefined : withStore;
  const writer = new HistoryWriter({ byDefault: historyByMode.all, metrics: { mostQueues: 0, report }, betweenCalls });
  const call = { ...callOn(table), store, history: writer.openCall(withStore, async () => {}) };
  const queue = await declared(call);
  await put(call, queue, [messageOf(body)]);
  const take = async () => {
    const how = { maxMessages: 1, waitSeconds: 0, leaseSeconds: 600, settle: "explicit", ...nobody } as const;
    const delivered = answered(await acquire(call, { queue: queue.name, ...how }));
    return { deliveries: delivered.map((one) => ({ ...one, token: String(one.lease?.token) })), ...nobody };
  };
  const run: Run = { outcome: "done", messageId: "m", enqueuedAtMs: call.now(), endedAtMs: call.now() };
  /** Ends the call, and returns the number of runs in each stored record. */
  const end = async (added = 0): Promise<readonly number[]> => {
    call.history.add(queue, Array<Run>(added).fill(run));
    await call.history.flush();
    return table.items.filter(({ pk }) => String(pk).startsWith("RUNS#")).map((item) => readRuns(item).length);
  };
  return { call, queue, table, faults, report, take, end };
}

const useFakeTimeouts = (): void => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  onTestFinished(() => void vi.useRealTimers());
};

it("keeps a failure for its own time, on a queue that keeps no successes", async () => {
  const { call, queue, table, end } = await scene("function");
  const failure: Run = { outcome: "failed", messageId: "m", enqueuedAtMs: call.now(), endedAtMs: call.now() };
  call.history.add({ ...queue, settings: { ...queue.settings, history: historyByMode.failures } }, [failure]);
  expect(await end()).toEqual([1]);

  const record = table.items.find(({ pk }) => String(pk).startsWith("RUNS#"));
  const days = (Number(record?.ttl) - call.now() / 1_000) / 86_400;
  expect(days).toBeCloseTo(7, 1);
});

describe("a function", () => {
  it.each([
    ["its record can't be written", failing(isOfHistory)],
    ["its body can't be read", failingBodies],
  ])("settles a message, and counts its run as unrecorded, if %s", async (_, around) => {
    const { call, faults, report, take, end } = await scene("function", LARGE);
    const taken = await take();
    faults.around = around;
    expect(await accept(call, taken)).toEqual(["ok"]);
    expect(await end()).toEqual([]);
    expect(report.mock.calls).toEqual([[{ UnrecordedRuns: 1 }]]);
  });

  it("answers although the write of its runs hangs", async () => {
    const { faults, report, end } = await scene("function");
    useFakeTimeouts();
    faults.around = () => new Promise(() => {});
    const ending = end(3);
    await vi.advanceTimersByTimeAsync(HISTORY.writeMs);
    expect(await ending).toEqual([]);
    expect(report.mock.calls).toEqual([[{ UnrecordedRuns: 3 }]]);
  });

  it.each(["refused", "only presumed"])(
    "doesn't record an accept whose write is %s, because another was first",
    async (kind) => {
      const { call, take, end } = await scene("function");
      const taken = await take();
      const commit: Store["commit"] = async (writes) => {
        await accept(call, taken);
        return kind === "refused" ? call.store.commit(writes) : { done: true, isPresumed: true };
      };
      await accept({ ...call, store: { ...call.store, commit } }, taken);
      expect(await end()).toEqual([1]);
    },
  );

  it("doesn't record a lease that it undoes, which no consumer has seen", async () => {
    const { call, queue, faults, report, take, end } = await scene("function", LARGE);
    faults.around = failingBodies;
    await expect(take()).rejects.toThrow("throttled");
    faults.around = (_, next) => next();
    expect(await bodiesOn(call, queue)).toEqual([LARGE]);
    expect(await end()).toEqual([]);
    expect(report).not.toHaveBeenCalled();
  });
});

describe("a gathering process", () => {
  it("stores the runs of many calls together, after a short time", async () => {
    const { end } = await scene("gathering process");
    useFakeTimeouts();
    for (let calls = 0; calls < 60; calls++) expect(await end(1)).toEqual([]);
    await vi.advanceTimersByTimeAsync(HISTORY.gatherMs);
    await vi.waitFor(async () => expect((await end()).toSorted()).toEqual([10, 50]));
  });

  it("stores them before a read", async () => {
    const { call, queue, end } = await scene("gathering process");
    useFakeTimeouts();
    await end(2);
    expect(answered(await listRuns(call, queue.name, {}, 10)).runs).toHaveLength(2);
  });

  it("holds a bounded number of runs while the table hangs, and records again afterwards", async () => {
    const { call, faults, report, end } = await scene("gathering process");
    const outage = Promise.withResolvers<void>();
    faults.around = (_, next) => outage.promise.then(next);
    for (let runs = 0; runs <= HISTORY.bufferedRuns; runs += 500) await end(500);
    expect(report.mock.calls).toEqual([[{ UnrecordedRuns: 500 }]]);
    outage.resolve();
    await call.history.storeGathered();
    await end(1);
    await call.history.storeGathered();
    expect((await end()).reduce((sum, runs) => sum + runs)).toBe(HISTORY.bufferedRuns + 1);
  });
});
