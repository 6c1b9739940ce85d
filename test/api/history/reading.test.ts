// tags: nightly-on-postgres-store nightly-on-dynamodb
import { describe, expect, it } from "vitest";
import { historyByMode, type Run } from "../../../shared/domain/history.ts";
import { HISTORY } from "../../../shared/domain/limits.ts";
import { historyPk, putRuns, secondSk } from "../../../shared/records/history.ts";
import { settingsKey } from "../../../shared/records/keys.ts";
import { readQueue } from "../../../shared/records/queue.ts";
import { put } from "../../../shared/records/write.ts";
import { useApi } from "../../support/api.ts";
import { numbered } from "../../support/names.ts";
import { linesOf, queueWithHistory, runsOf, takeAs } from "../../support/steps/history.ts";
import { drain, enqueueBodies, expectOk, expectRefused } from "../../support/steps/moves.ts";

const service = useApi();
const c = service.client;

const DAY_MS = 86_400_000;
const idsIn = (runs: readonly { readonly messageId: string }[]): string[] => runs.map(({ messageId }) => messageId);
const setHistory = (queue: string, history: unknown) => c.call("PATCH", `/queues/${queue}`, { body: { history } });
const donePkOf = async (queue: string): Promise<string> =>
  historyPk(readQueue(queue, (await service.store().read(settingsKey(queue))) ?? {}), "done", 0);

/** `a` is done, and `b` has failed. */
const withBothKinds = async (settings?: object): Promise<string> => {
  const queue = await queueWithHistory(c, ["a", "b"], settings);
  const [a = "", b = ""] = await takeAs(c, "w", queue);
  await c.accept([a]);
  await c.release([b]);
  return queue;
};

describe("pages", () => {
  it("have the runs of all shards, newest first, even after the queue has grown", async () => {
    const queue = await queueWithHistory(c, numbered(40));
    for (const [i, id] of (await takeAs(c, "w", queue)).entries()) {
      if (i === 5) expectOk(await c.changeQueue(queue, { partitions: 16 }));
      await (i % 3 === 0 ? c.release([id]) : c.accept([id]));
      service.wait(300);
    }
    expect(idsIn(await runsOf(c, queue, { limit: "7" }))).toEqual(numbered(40));
  });

  it("neither repeat nor skip a run of one millisecond while new runs end", async () => {
    const queue = await queueWithHistory(c, numbered(100));
    await drain(c, queue);
    const first = expectOk(await c.runs(queue, { limit: "30" }));
    service.wait(1);
    await enqueueBodies(c, queue, numbered(10));
    await drain(c, queue);
    const rest = expectOk(await c.runs(queue, { cursor: String(first.cursor), limit: "70" }));
    expect(idsIn([...first.runs, ...rest.runs]).sort()).toEqual(numbered(100).sort());
    expect(rest.cursor).toBeUndefined();
  });

  it("end after a bounded search, which a search for failures doesn't need", async () => {
    const queue = await withBothKinds();
    const [pk, nowMs] = [await donePkOf(queue), service.now()];
    const writes = Array.from({ length: HISTORY.searchedRuns / 50 + 10 }, (_, i) => {
      const run: Run = {
        outcome: "done",
        messageId: "other",
        reason: "late",
        enqueuedAtMs: nowMs,
        endedAtMs: nowMs + (i + 1) * 1000,
      };
      return putRuns(pk, [run, ...Array<Run>(49).fill(run)], 86_400);
    });
    while (writes.length > 0) await service.store().commit(writes.splice(0, 100));
    expect(expectOk(await c.runs(queue, { messageId: "a" }))).toMatchObject({ runs: [], cursor: expect.any(String) });
    expect(idsIn(await runsOf(c, queue, { messageId: "a" }))).toEqual(["a"]);
    expect(idsIn(expectOk(await c.runs(queue, { outcome: "failed,dead" })).runs)).toEqual(["b"]);
    const first = expectOk(await c.runSummary(queue));
    const second = expectOk(await c.runSummary(queue, { cursor: first.cursor ?? "" }));
    expect([first.count, second.count]).toEqual([HISTORY.searchedRuns, 502]);
    expect([...first.groups, ...second.groups]).toMatchObject(Array(2).fill({ error: "late" }));
  });

  it("name a record that can't be read, and have the others", async () => {
    const [queue, sk] = [await withBothKinds(), `${secondSk(service.now())}#broken`];
    await service.store().commit([put({ pk: await donePkOf(queue), sk }, { j: "{" })]);
    expect(expectOk(await c.runs(queue))).toMatchObject({ runs: [{}, {}], unreadable: [{ key: sk }] });
  });
});

