// tags: not-on-postgres-store not-on-dynamodb
/** How a server judges what a database has seen of its store. `system/reconcile/gone-back.test.ts` has real restores. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import type { Session, StoreStatus } from "../../../client/src/api.ts";
import { newGtrid } from "../../../client/src/coordinator/branch.ts";
import { Cairn } from "../../../client/src/index.ts";
import { withQuery } from "../../../client/src/query.ts";
import { EVIDENCE_NEEDED, withByte, xidOf } from "../../../client/src/xid-format.ts";
import { Tokens } from "../../../local/access/tokens.ts";
import { runService } from "../../../local/service.ts";
import { inMemory } from "../../../local/storage/memory.ts";
import { heldDetail } from "../../../shared/domain/restore.ts";
import { newFolder } from "../../system/disk/rig.ts";

const database = "0123456789abcdef";
const HOUR_MS = 3_600_000;
const [ADMIN, SHOP] = ["a".repeat(40), "b".repeat(40)];
const enqueue = [{ queue: "jobs", messages: [{ body: "a" }, { body: "b" }] }];

async function start(tokenFile?: string) {
  const storage = await inMemory(Date.now);
  let changes = 0;
  const parts = { ...storage, isTemporary: false, serverChanges: () => changes };
  const tokens = tokenFile === undefined ? undefined : await Tokens.open(tokenFile, () => {});
  const service = await runService(parts, { port: 0, tokens, scheduleSeconds: 0, shutdownMs: 0, log() {} });
  onTestFinished(() => service.stop().finally(storage.close));
  const cairn = new Cairn({ url: service.url, retryForMs: 0, token: ADMIN });
  const { connection } = new Cairn({ url: service.url, retryForMs: 0, token: SHOP });
  await cairn.queue("jobs").declare();
  const status = () => connection.call<StoreStatus>("GET", "/store/status");
  const { storeId: store } = await status();
  const headersOf = (fields: object) => ({
    "cairn-evidence": withQuery("", { store, database, epoch: 0, readMsAgo: 0, ...fields }).slice(1),
  });
  const verb = (name: string, gtrid: string, body = {}, headers = {}) =>
    connection.call("POST", `/dtx/${xidOf(gtrid)}/${name}`, { body, headers });
  return {
    connection,
    verb,
    failOver: () => changes++,
    isHeld: async () => (await status()).isHeld === true,
    prepare: (fields: object) =>
      verb("prepare", newGtrid(database), { enqueue }, headersOf(fields)).then(
        () => "prepared",
        (error: Error) => error.message,
      ),
    attach: (epoch: number) =>
      connection.call<Session>("PUT", `/sessions/db-${database}`, { body: {}, headers: headersOf({ epoch }) }),
  };
}

const commit = (gtrid = newGtrid(database)) => ({ gtrid, atMs: Date.now(), ageMs: 0 });

it("a commit that the store doesn't know holds it, and each database is checked once for each server", async () => {
  const { prepare, isHeld, failOver } = await start();
  expect([await prepare({}), await prepare(commit())]).toEqual(["prepared", "prepared"]);
  failOver();
  expect([await prepare(commit()), await isHeld()]).toEqual([heldDetail("gone-back"), true]);
  expect(await prepare({})).toBe(heldDetail("gone-back"));
});

it("a known commit doesn't vouch for an earlier one, unless the store may have forgotten that", async () => {
  const { prepare, verb, failOver } = await start();
  const [newest, known, lost] = [newGtrid(database), newGtrid(database), newGtrid(database)];
  for (const gtrid of [newest, known]) await verb("prepare", gtrid, { enqueue });
  const withLost = (ageMs: number) => ({
    ...commit(newest),
    earlier: `${known.slice(16)}.5_${lost.slice(16)}.${ageMs}`,
  });
  expect(await prepare(withLost(24 * HOUR_MS))).toBe("prepared");
  failOver();
  expect(await prepare(withLost(HOUR_MS))).toBe(heldDetail("gone-back"));
});

it("knows a branch in each state, also as a part of a pack", async () => {
  const { prepare, verb, failOver } = await start();
  const parts = [0, 1].map(() => [0, ["jobs"]]);
  const own = newGtrid(database);
  const [whole, unpacked] = [withByte(newGtrid(database), 2), withByte(newGtrid(database), 2)];
  const steps: readonly [gtrid: string, step: () => Promise<unknown>][] = [
    [own, () => verb("prepare", own, { enqueue })],
    [own, () => verb("heuristic", own, { outcome: "rollback" })],
    [own, () => verb("forget", own)],
    [withByte(whole, 1), () => verb("prepare", whole, { enqueue, parts })],
    [withByte(whole, 1), () => verb("commit", whole)],
    [withByte(unpacked, 0), () => verb("prepare", unpacked, { enqueue, parts })],
    [withByte(unpacked, 0), () => verb("commit", withByte(unpacked, 0))],
  ];
  for (const [gtrid, step] of steps) {
    await step();
    failOver();
    expect(await prepare(commit(gtrid))).toBe("prepared");
  }
});

it.each(["atMs", "ageMs"])("may have forgotten a commit that is old by its %s", async (field) => {
  const { prepare } = await start();
  const old = field === "atMs" ? Date.now() - 24 * HOUR_MS : 24 * HOUR_MS;
  expect(await prepare({ ...commit(), [field]: old })).toBe("prepared");
});

it("evidence from before the server's start proves neither a loss nor that there is none", async () => {
  const { prepare, isHeld } = await start();
  const old = { readMsAgo: HOUR_MS };
  expect(await prepare(old)).toBe(EVIDENCE_NEEDED);
  expect(await prepare({ ...old, final: true })).toBe("prepared");
  expect([await prepare({ ...old, final: true, ...commit() }), await isHeld()]).toEqual([EVIDENCE_NEEDED, false]);
});

it("the database of another store is refused, and holds nothing", async () => {
  const { prepare, isHeld } = await start();
  expect([await prepare({ ...commit(), store: "other" }), await isHeld()]).toEqual([
    expect.stringContaining("no longer has the store"),
    false,
  ]);
});

it("a token for single queues stops only its own database", async () => {
  const file = join(newFolder(), "tokens");
  writeFileSync(file, `${ADMIN} name=admin\n${SHOP} name=shop send=jobs\n`, { mode: 0o600 });
  const { prepare, isHeld } = await start(file);
  expect([await prepare(commit()), await isHeld()]).toEqual([expect.stringContaining("can't hold the store"), false]);
});

it("a session that is behind its database holds the store, unless it had ended", async () => {
  const { attach, connection, failOver, isHeld } = await start();
  expect(await attach(5)).toMatchObject({ epoch: 6 });
  await connection.call("DELETE", `/sessions/db-${database}`);
  failOver();
  expect(await attach(9)).toMatchObject({ epoch: 10 });
  failOver();
  await expect(attach(11)).rejects.toThrow(heldDetail("gone-back"));
  expect(await isHeld()).toBe(true);
});

it.each([
  { database: "x" },
  { epoch: -1 },
  commit(newGtrid("f".repeat(16))),
  { earlier: "a.1" },
  { earlier: "ab.1_".repeat(101) },
])("refuses %j", async (fields) => {
  expect(await (await start()).prepare(fields)).toMatch(/^headers\.Cairn-Evidence/);
});
