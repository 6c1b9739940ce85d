/** What the release's client leaves in its tables, and in the store, when its processes die at the worst moments. */
import assert from "node:assert/strict";
import { clientTables } from "../../system/upgrade/releases.ts";
import { mysqlDump, postgresDump } from "../client-tables.ts";
import { type Network, untilKilled } from "../dying-client.ts";
import { declare, type Stage, until, type Work } from "../stage.ts";
import { leaveOutbox } from "./client-outbox.ts";
import { leavePack, PACK_TABLES, packs } from "./client-packs.ts";

export const ORDERS = "create table orders (item text);";

export const quietly = { recoverEverySeconds: 0, onError() {} };

/** All pins have their tables in PostgreSQL there, so the same tests read them. */
export const inPublic = { ...quietly, schema: "public" };

export const clientOnPostgres: Work = async (stage) => {
  const { c, code, url, postgres } = stage;
  const ofPacks = PACK_TABLES.map((name) => `create table ${name} (item text unique deferrable initially deferred);`);
  const tables = [code.postgres.tables("public", { outbox: true }), ORDERS, ...ofPacks].join("\n");
  await postgres.query(tables);
  for (const table of PACK_TABLES) await postgres.query(`insert into ${table} values ('taken')`);
  const open = (outbox: boolean) =>
    code.postgres.withPostgres(new code.client.Cairn({ url }), postgres, { ...inPublic, outbox });
  await declare(c, { payments: {}, "jobs-a": {}, "jobs-b": {}, "jobs-mixed": { priorities: 3, tenants: true } });

  await untilKilled(await open(false), (db, network) =>
    threeOrders(stage, network, (item, signal) =>
      db.transaction(
        async (tx) => {
          await tx.query("insert into orders values ($1)", [item]);
          await tx.send("payments", { item });
        },
        { signal },
      ),
    ),
  );
  for (const pack of packs) {
    await untilKilled(await open(false), (db, network) => leavePack(stage, db, network, pack));
  }
  await untilKilled(await open(true), (db, network) =>
    leaveOutbox(stage, db, network, { prefix: "", run: (statement) => postgres.query(statement) }),
  );
  stage.files[clientTables[stage.kind]] = `${tables}\n${await postgresDump(postgres)}`;
};

/** Both servers have the same tables, and one store is enough for them. Sends on MySQL use the outbox, so the branches set timers. */
export const clientOnMysql: Work = async (stage) => {
  const { c, code, url, mysql } = stage;
  if (stage.kind !== "SQLite file") return;
  const tables = await createInMysql(stage);
  const open = () => code.mysql.withMysql(new code.client.Cairn({ url }), mysql, quietly);
  await declare(c, { "mysql-timers": {} });

  await untilKilled(await open(), (db, network) =>
    threeOrders(stage, network, (item, signal) =>
      db.transaction(
        async (tx) => {
          await tx.query("insert into orders values (?)", [item]);
          await tx.schedule("mysql-timers", item, item, { inSeconds: 600 });
        },
        { signal },
      ),
    ),
  );
  await untilKilled(await open(), (db, network) =>
    leaveOutbox(stage, db, network, { prefix: "mysql-", run: (statement) => mysql.query(statement) }),
  );
  stage.files["mysql.sql"] = tables + (await mysqlDump(mysql));
};

/** Returns the statements. */
export async function createInMysql({ code, mysql }: Stage): Promise<string> {
  const tables = `${code.mysql.tables()}\n${ORDERS}\n`;
  for (const statement of tables.split(";\n").filter(Boolean)) await mysql.query(statement);
  return tables;
}

/** The first finishes. The branches of the others stay prepared, one with a commit record, and one without. */
export async function threeOrders(
  { c }: Stage,
  network: Network,
  order: (item: string, signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const { signal } = new AbortController();
  const before = (await c.recover()).length;
  await order("finished", signal);
  await until("the first order has finished", async () => (await c.recover()).length === before);
  network.cut();
  await order("committed", signal);
  await assert.rejects(order("lost", network.losePrepareAnswer()));
}
