import { describe, expect, it, vi } from "vitest";
import { findBacklogs } from "../../../../shared/broker/queues/inspect/backlogs.ts";
import { changeQueue } from "../../../../shared/broker/queues/queues.ts";
import { defaultSettings } from "../../../../shared/domain/queue.ts";
import { putNewBatch } from "../../../../shared/records/batch.ts";
import { batchKey } from "../../../../shared/records/keys.ts";
import { countSettled, createQueue } from "../../../../shared/records/queue.ts";
import { remove } from "../../../../shared/records/write.ts";
import { SqliteStore, SqliteTable } from "../../../../shared/store/sqlite.ts";
import { SqliteFile } from "../../../../shared/store/sqlite-file.ts";
import { declared, put } from "../../../support/steps/messages.ts";
import { callOn } from "../../../system/restore/half.ts";

const newStore = () => new SqliteStore(new SqliteTable(new SqliteFile(":memory:")));

it("the metrics have all queues, or say that there was no time to read them", async () => {
  const store = newStore();
  for (let i = 0; i < 1_001; i++) {
    await store.commit(createQueue({ name: `q${i}`, generation: "g", settings: defaultSettings }, 0));
  }
  const context = callOn(store);

  const all = await findBacklogs(context);
  expect([all.queues.length, all.isCutShort]).toEqual([1_001, false]);
  const some = await findBacklogs({ ...callOn(store), stopAtMs: 0 });
  expect([some.queues.length, some.isCutShort]).toEqual([1_000, true]);
});

describe("a later run of the same process", () => {
  const afterFirstRun = async () => {
    const store = newStore();
    const clock = { nowMs: Date.UTC(2030, 0, 1) };
    const context = { ...callOn(store), now: () => clock.nowMs, stopAtMs: Number.POSITIVE_INFINITY };
    const dead = await declared(context, {}, "dead");
    const idle = await declared(context, { deadLetterQueue: "dead" }, "idle");
    await findBacklogs(context);
    const nextRun = () => {
      clock.nowMs += 60_000;
      return findBacklogs(context);
    };
    return { store, context, dead, idle, nextRun };
  };

  it("reports idle queues, and reads each of them once an hour", async () => {
    const { store, nextRun } = await afterFirstRun();
    const query = vi.spyOn(store, "query");
    for (let run = 0; run < 60; run++)
      expect((await nextRun()).queues).toMatchObject([{ name: "dead" }, { name: "idle" }]);
    expect(query.mock.calls.filter(([{ pk }]) => pk.startsWith("QUEUE#"))).toHaveLength(2);
  });

  it("reads 1,000 of the queues whose messages are untouched, in turns, and reports all with their present age", async () => {
    const { store, context, nextRun } = await afterFirstRun();
    for (let i = 0; i < 1_200; i++) await put(context, await declared(context, {}, `q${i}`), ["a"]);
    await nextRun();
    const query = vi.spyOn(store, "query");
    const read = () => query.mock.calls.map(([{ pk }]) => pk).filter((pk) => pk.startsWith("QUEUE#q"));

    const { queues } = await nextRun();
    expect(read()).toHaveLength(1_000);
    expect(queues.filter(({ depth, oldestAgeSeconds }) => depth === 1 && oldestAgeSeconds === 120)).toHaveLength(1_200);
    await nextRun();
    expect(new Set(read()).size).toBe(1_200);
  });

  it("finds the dead letters of an idle queue, and a new message at once", async () => {
    const { context, dead, idle, nextRun } = await afterFirstRun();
    await put(context, dead, ["a", "b"]);
    expect(await nextRun()).toMatchObject({ deadLetters: 2, oldestAgeSeconds: 0 });
    await put(context, idle, ["c"]);
    expect(await nextRun()).toMatchObject({ deadLetters: 2, oldestAgeSeconds: 60 });
  });

  it("finds a message that a crashed accept has counted as settled", async () => {
    const { store, context, idle, nextRun } = await afterFirstRun();
    await store.incrementCounter(countSettled((await put(context, idle, ["a"])).key, 1, 0));
    await nextRun();
    expect(await nextRun()).toMatchObject({ oldestAgeSeconds: 120 });
  });

  it("finds a message that was counted before a run, and stored after it", async () => {
    const { store, context, idle, nextRun } = await afterFirstRun();
    const batch = await put(context, idle, ["a"]);
    await store.commit([remove(batchKey(batch.key))]);
    await nextRun();
    await store.commit([putNewBatch(batch)]);
    expect(await nextRun()).toMatchObject({ oldestAgeSeconds: 120 });
  });

  it("follows the settings of an idle queue within an hour", async () => {
    const { context, dead, nextRun } = await afterFirstRun();
    await put(context, dead, ["a"]);
    await changeQueue(context, "idle", { deadLetterQueue: null });
    for (let run = 1; run < 60; run++) await nextRun();
    expect(await nextRun()).toMatchObject({ deadLetters: 0, oldestAgeSeconds: 3_600 });
  });
});
