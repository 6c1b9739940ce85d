/** The rows that the release's client leaves in its outbox, in PostgreSQL and in MySQL. */
import type { MysqlConnection } from "../../../client/src/databases/mysql/pool.ts";
import type { Transactions as OnMysql } from "../../../client/src/mysql.ts";
import type { Transactions } from "../../../client/src/postgres.ts";
import { bodiesOf } from "../../support/steps/moves.ts";
import type { Network } from "../dying-client.ts";
import { declare, type Stage, until } from "../stage.ts";

interface Outbox {
  /** Of the names of its queues. */
  readonly prefix: string;
  readonly run: (statement: string) => Promise<unknown>;
}

/** One row is set aside, and one was handed over. The database has committed the next hand-over, but Cairn has not. The rest wait. */
export async function leaveOutbox(
  { c }: Stage,
  db: Transactions<unknown> | OnMysql<MysqlConnection>,
  network: Network,
  { prefix, run }: Outbox,
): Promise<void> {
  const [mail, keyed, tenants] = [`${prefix}mail`, `${prefix}keyed-mail`, `${prefix}tenant-mail`];
  await declare(c, { [mail]: {}, [keyed]: {}, [tenants]: { tenants: true } });
  await run(`insert into cairn_outbox (queue, body, options) values ('${mail}', '"set aside"', '{"colour":"red"}')`);
  await db.transaction((tx) => tx.send(mail, "handed over"));
  await until("the first row is handed over", async () => (await bodiesOf(c, mail)).length === 1);
  network.cut();
  await db.transaction((tx) => tx.send(mail, "in doubt"));
  await until("the second hand-over has committed", async () => (await db.outbox()).waiting === 0);
  await db.transaction(async (tx) => {
    await tx.send(mail, "waiting", { group: "g", headers: { a: 1 } });
    await tx.send(mail, Uint8Array.of(0, 255), { group: "g" });
    await tx.publish("events", "order.sent", "published");
    await tx.send(keyed, "first", { key: "page:7" });
    await tx.send(keyed, "absorbed", { key: "page:7" });
    await tx.send(keyed, "other", { key: "page:8" });
    for (const body of ["one", "two"]) await tx.send(tenants, body, { tenant: "acme", maxPerTenant: 1 });
  });
}
