// tags: slow not-on-postgres-store not-on-dynamodb
/** What a client tells a server about its database. A commit record without a branch stands for a transaction that the store has lost. */
import { createPool } from "mysql2/promise";
import pg from "pg";
import { describe, expect, it, onTestFinished } from "vitest";
import { newGtrid } from "../../../client/src/coordinator/branch.ts";
import { Cairn } from "../../../client/src/index.ts";
import { withMysql } from "../../../client/src/mysql.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { withByte, xidOf } from "../../../client/src/xid-format.ts";
import { runService } from "../../../local/service.ts";
import { inMemory } from "../../../local/storage/memory.ts";
import { startProxy } from "../../support/http/proxy.ts";
import { useMysql } from "../../support/mysql.ts";
import { wait } from "../../support/poll.ts";
import { usePostgres } from "../../support/postgres.ts";
import { gateTo } from "../../system/cli/relay.ts";
import { type Application, newDatabase, newName } from "../../system/reconcile/site.ts";

const postgres = usePostgres();
const mysql = useMysql("mariadb");
const GONE_BACK = /has gone back/;
const READS_EVIDENCE = /as newest on true/;
/** Longer than a prepare waits for a read. */
const SLOW_MS = 700;

type Db = Application["db"];

async function newMysqlDatabase(): Promise<string> {
  const name = newName();
  await mysql.pool.query(`create database ${name}`);
  return Object.assign(new URL(mysql.server.url), { pathname: `/${name}` }).href;
}

describe.each(["postgres", "mysql"])("%s", (kind) => {
  async function begin() {
    const storage = await inMemory(Date.now);
    let changes = 0;
    const parts = { ...storage, isTemporary: false, serverChanges: () => changes };
    const service = await runService(parts, { port: 0, scheduleSeconds: 0, shutdownMs: 0, log() {} });
    onTestFinished(() => service.stop().finally(storage.close));
    const proxy = await startProxy(service.url);
    const gate = await gateTo(await (kind === "mysql" ? newMysqlDatabase() : newDatabase(postgres)));
    const start = async (): Promise<Db> => {
      const cairn = new Cairn({ url: proxy.url, retryForMs: 0 });
      const options = { recoverEverySeconds: 0, outbox: false, onError() {} };
      const pool =
        kind === "mysql"
          ? createPool({ uri: gate.url })
          : new pg.Pool({ connectionString: gate.url }).on("error", () => {});
      onTestFinished(() => cairn.stop({ withinMs: 100 }).finally(() => pool.end().catch(() => {})));
      if (pool instanceof pg.Pool) return withPostgres(cairn, pool, options);
      return (await withMysql(cairn, pool, { recoverEverySeconds: 0, onError() {} })) as unknown as Db;
    };
    const cairn = new Cairn({ url: service.url });
    await cairn.queue("jobs").declare();
    const db = await start();
    const id = await db.databaseId();
    const table = `${kind === "mysql" ? "" : "cairn."}cairn_transactions`;
    const record = async (...gtrids: readonly string[]): Promise<void> => {
      const rows = gtrids.map((gtrid) => `('${gtrid}', 'committed', '')`);
      await db.transaction((tx) => tx.query(`insert into ${table} (gtrid, outcome, jobs) values ${rows.join()}`));
    };
    /** Keeps the next read from the database while `work` runs, and then breaks its connection. */
    const troubled = async (ms: number, work: () => Promise<unknown>): Promise<unknown> => {
      const swallowed = gate.swallow("request", READS_EVIDENCE);
      const outcome = work().then(() => "succeeded", String);
      await swallowed;
      await Promise.race([outcome, wait(ms)]);
      gate.close();
      gate.open();
      return outcome;
    };
    return { cairn, proxy, gate, db, id, start, record, troubled, failOver: () => changes++ };
  }

  const change = (db: Db): Promise<unknown> => db.transaction((tx) => tx.cancelTimer("jobs", "none"));

  it.each([
    ["slow", SLOW_MS],
    ["failed", 0],
  ])("prepares nothing after a %s first read", async (_, ms) => {
    const { id, start, record, troubled } = await begin();
    await record(newGtrid(id));
    expect(await troubled(ms, () => start().catch(start).then(change))).toMatch(GONE_BACK);
  });

  it("recovers nothing without the read that a new server asks for", async () => {
    const { db, id, record, troubled, failOver } = await begin();
    await record(newGtrid(id));
    failOver();
    expect(await troubled(SLOW_MS, () => db.recover())).not.toBe("succeeded");
    await expect(db.recover()).rejects.toThrow(GONE_BACK);
  });

  it("shows all that it remembers with each prepare while a read hangs", async () => {
    const { db, id, gate, start, record, failOver } = await begin();
    await change(db);
    await record(newGtrid(id));
    await change(db);
    const running = await start();
    failOver();
    void gate.swallow("request", READS_EVIDENCE);
    // A recovery in the background may already have held the store.
    for (let i = 0; i < 2; i++) await expect(change(running)).rejects.toThrow(/must first compare|has gone back/);
    gate.close();
  });

  it("shows a loss behind 99 packs that were prepared before it, and committed after it", async () => {
    const { cairn, id, start, record } = await begin();
    const packs = Array.from({ length: 99 }, () => withByte(newGtrid(id), 2));
    const enqueue = [{ queue: "jobs", messages: [{ body: "a" }, { body: "b" }] }];
    const body = { enqueue, parts: [0, 1].map(() => [0, ["jobs"]]) };
    for (const pack of packs) await cairn.connection.call("POST", `/dtx/${xidOf(pack)}/prepare`, { body });
    await record(newGtrid(id));
    await record(...packs.flatMap((pack) => [withByte(pack, 0), withByte(pack, 1)]));
    await expect(start().then(change)).rejects.toThrow(GONE_BACK);
  });

  it("sends its earlier records once to a new server, and to no other", async () => {
    const { proxy, db, start, failOver } = await begin();
    for (let i = 0; i < 3; i++) await change(db);
    const counts: number[] = [];
    proxy.rule = (_, { headers: { "cairn-evidence": header } }) => {
      if (header) counts.push(new URLSearchParams(String(header)).get("earlier")?.split("_").length ?? 0);
      return undefined;
    };
    await start().then(change);
    failOver();
    for (let i = 0; i < 2; i++) await change(db);
    expect(counts).toEqual([0, 0, 3, 0]);
  });
});