it("a run has the id of its sender's trace, if that is sampled", async () => {
  const traceId = "4bf92f3577b34da6a3ce929d0e0e4736";
  const parents = {
    sampled: `00-${traceId}-00f067aa0ba902b7-01`,
    other: `00-${traceId}-00f067aa0ba902b7-00`,
    wrong: "x",
  };
  const messages = Object.entries(parents).map(([messageId, traceparent]) => ({
    body: "",
    messageId,
    headers: { traceparent },
  }));
  const queue = await queueWithHistory(c, messages);
  await c.release(await takeAs(c, "w", queue));
  const traces = Object.fromEntries((await runsOf(c, queue)).map((run) => [run.messageId, run.traceId]));
  expect(traces).toStrictEqual({ sampled: traceId, other: undefined, wrong: undefined });
});

describe("filters", () => {
  it("select the same runs in the list and in the summary", async () => {
    const messages = ["a", "b", "c"].map((id) => ({ body: id, messageId: id, key: `k-${id}`, tenant: `t-${id}` }));
    const queue = await queueWithHistory(c, messages);
    for (const [consumer, reason] of [["one", "No order 17"], ["two", "No order 4711\n at x"], ["two"]] as const) {
      const ids = await takeAs(c, consumer, queue, { maxMessages: 1 });
      await (reason ? c.release(ids, { reason, delaySeconds: 600 }) : c.accept(ids));
      service.wait(1);
    }
    const middle = String((await runsOf(c, queue))[1]?.endedAt);
    expect(expectOk(await c.runSummary(queue))).toMatchObject({
      count: 3,
      groups: [{ error: "No order …", count: 2 }],
    });
    for (const [query, ids] of [
      [{ key: "k-a" }, "a"],
      [{ tenant: "t-b" }, "b"],
      [{ consumer: "two" }, "bc"],
      [{ consumer: "two", outcome: "done,lost" }, "c"],
      [{ outcome: "dead" }, ""],
      [{ timer: "nightly" }, ""],
      [{ error: "No order …" }, "ab"],
      [{ text: "ORDER 47" }, "b"],
      [{ since: middle }, "bc"],
      [{ until: middle }, "a"],
      [{ since: "0001-01-01T00:00:00Z", until: "9999-01-01T00:00:00Z" }, "abc"],
      [{ since: "9999-01-01T00:00:00Z" }, ""],
      [{ until: "0001-01-01T00:00:00Z" }, ""],
    ] as const) {
      expect(idsIn(await runsOf(c, queue, query)).join(""), JSON.stringify(query)).toBe(ids);
      expect(expectOk(await c.runSummary(queue, query)).count).toBe(ids.length);
    }
  });

  it.each(["outcome=won", "outcome=", "cursor=17", "source=q", "since=yesterday"])("refuse %s", async (query) => {
    expectRefused(await c.call("GET", `/queues/${await queueWithHistory(c)}/runs?${query}`), "invalid-argument");
  });
});

describe("the setting", () => {
  it("decides how long runs are shown, even if the table has not deleted them", async () => {
    const queue = await withBothKinds();
    const { items } = await service.store().query({ pk: await donePkOf(queue), from: "0" });
    expect((Number(items[0]?.ttl) * 1000 - service.now()) / DAY_MS).toBeCloseTo(1, 1);
    service.wait(2 * DAY_MS);
    expect(await linesOf(c, queue)).toEqual(["b 1 failed"]);
    expectOk(await setHistory(queue, { doneSeconds: 0, failedSeconds: 86_400 }));
    expect(await linesOf(c, queue)).toEqual([]);
  });

  it.each([
    ["failures", ["b 1 failed"]],
    ["off", []],
  ] as const)("%s stores only %j", async (mode, lines) => {
    const queue = await withBothKinds({ history: historyByMode[mode] });
    expect(expectOk(await c.runs(queue)).history).toEqual(historyByMode[mode]);
    expectOk(await setHistory(queue, historyByMode.all));
    expect(await linesOf(c, queue)).toEqual(lines);
  });

  it("is compared only by a declaration that gives it, and null removes it", async () => {
    const queue = await queueWithHistory(c);
    expect(expectOk(await c.declare(queue))).toMatchObject({ history: historyByMode.all });
    const body = { history: historyByMode.failures };
    expectRefused(await c.call("PUT", `/queues/${queue}`, { body }), "precondition-failed");
    for (const wrong of ["all", { doneSeconds: 1 }, { ...historyByMode.all, bodyBytes: 1025 }]) {
      expectRefused(await setHistory(queue, wrong), "invalid-argument");
    }
    expectOk(await setHistory(queue, null));
    expect(expectOk(await c.getQueue(queue))).not.toHaveProperty("history");
  });
});

it("a new queue doesn't inherit the history of a deleted one with its name", async () => {
  const queue = await withBothKinds();
  await c.deleteQueue(queue);
  expectRefused(await c.runs(queue), "not-found");
  expectOk(await c.call("PUT", `/queues/${queue}`, { body: { history: historyByMode.all } }), 201);
  expect(await runsOf(c, queue)).toEqual([]);
});
