// tags: slow needs-pythons
/** What commit 7e63cfae was the first to store. The other `data*.test.ts` test the rest of its data. `test/pin/held/` tells the story. */
import { join } from "node:path";
import { createPool } from "mysql2/promise";
import { describe, expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withMysql } from "../../../client/src/mysql.ts";
import { type Transactions, withPostgres } from "../../../client/src/postgres.ts";
import { loadDatabases } from "../../../shared/broker/restore/hold.ts";
import type { Client } from "../../support/http/client.ts";
import { useMysql } from "../../support/mysql.ts";
import { flavours } from "../../support/needs/mysql.ts";
import { bodiesOf, browseAll, expectOk } from "../../support/steps/moves.ts";
import { outboxesOf } from "../../support/steps/outboxes.ts";
import { isFull } from "../../support/suite/size.ts";
import { runCairn } from "../cli/cairn.ts";
import { runFunctions } from "./python-functions.ts";
import { clientTables, fixture, HELD, isNewer, mysqlTables, type Release } from "./releases.ts";
import { copiesSince, copyToEngineFile, serve, useCopies } from "./serve-copy.ts";

const { copy, postgres } = useCopies();

const quietly = { recoverEverySeconds: 0 };
const inPublic = { ...quietly, schema: "public" };

const jobsOn = async (c: Client, queue: string): Promise<unknown[]> =>
  (await bodiesOf(c, queue)).map((body) => JSON.parse(body));

describe.each(copiesSince("7e63cfae"))("a %s that commit %s wrote", (kind, release) => {
  it("names the sender of a heartbeat, and reports a relay's trouble for a minute", async () => {
    const { c, wait } = await serve(await copy(kind, release));
    const outboxOf = async (name: string) => (await outboxesOf(c)).find((outbox) => outbox.name === name);
    expect(await outboxOf("named")).toMatchObject({ sender: "shop-relay", relay: { sender: "shop-relay" } });
    expect(await outboxOf("troubled")).toMatchObject({ trouble: "refused" });
    wait(60);
    expect(await outboxOf("troubled")).toBeUndefined();
  });

  it("is not held, and its database begins its log", async () => {
    const { c, url } = await serve(await copy(kind, release));
    await postgres.pool.query(
      `drop schema public cascade; create schema public; ${fixture(release, clientTables[kind])}`,
    );
    await using db = await withPostgres(new Cairn({ url }), postgres.pool, inPublic);
    await db.recover();
    await db.transaction((tx) => tx.send("payments", "new"));

    await expect.poll(() => jobsOn(c, "payments")).toContain("new");
    expect(expectOk(await c.getSession(`db-${await db.databaseId()}`))).toHaveProperty("keepsLog");
    expect(expectOk(await c.storeStatus())).not.toHaveProperty("isHeld");
  });
});

