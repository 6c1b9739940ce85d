// tags: nightly
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { describe, expect, it, onTestFinished } from "vitest";
import { runService } from "../../../local/service.ts";
import { hasRecords } from "../../../local/storage/engine-files.ts";
import { fileSources } from "../../../local/triggers/file-source.ts";
import { loadLevel, raiseLevel } from "../../../shared/broker/core/level.ts";
import { NEWEST_LEVEL } from "../../../shared/domain/level.ts";
import { problemOf } from "../../../shared/edge/http/problem.ts";
import { levelKey } from "../../../shared/records/keys.ts";
import { putLevel } from "../../../shared/records/level.ts";
import { put } from "../../../shared/records/write.ts";
import { onDynamodb } from "../../../shared/runtime/aws.ts";
import { createService } from "../../../shared/runtime/service.ts";
import { onSqlite } from "../../../shared/runtime/sqlite.ts";
import { sqsClient } from "../../api/sqs/support.ts";
import { client } from "../../support/http/client.ts";
import { type ServiceWanted, startService } from "../../support/servers/service.ts";
import { bodiesOf, expectOk, expectXa, newQueue } from "../../support/steps/moves.ts";
import { scheduling, timersOn } from "../../support/steps/timers.ts";
import { runCairn, useCommandLine } from "../cli/cairn.ts";
import { useRelease } from "./release-code.ts";

const old = useRelease("36adadd");
const last = useRelease("dd45688");
const unknownToLast = `the store has level ${NEWEST_LEVEL}, and this version of Cairn knows only levels up to 2`;
const commandLine = useCommandLine();
const unknown = `the store has level 99, and this version of Cairn knows only levels up to ${NEWEST_LEVEL}`;

let tables = 0;
const newTable = () => ({
  CAIRN_TABLE: `cairn-level-${process.pid}-${Date.now()}-${tables++}`,
  DYNAMODB_ENDPOINT: commandLine.endpoint,
});

async function start(wanted: ServiceWanted) {
  const service = await startService(wanted);
  onTestFinished(async () => void (await service.stop()));
  return { ...service, c: client(service.baseUrl) };
}

