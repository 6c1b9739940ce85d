// tags: slow
/** With replicas, 0.11.0 kept the tables of a data folder in Dynoxide's file. These tests open such folders without Dynoxide. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { tryLock } from "../../../local/storage/data-folder.ts";
import { type Client, client } from "../../support/http/client.ts";
import { startService } from "../../support/servers/service.ts";
import { bodiesOf, countsOf, drain, enqueueBodies, expectOk, expectXa } from "../../support/steps/moves.ts";
import { runCairn } from "../cli/cairn.ts";
import { clockAhead } from "./serve-copy.ts";

const fixtures = join(import.meta.dirname, "../../support/fixtures/c0d72445-replicas");
const old = JSON.parse(readFileSync(join(fixtures, "facts.json"), "utf8"));
const JOBS = ["before the replicas", "grüße 🪨", "AP8=", "x".repeat(100_000)];

function unpack(name: "killed" | "promoted") {
  const scratch = mkdtempSync(join(tmpdir(), "cairn-upgrade-"));
  const dataDir = mkdtempSync(join(scratch, "data-"));
  onTestFinished(() => rmSync(scratch, { recursive: true }));
  execFileSync("tar", ["xzf", join(fixtures, `${name}.tar.gz`), "--no-same-owner", "-C", dataDir]);
  // Recovery sends a command again that has waited for some minutes, and the sessions last for an hour.
  const clock = clockAhead(Date.parse(old.writtenAt) + 1_800_000 - Date.now());
  const start = async (env: Readonly<Record<string, string>> = {}) => {
    const service = await startService({ dataDir, env: { ...clock, DYNAMODB_ENDPOINT: undefined, ...env } });
    onTestFinished(() => service.kill9());
    return { ...service, c: client(service.baseUrl) };
  };
  const cairn = (...args: readonly string[]) => runCairn(args, { ...clock, CAIRN_DATA: dataDir });
  const store = async (...args: readonly string[]): Promise<string> => {
    const { code, out, err } = await cairn("store", ...args);
    expect(code, err).toBe(0);
    return out;
  };
  return { scratch, dataDir, start, cairn, store };
}

async function expectWhole(c: Client, jobs = JOBS): Promise<void> {
  expect((await drain(c, "jobs")).map(({ body }) => body)).toEqual(jobs);
  expect(await countsOf(c, "from")).toEqual({ available: 0, leased: 0, held: 1 });
  expect((await c.recover()).map(({ xid }) => xid)).toEqual(["1.01."]);
  expectXa(await c.commit("1.01."), "XA_OK");
  expect(await bodiesOf(c, "to")).toEqual(["prepared"]);
  expect(await countsOf(c, "from")).toEqual({ available: 0, leased: 0, held: 0 });
  await expect.poll(async () => expectOk(await c.getSession("sender")).incompleteCommands).toBe("0");
  expect(await bodiesOf(c, "commands")).toEqual(["first", "second"]);
  expect(expectOk(await c.recovery()).unreadable).toEqual([]);
}

it("the folder of a killed service opens whole, and is imported only once", async () => {
  const { start } = unpack("killed");
  // Without recovery, only the folder's command queue can bring the commands to the worker.
  const first = await start({ CAIRN_SCHEDULE_SECONDS: "0" });
  const { storeId, changeCounter } = expectOk(await first.c.storeStatus());
  expect(storeId).toBe(old.storeId);
  expect(Number(changeCounter)).toBeGreaterThanOrEqual(Number(old.changeCounter));
  await expectWhole(first.c);
  await enqueueBodies(first.c, "jobs", ["new"]);
  await first.kill9();

  const second = await start();
  expect(await bodiesOf(second.c, "jobs")).toEqual(["new"]);
  expect([first.output(), second.output()].map((output) => output.match(/imported \d+/g)?.length)).toEqual([
    3,
    undefined,
  ]);
});

it("a start with its former settings says what to do, and changes nothing", async () => {
  const { dataDir, start } = unpack("killed");
  const files = () => readdirSync(dataDir).map((name) => [name, statSync(join(dataDir, name)).mtimeMs]);
  const before = files();
  await expect(start({ CAIRN_REPLICAS: "copy,far" })).rejects.toThrow(
    /needs DYNAMODB_ENDPOINT.* Leave the replicas out to serve the jobs in /,
  );
  expect(files()).toEqual(before);
});

it("a replica is served only after its promotion, and then opens whole", async () => {
  const { start, store } = unpack("killed");
  await expect(start({ CAIRN_TABLE: "copy" })).rejects.toThrow('the table "copy" is a replica');
  expect(await store("promote", "--table", "copy")).toContain("promoted");
  await expectWhole((await start({ CAIRN_TABLE: "copy", CAIRN_SCHEDULE_SECONDS: "1" })).c);
});

it("a replica that 0.11.0 has promoted and stopped is the newest store, and opens whole", async () => {
  const { start, store } = unpack("promoted");
  const report = await store("identify", "table:cairn", "table:copy", "table:far", "--json");
  expect(JSON.parse(report).bestSource).toBe("table:copy");
  const { c } = await start({ CAIRN_TABLE: "copy", CAIRN_SCHEDULE_SECONDS: "1" });
  await expectWhole(c, [...JOBS, "after the promotion"]);
});

it("a command imports it unless it is in use, and its replicas can leave, but not join", async () => {
  const { dataDir, start, cairn, store } = unpack("killed");
  const lock = tryLock(dataDir);
  expect(await cairn("store", "status")).toMatchObject({ code: 1, err: expect.stringContaining("stop it first") });
  lock?.close();

  expect(JSON.parse(await store("status", "--json")).storeId).toBe(old.storeId);
  expect(statSync(join(dataDir, "far.sqlite")).mode & 0o077).toBe(0);
  expect((await store("shutdown")).match(/is clean/g)).toHaveLength(3);
  await store("leave", "far");
  await store("leave", "copy");
  expect((await cairn("store", "join", "copy")).err).toContain("a data folder can't have replicas");
  await expectWhole((await start()).c);
});

it("a backup refuses it until it is imported, and then restores it whole", async () => {
  const { scratch, dataDir, start, cairn } = unpack("killed");
  const backup = join(scratch, "backup");
  expect((await cairn("backup", backup)).err).toContain("once to import it");
  await (await start()).stop();
  expect((await cairn("backup", backup)).code).toBe(0);
  rmSync(dataDir, { recursive: true });
  expect((await cairn("restore", backup)).code).toBe(0);
  const { c } = await start();
  await expectWhole(c);
  // `cairn reconcile` refuses a member of a cluster.
  expect(expectOk(await c.storeStatus()).members).toEqual([]);
});