describe.each(flavours.slice(0, isFull ? undefined : 1))("with databases in PostgreSQL and %s", (flavour) => {
  const mysql = useMysql(flavour);

  const inFolder = "table in a data folder";
  const stores = [...copiesSince("7e63cfae"), [inFolder, "c0d72445"] as const];

  describe.each(stores)("a held %s that commit %s wrote", (place, release) => {
    const kind = place === inFolder ? "table" : place;
    const copyHeld = () => (place === inFolder ? copyToEngineFile(release, HELD) : copy(kind, release, HELD));

    /** The store's clock is set back, but those of the databases can't be. So their records move forward by the same time. */
    async function load() {
      const held = await copyHeld();
      const behindMs = Date.now() - held.clock();
      const move = `update cairn_transactions set decided_at = decided_at + interval '${Math.round(behindMs / 1_000)}' second`;
      const [inPostgres, inMysql] = [clientTables[kind], mysqlTables(kind)].map((name) =>
        fixture(release, HELD + name),
      );
      await postgres.pool.query(`drop schema public cascade; create schema public; ${inPostgres} ${move}`);
      const pool = createPool({ ...mysql.server.connection, multipleStatements: true });
      onTestFinished(() => pool.end());
      await pool.query(`drop database app; create database app; use app; ${inMysql} ${move}`);
      const clock = encodeURIComponent(`const { now } = Date; Date.now = () => now() - (${behindMs});`);
      const reconcile = () =>
        runCairn(["reconcile", ...held.flags, "--from", postgres.url, "--from", mysql.server.url], {
          NODE_OPTIONS: `--import=data:text/javascript,${clock}`,
        });
      return { held, pool, reconcile };
    }

    it("is still held, and knows that its databases keep a log", async () => {
      const { c, old, store } = await serve(await copyHeld());
      const status = expectOk(await c.storeStatus());
      expect(status).toMatchObject({ storeId: old.storeId, isHeld: true });
      // Only the restore before this one was reconciled.
      expect(status.restore).not.toHaveProperty("isReconciled");
      for (const queue of old.queues) expect(expectOk(await c.getQueue(queue.queue))).toMatchObject(queue);
      expect(await c.enqueue("postgres-out", [{ body: "refused" }])).toMatchObject({ status: 503 });
      expect(await loadDatabases(store())).toMatchObject([{ keepsLog: true }, { keepsLog: true }]);
    });

    it("gets each lost transaction once from `cairn reconcile`, and then works again", async () => {
      const { held, pool, reconcile } = await load();
      expect(await reconcile()).toMatchObject({ code: 0, out: expect.stringContaining("no longer held") });
      expect(await reconcile()).toMatchObject({ code: 0, out: expect.stringContaining("already reconciled") });

      const { c, url, wait, runSchedule } = await serve(held);
      expect(expectOk(await c.storeStatus())).toMatchObject({ restore: { isReconciled: true } });
      expect(await c.recover()).toEqual([]);
      const cairn = new Cairn({ url });
      await using onPostgres = await withPostgres(cairn, postgres.pool, { ...inPublic, outbox: true });
      await using onMysql = await withMysql(cairn, pool, quietly);
      const databases = Object.entries({ postgres: onPostgres, mysql: onMysql as unknown as Transactions<unknown> });
      for (const [name, db] of databases) {
        await db.transaction((tx) => tx.send(`${name}-out`, "new"));
        await db.flush();
        await expect.poll(() => c.recover()).toEqual([]);
        await expectRepaired(c, name, release);
        expect(await cairn.queue(`${name}-yearly`).timer("yearly")).toMatchObject({ cron: "0 0 1 1 *" });
      }

      expect(await bodiesOf(c, "functions")).toHaveLength(2);
      const cron = () => cairn.queue("functions").timer("python-cron.leap");
      const pinned = await cron();
      expect(pinned).toMatchObject({ timeZone: "Europe/Berlin" });
      await runFunctions(
        { sources: join(import.meta.dirname, "../../../python"), url, database: postgres.url },
        "work",
        "2",
      );
      expect(await cron()).toEqual(pinned);
      const booked = ["before the backup", "in the backup", "lost", "in the outbox"];
      expect((await postgres.pool.query("select item from orders")).rows).toEqual(
        booked.map((item) => ({ item: `${item}: 0.50` })),
      );

      wait(3_600);
      await runSchedule();
      for (const [name] of databases) {
        const due = ["committed", "delayed", "finished", "on time", "set"];
        expect((await jobsOn(c, `${name}-later`)).toSorted()).toEqual(due);
      }
    });
  });
});

async function expectRepaired(c: Client, name: string, release: Release): Promise<void> {
  // Newer releases can't send without the log, and name a job without a header.
  const isFirst = !isNewer(release, "7e63cfae");
  const marked = isFirst ? { headers: { "cairn-job": expect.any(String) } } : { identity: expect.any(String) };
  expect(await browseAll(c, `${name}-out`)).toMatchObject([
    ...(isFirst ? [{ body: '"before the log"' }] : []),
    { body: '"first loss"', ...marked },
    { body: '"grüße 🪨"', group: "g", messageId: "m-1", headers: { text: "a", number: 1.5, flag: true } },
    { body: "AP8=", bodyEncoding: "base64", group: "g" },
    { body: '"keyed"', key: "k" },
    { body: '"new"' },
  ]);
  const expected = {
    in: ["open marked", "open plain", "open named", "open timer"],
    dead: ["open dead"],
    relayed: ["open"],
    routed: ["published"],
    doubt: ["lost"],
    later: [],
  };
  for (const [queue, jobs] of Object.entries(expected))
    expect(await jobsOn(c, `${name}-${queue}`), queue).toEqual(jobs);
}
