// tags: nightly
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { embedCairn } from "../../../local/index.ts";
import { runService } from "../../../local/service.ts";
import { hasRecords } from "../../../local/storage/engine-files.ts";
import { fileSources } from "../../../local/triggers/file-source.ts";
import { loadFormat } from "../../../shared/broker/base/format.ts";
import { changeHold, loadHold } from "../../../shared/broker/restore/hold.ts";
import { FIRST_FORMAT, FORMAT } from "../../../shared/domain/format.ts";
import type { Hold } from "../../../shared/domain/restore.ts";
import { putFormat } from "../../../shared/records/format.ts";
import { formatKey } from "../../../shared/records/keys.ts";
import { put } from "../../../shared/records/write.ts";
import { onSqlite } from "../../../shared/runtime/sqlite.ts";
import type { ScannableStore } from "../../../shared/store/port.ts";
import { sqsClient } from "../../api/sqs/support.ts";
import { client } from "../../support/http/client.ts";
import { type ServiceWanted, startService } from "../../support/servers/service.ts";
import { bodiesOf, expectOk, newQueue } from "../../support/steps/moves.ts";
import { isFull } from "../../support/suite/size.ts";
import { allRecords } from "../../support/tables/all-records.ts";
import { runCairn, useCommandLine } from "../cli/cairn.ts";
import { HELD, type Kind, lastRelease, releases } from "./releases.ts";
import { copiesSince, serve, useCopies } from "./serve-copy.ts";

const commandLine = useCommandLine();
const copies = useCopies();
const kinds: readonly Kind[] = ["SQLite file", "table", "store in PostgreSQL"];
const newer = `the store has format 99, and this version of Cairn knows only formats up to ${FORMAT}: install the newer version`;
const env = { DYNAMODB_ENDPOINT: undefined, SQS_ENDPOINT: undefined, CAIRN_TABLE: undefined };

let tables = 0;
const newTable = () => ({
  CAIRN_TABLE: `cairn-format-${process.pid}-${Date.now()}-${tables++}`,
  DYNAMODB_ENDPOINT: commandLine.endpoint,
});

async function start(wanted: ServiceWanted) {
  const service = await startService(wanted);
  onTestFinished(async () => void (await service.stop()));
  return { ...service, c: client(service.baseUrl) };
}

