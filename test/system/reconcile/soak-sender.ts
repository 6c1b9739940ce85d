/** A process of `outbox-soak.test.ts`. It sends jobs in every way until it is killed, each in the transaction of its row in the ledger. */
import { randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { createPool } from "mysql2/promise";
import pg from "pg";
import { Cairn } from "../../../client/src/index.ts";
import { withMysql } from "../../../client/src/mysql.ts";
import type { Transaction, Transactions } from "../../../client/src/postgres.ts";
import { openCairn } from "../../../local/index.ts";

export interface Sender {
  readonly url: string;
  /** Without it, the service is embedded. */
  readonly service?: string | undefined;
  /** Set if `url` leads to a pooler. */
  readonly direct?: string | undefined;
  readonly groups: readonly string[];
}

const { url, service, direct, groups }: Sender = JSON.parse(String(process.argv[2]));
const isMysql = url.startsWith("mysql");
const quiet = { onError() {}, recoverEverySeconds: 3 };
const poolOf = (connectionString: string) =>
  new pg.Pool({ connectionString, max: 5, application_name: "sender" })
    .on("error", () => {})
    .on("connect", (client) => client.on("error", () => {}));

const open = async (): Promise<Transactions<unknown>> => {
  if (isMysql) return withMysql(new Cairn({ url: service }), createPool(url), quiet) as never;
  const options = { ...quiet, ...(service && { service }), ...(direct && { direct: poolOf(direct) }) };
  return (await openCairn(poolOf(url), { ...options, log() {}, allowFsyncOff: true })).db as never;
};

async function send(tx: Transaction<unknown>): Promise<unknown> {
  const kind = randomInt(20);
  if (kind < 2) {
    const ids = Array.from({ length: randomInt(1, 120) }, () => crypto.randomUUID());
    await tx.query(`insert into ledger (id) values ('${ids.join("'), ('")}')`);
    return Promise.all(ids.map((id) => tx.send("others", { id }, kind === 0 ? {} : { key: id })));
  }
  const number = randomInt(groups.length);
  const [id, group] = [crypto.randomUUID(), String(groups[number])];
  await tx.query(`update turns set turn = turn + 1 where number = ${number}`);
  await tx.query(
    `insert into ledger (id, number, turn) select '${id}', number, turn from turns where number = ${number}`,
  );
  if (kind < 6) return tx.publish("events", "", { id }, { group });
  if (kind === 6 && !isMysql) return tx.send("grouped", { id }, { group, cohort: await tx.beginCohort("finals", id) });
  if (kind > 9) return tx.send("grouped", { id }, { group });
  // As Python writes it.
  const options = JSON.stringify({ group }).replace(
    /[^ -~]/g,
    (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
  const [table, values] = isMysql ? ["cairn_outbox", "?, ?"] : ["cairn.cairn_outbox", "$1, $2"];
  return tx.query(`insert into ${table} (queue, body, options) values ('grouped', ${values})`, [
    JSON.stringify({ id }),
    options,
  ]);
}

const db = await open();
process.send?.("ready");
for (const _ of [1, 2]) {
  void (async () => {
    for (; ; await sleep(20)) await db.transaction(send).catch(() => {});
  })();
}
