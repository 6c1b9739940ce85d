// tags: nightly
import { randomBytes } from "node:crypto";
import {
  copyFileSync,
  existsSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { gzipSync } from "node:zlib";
import { expect, it, onTestFinished, vi } from "vitest";
import { backUp } from "../../../cli/backup/backup.ts";
import { changing } from "../../../cli/backup/copy.ts";
import { restore } from "../../../cli/backup/restore.ts";
import { Cairn } from "../../../client/src/index.ts";
import { tryLock } from "../../../local/storage/data-folder.ts";
import { loadRestore } from "../../../shared/broker/restore/backup-time.ts";
import { FORMAT } from "../../../shared/domain/format.ts";
import { backupAt } from "../../../shared/domain/restore.ts";
import { putFormat } from "../../../shared/records/format.ts";
import { setRestore } from "../../../shared/records/store.ts";
import { onSqlite } from "../../../shared/runtime/sqlite.ts";
import { client } from "../../support/http/client.ts";
import { eventually } from "../../support/poll.ts";
import {
  begin,
  bodiesOf,
  countsOf,
  drain,
  enqueueBodies,
  expectOk,
  expectOther,
  expectRefused,
  expectXa,
  take,
} from "../../support/steps/moves.ts";
import { runCairn } from "../cli/cairn.ts";
import { newFolder, serviceOn } from "./rig.ts";

const succeeds = async (args: string[], env = {}): Promise<string> => {
  const { code, out, err } = await runCairn(args, env);
  expect({ code, err }).toEqual({ code: 0, err: "" });
  return out;
};

const fails = async (args: string[], text: string): Promise<void> =>
  expect(await runCairn(args)).toEqual({ code: 1, out: "", err: expect.stringContaining(text) });

it("a backup taken under load restores whole, with its prepared branches", async () => {
  const [dataDir, restored, backup] = [newFolder(), join(newFolder(), "new"), join(newFolder(), "backup")];
  const original = await serviceOn(dataDir);
  const kinds = ["small", "large", "transient", "stored"];
  for (const queue of [...kinds, "left", "right", "in", "out"]) expectOk(await original.c.declare(queue), 201);
  await enqueueBodies(original.c, "in", ["to commit", "to roll back"]);
  for (const [i, { deliveryId, body }] of (await take(original.c, "in", 2)).entries()) {
    const work = { accept: [deliveryId], enqueue: [{ queue: "out", messages: [{ body }] }] };
    expectXa(await original.c.prepare(`1.0${i}.`, work), "XA_OK");
  }
  const session = await original.c.attached("sender", 3_600);
  const answered = new Map([...kinds, "left"].map((kind) => [kind, [] as string[]]));
  let isLoaded = true;
  const load = [...answered].map(async ([kind, bodies]) => {
    while (isLoaded) {
      const body = randomBytes(kind === "large" ? 10_000 : 8).toString("hex");
      const messages = [{ body, ...(kind === "transient" && { deliveryMode: "transient" as const }) }];
      const enqueue = ["left", "right"].map((queue) => ({ queue, messages }));
      const answer = await (kind === "left"
        ? original.c.commit(`2.${body}.`, { onePhase: true, enqueue })
        : (kind === "stored" ? session.later : original.c).enqueue(kind, messages));
      expect(answer.problem).toBeUndefined();
      bodies.push(body);
    }
  });
  const fewest = () => Math.min(...[...answered.values()].map(({ length }) => length));
  await expect.poll(fewest, { timeout: 120_000 }).toBeGreaterThan(10);
  // The load may stall for as long as a backup takes.
  const before = await eventually(async () => {
    const [earlier, fewestBefore] = [structuredClone(answered), fewest()];
    rmSync(backup, { force: true });
    const ran = await runCairn(["backup", backup], { CAIRN_DATA: dataDir });
    if (ran.code === 0) expect(fewest()).toBeGreaterThan(fewestBefore);
    return { ran, answered: earlier };
  });
  expect(before.ran).toMatchObject({ code: 0, err: "" });
  isLoaded = false;
  await Promise.all(load);
  await original.kill9();
  expect(statSync(backup).mode & 0o777).toBe(0o600);
  expect(readdirSync(join(backup, ".."))).toEqual(["backup"]);

  expect(await succeeds(["restore", backup, "--data", restored])).toContain("transactions prepared: 2,");
  expect(readdirSync(restored)).toEqual(["cairn.sqlite", "lock.db"]);
  const { c } = await serviceOn(restored);
  const commands = new DatabaseSync(join(restored, "cairn.sqlite"), { readOnly: true, timeout: 30_000 });
  await expect.poll(() => commands.prepare("SELECT * FROM messages").all(), { timeout: 120_000 }).toEqual([]);
  commands.close();
  const found = new Map<string, string[]>();
  for (const queue of [...answered.keys(), "right"]) {
    const counts = await countsOf(c, queue);
    found.set(
      queue,
      (await drain(c, queue)).map(({ body }) => body),
    );
    expect(counts, queue).toEqual({ available: found.get(queue)?.length, leased: 0, held: 0 });
  }
  for (const [queue, bodies] of answered) {
    const kept = found.get(queue) ?? [];
    expect(kept.length, queue).toBeGreaterThanOrEqual(before.answered.get(queue)?.length ?? Number.NaN);
    expect(kept, queue).toEqual(bodies.slice(0, kept.length));
  }
  expect(found.get("right")).toEqual(found.get("left"));

  expect((await c.recover()).map(({ xid }) => xid).toSorted()).toEqual(["1.00.", "1.01."]);
  expect(await countsOf(c, "in")).toEqual({ available: 0, leased: 0, held: 2 });
  expectXa(await c.commit("1.00."), "XA_OK");
  expectXa(await c.rollback("1.01."), "XA_OK");
  expect([await bodiesOf(c, "in"), await bodiesOf(c, "out")]).toEqual([["to roll back"], ["to commit"]]);
});

it("after a restore, no client commits half of a branch, and no other store counts as equal", async () => {
  const [dataDir, folder] = [newFolder(), newFolder()];
  const [backup, exported] = [join(folder, "backup"), join(folder, "original.json")];
  const original = await serviceOn(dataDir);
  let url = original.baseUrl;
  const c = client(() => url);
  for (const queue of ["in", "out"]) expectOk(await c.declare(queue), 201);
  await enqueueBodies(c, "in", ["leased"]);
  const [active, detached] = [await c.attached("active", 3_600), await c.attached("detached", 3_600)];
  await take(active, "in");
  await enqueueBodies(await begin(active, "1.01.", 3_600), "out", ["first half"]);
  await enqueueBodies(await begin(detached, "1.02.", 3_600), "out", ["first half"]);
  expectXa(await detached.end("1.02."), "XA_OK");
  expectOk(await detached.detach("detached"), 204);
  await succeeds(["store", "export", exported], { CAIRN_DATA: dataDir });
  const status = expectOk(await c.storeStatus());
  await succeeds(["backup", backup, "--data", dataDir]);
  await enqueueBodies(active.within("1.01."), "out", ["second half"]);
  await original.stop();

  const restored = join(folder, "new");
  expect(await succeeds(["restore", backup], { CAIRN_DATA: restored })).toContain("rolled back: 2; sessions ended: 1");
  const identified = await runCairn(["store", "identify", exported, "table:cairn"], { CAIRN_DATA: restored });
  expect(identified).toMatchObject({ code: 2, out: expect.stringContaining("cannot be compared") });
  url = (await serviceOn(restored)).baseUrl;
  const { storeId, changeCounter } = expectOk(await c.storeStatus());
  expect(storeId).toBe(status.storeId);
  expect(BigInt(changeCounter)).toBeGreaterThan(BigInt(status.changeCounter) + 10n ** 12n);
  expectRefused(await active.end("1.01."), "session-fenced");
  const again = await c.attached("active");
  for (const xid of ["1.01.", "1.02."]) expectOther(await again.prepare(xid), "rollback-only", "XA_RBROLLBACK");
  expect(await bodiesOf(c, "out")).toEqual([]);
  expect(await drain(c, "in")).toMatchObject([{ body: "leased", redelivered: true }]);
});

it("a restored service says from when its backup is: at its start, in its status, and in a metric", async () => {
  const [dataDir, restored, backup] = [newFolder(), newFolder(), join(newFolder(), "backup")];
  const original = await serviceOn(dataDir);
  expectOk(await original.c.declare("orders"), 201);
  const beforeMs = Date.now();
  await succeeds(["backup", backup, "--data", dataDir]);
  const afterMs = Date.now();
  const said = await succeeds(["restore", backup, "--data", restored]);
  const service = await serviceOn(restored);
  const metricOf = async ({ baseUrl }: typeof service) =>
    /^cairn_restored_backup_timestamp_seconds (.*)/m.exec(await (await fetch(`${baseUrl}/metrics`)).text())?.[1];

  const { restore } = expectOk(await service.c.storeStatus());
  const backupMs = Date.parse(restore?.backupAt ?? "");
  expect([beforeMs <= backupMs, backupMs <= afterMs, afterMs <= Date.parse(restore?.restoredAt ?? "")]).toEqual([
    true,
    true,
    true,
  ]);
  for (const text of [said, service.output()]) expect(text).toContain(`The backup is from ${restore?.backupAt}. Jobs`);
  expect(Number(await metricOf(service))).toBe(backupMs / 1_000);
  expect(await succeeds(["store", "status"], { CAIRN_DATA: restored })).toMatch(
    new RegExp(`^backupAt +${restore?.backupAt}$`, "m"),
  );
  expect([expectOk(await original.c.storeStatus()).restore, await metricOf(original)]).toEqual([undefined, undefined]);
});

it("a server treats a backup that was copied back as cairn restore does, but only once", async () => {
  const [dataDir, copied, backup] = [newFolder(), newFolder(), join(newFolder(), "backup")];
  const original = await serviceOn(dataDir);
  expectOk(await original.c.declare("orders"), 201);
  await enqueueBodies(await begin(await original.c.attached("sender", 3_600), "1.01.", 3_600), "orders", ["half"]);
  await backUp(backup, { data: dataDir }, false);
  copyFileSync(backup, join(copied, "cairn.sqlite"));

  const first = await serviceOn(copied);
  const status = expectOk(await first.c.storeStatus());
  expect(status.restore).toMatchObject({ isExact: true, restoredAt: expect.any(String) });
  // No database keeps a log for it, so there is nothing to wait for.
  expect(status).not.toHaveProperty("holdReason");
  expectOther(await first.c.prepare("1.01."), "rollback-only", "XA_RBROLLBACK");
  await first.stop();
  expect(expectOk(await (await serviceOn(copied)).c.storeStatus()).restore).toEqual(status.restore);
});

it("a backup of a backup that was copied back has the time of the first, until a server has started on it", async () => {
  const [data, backup] = [await folderWith(), join(newFolder(), "backup")];
  const first = backupAt(Date.now() - 3_600_000);
  await changing(join(data, "cairn.sqlite"), (store) => store.commit([setRestore(first)]));
  const timeOfBackup = async () => {
    await backUp(backup, { data }, true);
    return (await changing(backup, loadRestore))?.backupAtMs;
  };

  expect(await timeOfBackup()).toBe(first.backupAtMs);
  await (await serviceOn(data)).stop();
  expect(await timeOfBackup()).toBeGreaterThan(first.backupAtMs);
});

it("nothing opens a backup that was copied over a killed server's file, while that file's log is left", async () => {
  const [data, backup] = [newFolder(), join(newFolder(), "backup")];
  const file = join(data, "cairn.sqlite");
  const killed = await serviceOn(data);
  expectOk(await killed.c.declare("orders"), 201);
  await enqueueBodies(killed.c, "orders", ["early"]);
  await backUp(backup, { data }, false);
  await enqueueBodies(killed.c, "orders", ["late"]);
  await killed.kill9();
  copyFileSync(backup, file);

  const refusal = "cairn.sqlite-wal is the log of another file";
  await expect(serviceOn(data).then(() => "started")).rejects.toThrow(refusal);
  await expect(backUp(backup, { data }, true)).rejects.toThrow(refusal);
  await fails(["store", "status", "--data", data], refusal);
  await fails(["reconcile", "--since", "1h", "--data", data], refusal);
  expect(readFileSync(file).equals(readFileSync(backup))).toBe(true);

  rmSync(`${file}-wal`);
  expect(await bodiesOf((await serviceOn(data)).c, "orders")).toEqual(["early"]);
});

it("a server leaves a backup alone in which an earlier one has worked", async () => {
  const dataDir = newFolder();
  const earlier = await serviceOn(dataDir);
  expectOk(await earlier.c.declare("orders"), 201);
  await enqueueBodies(earlier.c, "orders", ["newer"]);
  await new Cairn({ url: earlier.baseUrl }).connection.call("PUT", "/sessions/db-0123456789abcdef", {
    body: {},
    headers: { "cairn-redo-log": "on" },
  });
  await earlier.stop();
  await changing(join(dataDir, "cairn.sqlite"), (store) =>
    store.commit([setRestore(backupAt(Date.now() - 86_400_000))]),
  );

  const status = expectOk(await (await serviceOn(dataDir)).c.storeStatus());
  expect(status.restore).toMatchObject({ restoredAt: null });
  expect(status).not.toHaveProperty("holdReason");
});

/** A data folder of a stopped service, with one record of this format. */
const folderWith = async (format = FORMAT, table = "cairn"): Promise<string> => {
  const dataDir = newFolder();
  const parts = onSqlite(join(dataDir, `${table}.sqlite`));
  await parts.store().commit([putFormat(format, undefined, 0)]);
  await parts.queues.commands.send([{ group: "g", id: "1", body: "waiting" }]);
  parts.close();
  return dataDir;
};

it("a backup has the command queue, and takes the table that is named", async () => {
  const [dataDir, restored, backup] = [await folderWith(FORMAT, "shop"), newFolder(), join(newFolder(), "b")];
  await succeeds(["backup", backup, "--data", dataDir], { CAIRN_TABLE: "shop" });
  await succeeds(["restore", backup, "--data", restored, "--table", "other"]);
  const parts = onSqlite(join(restored, "other.sqlite"));
  const taking = parts.queues.commands.take();
  parts.queues.commands.close();
  expect((await taking)?.body).toBe("waiting");
  parts.close();
});

it("a backup replaces no file unasked, and never a live one", async () => {
  const [data, folder] = [await folderWith(), newFolder()];
  const forced = (file: string, table = "cairn") => backUp(join(folder, file), { data, table }, true);
  writeFileSync(join(folder, "old"), "kept");
  symlinkSync(data, join(folder, "link"));
  const other = onSqlite(join(folder, "other.sqlite"));
  await fails(["backup", join(folder, "old"), "--data", data], "exists: choose another name, or add --force");
  await expect(forced("link/cairn.sqlite")).rejects.toThrow("is in the data folder");
  await expect(forced("other.sqlite")).rejects.toThrow("is in use");
  await expect(forced(".")).rejects.toThrow("is not a regular file");
  await expect(forced("missing/new")).rejects.toThrow("there is no folder");
  await expect(forced("new", "typo")).rejects.toThrow("there is no table typo");
  other.close();
  expect(readdirSync(folder)).toEqual(["link", "old", "other.sqlite"]);
  expect(readFileSync(join(folder, "old"), "utf8")).toBe("kept");
});

it("a backup says so if the service keeps its table elsewhere", async () => {
  const backup = join(newFolder(), "backup");
  vi.stubEnv("DYNAMODB_ENDPOINT", "http://127.0.0.1:1");
  onTestFinished(() => void vi.unstubAllEnvs());
  await expect(backUp(backup, {}, false)).rejects.toThrow("DYNAMODB_ENDPOINT is set");
  const empty = newFolder();
  onSqlite(join(empty, "cairn.sqlite")).close();
  expect(await runCairn(["backup", backup, "--data", empty])).toMatchObject({
    code: 0,
    err: expect.stringContaining("the backup is empty"),
  });
});

it("a restore replaces no data, and takes only a whole backup that it understands", async () => {
  const [used, folder] = [await folderWith(), newFolder()];
  const [backup, data, bad] = [join(folder, "backup"), join(folder, "fresh"), join(folder, "bad")];
  await backUp(backup, { data: used }, false);
  await fails(["restore", backup, "--data", used], "has data already");
  await expect(restore(bad, { data })).rejects.toThrow("there is no file");
  const whole = readFileSync(backup);
  for (const content of ["", "some text", whole.subarray(0, -4096), Buffer.from(whole).fill(0, 8192, 12_288)]) {
    writeFileSync(bad, content);
    await expect(restore(bad, { data })).rejects.toThrow("is not a readable backup");
  }
  writeFileSync(bad, gzipSync(whole));
  await expect(restore(bad, { data })).rejects.toThrow(/^(?!.*permissions).*compressed, unpack it first/);
  expect(existsSync(data)).toBe(false);
  await expect(restore(join(await folderWith(FORMAT + 1), "cairn.sqlite"), { data })).rejects.toThrow("format");
  expect(readdirSync(data)).toEqual(["lock.db"]);
  const lock = tryLock(data);
  await expect(restore(backup, { data })).rejects.toThrow("stop it first");
  lock?.close();
  writeFileSync(join(data, "cairn.sqlite-wal"), "left over");
  await expect(restore(backup, { data })).rejects.toThrow("has data already");
});