function newFolder() {
  const folder = mkdtempSync(join(tmpdir(), "cairn-level-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

describe("a table", () => {
  it("starts at the newest level if today's code creates it, and commit dd45688 refuses it", async () => {
    const env = newTable();
    const { c } = await start({ env });
    expect(expectOk(await c.storeStatus()).level).toBe(NEWEST_LEVEL);
    await expect(startService({ root: last, env })).rejects.toThrow(unknownToLast);
  });

  it("of commit 36adadd keeps the lowest level, even if it is empty, until an operator raises it", async () => {
    const env = newTable();
    await (await start({ root: old, env })).stop();
    const { c } = await start({ env });
    expect(expectOk(await c.storeStatus()).level).toBe(1);
    const memory = onSqlite(":memory:");
    onTestFinished(memory.close);
    const service = createService({ ...memory, ...onDynamodb(env.CAIRN_TABLE, env.DYNAMODB_ENDPOINT) });
    const call = service.openCall(() => 30_000);
    const refusal = await call.level.require(call, NEWEST_LEVEL, "a timer");
    expect(refusal && problemOf(refusal).statusCode).toBe(409);
    expect(refusal?.detail).toMatch(
      /^a timer needs a store of level \d, and this one has level 1: run `cairn store upgrade`/,
    );
    expect(await call.level.recent(call)).toBe(1);

    expect(await runCairn(["store", "upgrade"], env)).toMatchObject({
      code: 0,
      out: expect.stringContaining(`from level 1 to ${NEWEST_LEVEL}`),
    });
    // At once, although the process has the old level in its cache.
    expect(await call.level.require(call, NEWEST_LEVEL, "a timer")).toBeUndefined();
    expect(expectOk(await c.storeStatus()).level).toBe(NEWEST_LEVEL);
    expect((await runCairn(["store", "status"], env)).out).toMatch(new RegExp(`^level +${NEWEST_LEVEL}$`, "m"));
    expect(await runCairn(["store", "upgrade"], env)).toMatchObject({
      code: 0,
      out: expect.stringContaining("already"),
    });
  });

  it("gives its level to a replica, which can't be upgraded alone", async () => {
    const env = newTable();
    const replica = newTable().CAIRN_TABLE;
    await (await start({ root: old, env })).stop();
    await start({ env: { ...env, CAIRN_REPLICAS: replica } });
    expect((await runCairn(["store", "join", replica], env)).err).toBe("");
    expect(await loadLevel(commandLine.store(replica))).toBe(1);
    expect(await runCairn(["store", "upgrade", "--table", replica], env)).toMatchObject({
      code: 1,
      err: expect.stringContaining("gets its level from the primary"),
    });
    await runCairn(["store", "upgrade"], env);
    await expect.poll(() => loadLevel(commandLine.store(replica))).toBe(NEWEST_LEVEL);
  });

  it("of an unknown level is refused by the service and by each command, and stays unchanged", async () => {
    const env = newTable();
    const source = await commandLine.table(env.CAIRN_TABLE, { id: "a" }, [{ ...levelKey, l: 99 }]);
    await expect(startService({ env })).rejects.toThrow(unknown);
    for (const args of [["status"], ["upgrade"], ["repair"], ["promote"], ["shutdown"], ["identify", source]]) {
      expect(await runCairn(["store", ...args], env)).toMatchObject({ code: 1, err: expect.stringContaining(unknown) });
    }
    expect(await commandLine.store(env.CAIRN_TABLE).read(levelKey)).toMatchObject({ l: 99 });
  });
});

it("if commit 36adadd still runs at level 2, it refuses timers, and keeps a branch that holds one", async () => {
  const env = { ...newTable(), CAIRN_SCHEDULE_SECONDS: "3600" };
  await (await start({ root: last, env })).stop();
  const [{ c }, { c: earlier }] = [await start({ env }), await start({ root: old, env })];
  expectOk(await c.declare("reminders"), 201);
  const work = { timers: [scheduling("reminders", "k", 0)] };
  expectXa(await c.prepare("1.01.", work), "XA_OK");

  expect((await earlier.prepare("1.02.", work)).problem?.detail).toContain("timers is not a known field");
  for (const verb of ["commit", "rollback"] as const) expect((await earlier[verb]("1.01.")).status).toBe(500);
  expect(expectOk(await earlier.recovery()).unreadable).toHaveLength(1);
  expectXa(await c.commit("1.01."), "XA_OK");
  await expect.poll(() => bodiesOf(earlier, "reminders")).toEqual(["k"]);
  expect(expectOk(await timersOn(c, "reminders").list()).timers).toEqual([]);
});

it("a running service refuses calls within 30 s after a newer version has raised the level", async () => {
  let aheadMs = 0;
  const memory = onSqlite(":memory:", () => Date.now() + aheadMs);
  const service = await runService({ ...memory, sources: fileSources(memory.queues) }, { log() {} });
  onTestFinished(() => service.stop().finally(memory.close));
  const c = client(service.url);
  const queue = await newQueue(c, ["kept"]);
  await memory.store().commit([put(levelKey, { l: 99 })]);
  aheadMs += 30_000;

  expect((await c.acquire(queue)).problem).toMatchObject({ status: 503, detail: expect.stringContaining(unknown) });
  await expect(sqsClient(service.url).listQueues({})).rejects.toThrow(unknown);
  expectOk(await c.health());
  await memory.store().commit([put(levelKey, { l: NEWEST_LEVEL })]);
  expect(await bodiesOf(c, queue)).toEqual(["kept"]);
});

it("a raise that arrives late does not lower the level", async () => {
  const memory = onSqlite(":memory:");
  onTestFinished(memory.close);
  const store = memory.store();
  await store.commit([putLevel(NEWEST_LEVEL + 1, undefined, 0)]);
  expect((await store.commit([putLevel(NEWEST_LEVEL, undefined, 1)])).done).toBe(false);
  await expect(raiseLevel({ store, now: Date.now })).rejects.toThrow("knows only levels");
});

describe("a SQLite file", () => {
  const env = { DYNAMODB_ENDPOINT: undefined, SQS_ENDPOINT: undefined, CAIRN_TABLE: undefined };

  it("starts at the newest level if today's code creates it, and the releases refuse it", async () => {
    const dataDir = newFolder();
    const first = await start({ dataDir, env });
    const queue = await newQueue(first.c, ["kept"]);
    await first.stop();
    await expect(startService({ root: old, dataDir, env })).rejects.toThrow("views may not be indexed");
    await expect(startService({ root: last, dataDir, env })).rejects.toThrow(unknownToLast);
    const { c } = await start({ dataDir, env });
    expect([expectOk(await c.storeStatus()).level, await bodiesOf(c, queue)]).toEqual([NEWEST_LEVEL, ["kept"]]);
  });

  it("that exists is not new, even without records, and rises only as far as a feature needs", async () => {
    const dataDir = newFolder();
    onSqlite(join(dataDir, "cairn.sqlite")).close();
    const { c, stop } = await start({ dataDir, env });
    expect(expectOk(await c.storeStatus()).level).toBe(1);
    const queue = await newQueue(c);
    expectOk(await timersOn(c, queue).set("plain", { inSeconds: 3_600 }));
    await stop();
    const back = await start({ root: last, dataDir, env });
    expect(expectOk(await back.c.storeStatus()).level).toBe(2);
    expectOk(await timersOn(back.c, queue).get("plain"));
    await back.stop();
    const again = await start({ dataDir, env });
    expectOk(await timersOn(again.c, queue).set("a/b", { inSeconds: 3_600 }));
    expect(expectOk(await again.c.storeStatus()).level).toBe(3);
  });

  it("is raised by the command while no service runs, and commit dd45688 opens it up to level 2", async () => {
    const dataDir = newFolder();
    // The option outranks the variable.
    const store = (...args: string[]) => runCairn(["store", ...args, "--data", dataDir], newTable());
    const onFile = (...args: string[]) => store(...args, "--table=cairn");
    const refusal = (cause: string) => ({ code: 1, err: expect.stringContaining(cause) });
    expect(await onFile("upgrade")).toMatchObject(refusal("there is no table cairn"));
    const first = await start({ root: last, dataDir, env });
    const queue = await newQueue(first.c, ["kept"]);
    for (const verb of ["upgrade", "repair"]) expect(await onFile(verb)).toMatchObject(refusal("stop it first"));
    expect(await onFile("status", "--endpoint", commandLine.endpoint)).toMatchObject(refusal("leave out --endpoint"));
    expect((await onFile("status")).out).toMatch(/^level +1$/m);
    await first.stop();

    expect((await onFile("upgrade", "--level=2")).out).toContain("from level 1 to 2: versions before 0.2.0");
    const second = await start({ root: last, dataDir, env });
    expect(await onFile("upgrade", "--level=1")).toMatchObject({ code: 0, out: "the store has level 2 already\n" });
    await second.stop();
    expect((await onFile("upgrade")).out).toContain(`from level 2 to ${NEWEST_LEVEL}`);
    await expect(startService({ root: last, dataDir, env })).rejects.toThrow(unknownToLast);
    expect(await bodiesOf((await start({ dataDir, env })).c, queue)).toEqual(["kept"]);
  });

  it("beside a table elsewhere gets no level", async () => {
    const dataDir = newFolder();
    await (await start({ dataDir, env: { ...env, ...newTable(), CAIRN_TABLE: "beside" } })).stop();
    expect(hasRecords(join(dataDir, "beside.sqlite"))).toBe(false);
  });

  it("opens in commit 36adadd until a feature needs its level, and loses nothing when that release tries", async () => {
    const dataDir = newFolder();
    await (await start({ root: old, dataDir, env })).stop();
    const first = await start({ dataDir, env });
    const queue = await newQueue(first.c, ["kept"]);
    await first.stop();
    const back = await start({ root: old, dataDir, env });
    expect(await bodiesOf(back.c, queue)).toEqual(["kept"]);
    await back.stop();

    const file = onSqlite(join(dataDir, "cairn.sqlite"));
    const call = createService(file).openCall(() => 30_000);
    const write = (sk: string) => call.store.commit([put({ pk: "TEST", sk }, {})]);
    const [before, refusal, after] = await Promise.all([
      write("before"),
      call.level.require(call, NEWEST_LEVEL, "a timer"),
      Promise.resolve().then(() => write("during")),
    ]);
    expect([before.done, refusal, after.done, (await write("after")).done]).toEqual([true, undefined, true, true]);
    expect((await call.store.query({ pk: "TEST" })).items).toHaveLength(3);
    file.close();

    await expect(startService({ root: old, dataDir, env })).rejects.toThrow("views may not be indexed");
    const { c } = await start({ dataDir, env });
    expect(await bodiesOf(c, queue)).toEqual(["kept"]);
    expect(expectOk(await c.storeStatus()).level).toBe(NEWEST_LEVEL);
  });

  it("stays usable and unfenced if the fence can't be written", async () => {
    const path = join(newFolder(), "cairn.sqlite");
    const file = onSqlite(path);
    onTestFinished(file.close);
    const other = new DatabaseSync(path);
    onTestFinished(() => other.close());
    // With a view of a missing table, SQLite refuses to rename any table.
    other.exec("create view broken as select * from missing");
    const call = createService(file).openCall(() => 30_000);
    await expect(call.level.require(call, NEWEST_LEVEL, "a timer")).rejects.toThrow("missing");
    expect(await loadLevel(call.store)).toBe(1);
    other.exec("drop view broken");
    expect(await call.level.require(call, NEWEST_LEVEL, "a timer")).toBeUndefined();
  });

  it("takes its level along when its records move to the table engine, which replicas need", async () => {
    const dataDir = newFolder();
    const file = onSqlite(join(dataDir, "cairn.sqlite"));
    await raiseLevel({ store: file.store(), now: Date.now });
    file.close();
    const { c } = await start({ dataDir, env: { ...env, CAIRN_REPLICAS: "copy" } });
    expect(expectOk(await c.storeStatus()).level).toBe(NEWEST_LEVEL);
  });
});
