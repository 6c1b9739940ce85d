/**
 * The store lies where `direct` leads. If that is another application's database, this process takes that application's jobs. Settings
 * can't show that, because a pooler has its own address and names, and stored ids can't, because a copy or a branch has the same ones.
 * So both pools ask the server which database they have reached.
 */

import { PLACE } from "../../client/src/databases/postgres/place.ts";
import type { Sql } from "../../client/src/databases/postgres/sql.ts";
import { likePool } from "../storage/postgres/connect.ts";
import { placeOf } from "./place.ts";

/** A pooler may send a read to a standby, which has started at another time than its primary. */
const QUESTION = `select ${PLACE} as place, current_database()::text as name, pg_is_in_recovery() as standby`;

export async function refuseOtherDatabase<Tx>(sql: Sql<Tx>, direct: object): Promise<void> {
  const { pool } = await placeOf("openCairn", direct);
  if (pool === undefined || pool === sql.database.pool) return;
  const server = likePool(() => pool);
  const client = server.newClient().on("error", () => {});
  const askBoth = async (): Promise<Record<string, unknown>[]> => {
    await client.connect();
    return [...(await client.query(QUESTION)).rows, ...(await sql.outside(QUESTION))];
  };
  // The server may have no connection to spare, which is no reason to fail.
  const [ofStore, own] = await askBoth().catch(() => []);
  void client.end().catch(() => {});
  if (own === undefined || (own.standby ? own.name === ofStore?.name : own.place === ofStore?.place)) return;
  throw new Error(
    `The option direct leads to ${server.name}, but your transactions run in another database, named ${own.name}. ` +
      "So this process would take the jobs of any application that uses the first, and commit their rows in the second. " +
      "Give direct the URL of your own database. If the store is meant to be elsewhere, pass { service: await embedCairn(pool) } instead",
  );
}