function newFolder() {
  const folder = mkdtempSync(join(tmpdir(), "cairn-format-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

/** Without timers and scheduled tasks. */
async function serveMemory(clock?: () => number) {
  const memory = onSqlite(":memory:", clock);
  const storage = { ...memory, sources: fileSources(memory.queues) };
  const service = await runService(storage, { scheduleSeconds: 0, log() {} });
  onTestFinished(() => service.stop().finally(memory.close));
  return { ...service, c: client(service.url), store: memory.store() };
}

describe("an older format", () => {
  it("stays during reads, and is raised by the first call that may write", async () => {
    const { c, store } = await serveMemory();
    expect(expectOk(await c.storeStatus()).format).toBe(FIRST_FORMAT);
    await c.recover();
    expect(await loadFormat(store)).toBe(FIRST_FORMAT);

    await Promise.all([newQueue(c), newQueue(c)]);
    expect(expectOk(await c.storeStatus()).format).toBe(FORMAT);
  });

  it.each(copiesSince(isFull ? releases[0] : lastRelease))(
    "of a %s of %s is raised when work goes on",
    async (kind, release) => {
      const { c } = await copies.serve(kind, release);
      expect(await bodiesOf(c, await newQueue(c, ["new"]))).toEqual(["new"]);
      expect(expectOk(await c.storeStatus()).format).toBe(FORMAT);
    },
  );

  it.each(kinds)("of a held %s is raised by the scheduled tasks, and the hold stays", async (kind) => {
    const { c, runSchedule } = await serve(await copies.copy(kind, lastRelease, HELD));
    await runSchedule();
    expect(expectOk(await c.storeStatus())).toMatchObject({ format: FORMAT, isHeld: true });
  });

  it("is not raised by a late write that would undo a change of the hold", async () => {
    const { store } = await serveMemory();
    const late = putFormat(FORMAT, await store.read(formatKey), 0);
    const hold = { any: "hold" } as unknown as Hold;
    await changeHold(store, hold, 1);

    expect((await store.commit([late])).done).toBe(false);
    expect([await loadFormat(store), await loadHold(store)]).toEqual([FORMAT, hold]);
  });

  it("needs no command, and cairn store upgrade says so", async () => {
    const err = expect.stringContaining("Cairn raises the store's format itself: leave it out");
    expect(await runCairn(["store", "upgrade", "--level", "5", "--data", newFolder()])).toMatchObject({ code: 1, err });
  });
});

describe("a newer format", () => {
  const refusal = { code: 1, err: expect.stringContaining(newer) };

  /** Gives the store that format. Returns a check that no record has changed since. */
  async function makeNewer(store: ScannableStore): Promise<() => Promise<void>> {
    await store.commit([put(formatKey, { l: 99 })]);
    const before = await allRecords(store);
    return async () => expect(await allRecords(store)).toEqual(before);
  }

  async function newerCopy(kind: Kind) {
    const { open, flags } = await copies.copy(kind, lastRelease, HELD);
    const storage = await open();
    onTestFinished(storage.close);
    return { flags, expectUnchanged: await makeNewer(storage.store()) };
  }

  const reconcile = () => ["reconcile", "--from", copies.postgres.url];

  it("of a SQLite file is refused by the service and the commands, which change nothing", async () => {
    const { flags, expectUnchanged } = await newerCopy("SQLite file");
    await expect(startService({ dataDir: String(flags[1]), env })).rejects.toThrow(newer);
    for (const args of [["store", "status"], ["store", "repair"], ["backup", join(newFolder(), "b")], reconcile()]) {
      expect(await runCairn([...args, ...flags]), args.join(" ")).toMatchObject(refusal);
    }
    await expectUnchanged();
  });

  it("in PostgreSQL is refused by the service, an application and the commands, which change nothing", async () => {
    const { flags, expectUnchanged } = await newerCopy("store in PostgreSQL");
    await expect(startService({ env: { ...env, CAIRN_DATABASE: copies.postgres.url } })).rejects.toThrow(newer);
    await expect(embedCairn(copies.postgres.pool)).rejects.toThrow(newer);
    for (const args of [["store", "status"], ["queues"], ["declare", "mails"], reconcile()]) {
      expect(await runCairn([...args, ...flags]), args.join(" ")).toMatchObject(refusal);
    }
    await expectUnchanged();
  });

  it("of a table is refused by the service and the commands, which change nothing", async () => {
    const table = newTable();
    const source = await commandLine.table(table.CAIRN_TABLE, { id: "a" }, []);
    const expectUnchanged = await makeNewer(commandLine.store(table.CAIRN_TABLE));
    await expect(startService({ env: table })).rejects.toThrow(newer);
    for (const args of [["status"], ["repair"], ["promote"], ["shutdown"], ["identify", source]]) {
      expect(await runCairn(["store", ...args], table), args.join(" ")).toMatchObject(refusal);
    }
    await expectUnchanged();
  });

  it("makes a running service refuse its calls and tasks within 30 s", async () => {
    let aheadMs = 0;
    const { c, url, store, runSchedule } = await serveMemory(() => Date.now() + aheadMs);
    const queue = await newQueue(c, ["kept"]);
    const expectUnchanged = await makeNewer(store);
    aheadMs += 30_000;

    for (const { problem } of [await c.acquire(queue), await c.storeStatus()]) {
      expect(problem).toMatchObject({ status: 503, detail: expect.stringContaining(newer) });
    }
    await expect(sqsClient(url).listQueues({})).rejects.toThrow(newer);
    await runSchedule();
    expectOk(await c.health());
    await expectUnchanged();
    await store.commit([put(formatKey, { l: FORMAT })]);
    expect(await bodiesOf(c, queue)).toEqual(["kept"]);
  });

  it("is not lowered by a process that has read an older one", async () => {
    const { c, store } = await serveMemory();
    const expectUnchanged = await makeNewer(store);
    expect((await store.commit([putFormat(FORMAT, undefined, 1)])).done).toBe(false);
    expect((await c.acquire("any")).problem).toMatchObject({ status: 503, detail: expect.stringContaining(newer) });
    await expectUnchanged();
  });
});

describe("a SQLite file", () => {
  it("beside a table elsewhere gets no format", async () => {
    const dataDir = newFolder();
    await (await start({ dataDir, env: { ...env, ...newTable(), CAIRN_TABLE: "beside" } })).stop();
    expect(hasRecords(join(dataDir, "beside.sqlite"))).toBe(false);
  });
});
