/** The tables that Cairn has in an application's database, for the commands that use them without a service. */
import {
  actualHome,
  barred,
  type Home,
  homeIn,
  isBarred,
  isElsewhere,
  type Place,
} from "../../client/src/coordinator/home.ts";
import * as inMysql from "../../client/src/databases/mysql/identity-table.ts";
import { literal, quoted } from "../../client/src/databases/mysql/text.ts";
import { placeIn, placeSql, raiseSequence } from "../../client/src/databases/postgres/place.ts";
import * as inPostgres from "../../client/src/databases/postgres/tables.ts";
import type { Kind } from "../../local/database-url.ts";
import type { Pool } from "../../local/relay/databases.ts";
import { counted } from "../../shared/diagnosis/words.ts";

/** A store, or the tables of an application. */
export interface Part {
  /** Undefined if it has noted none. */
  readonly home: Home | undefined;
  readonly place: Place;
  /** What `empty` would delete, for people. */
  describe(): Promise<string>;
  settle(home: Home): Promise<void>;
  /** Afterwards, an application's tables refuse each store that they have used, except this one. */
  empty(home: Home, keptStoreId?: string | null): Promise<void>;
}

export interface AppTables extends Part {
  /** The store that the outbox belongs to. Until it has one, all that the database has used. */
  readonly owners: readonly string[];
}

/** In the order in which they are emptied. The last ones say that this is a copy, so an interrupted command can be repeated. */
const TABLES = ["cairn_outbox", "cairn_transactions", "cairn_origins", "cairn_outbox_lock", "cairn_databases"];

/** Undefined if the schema has none, or if all are empty. These have no row in which a command could note that it has run. */
export async function findAppTables(
  pool: Pool,
  kind: Kind,
  given: string | undefined,
  address: string | undefined,
): Promise<AppTables | undefined> {
  const isMysql = kind === "mysql";
  const schema =
    given ?? (isMysql ? String((await pool.rows("select database() as name"))[0]?.name) : inPostgres.DEFAULT_SCHEMA);
  const textOf = isMysql ? literal : inPostgres.literal;
  const prefix = `${(isMysql ? quoted : inPostgres.quoted)(schema)}.`;
  const columns = await pool.rows(`select table_name as name, column_name as field from information_schema.columns
    where table_schema = ${textOf(schema)} and table_name like 'cairn%'`);
  const tables = TABLES.filter((table) => columns.some(({ name }) => String(name) === table));
  const firstRows = await Promise.all(tables.map((table) => pool.rows(`select 1 from ${prefix}${table} limit 1`)));
  if (firstRows.flat().length === 0) return undefined;
  const rowsOf = async (table: string, what = "*"): ReturnType<Pool["rows"]> =>
    tables.includes(table) ? pool.rows(`select ${what} from ${prefix}${table}`) : [];
  const databases = `${prefix}cairn_databases`;
  const [here] = await pool.rows(
    `select ${isMysql ? inMysql.SERVER : placeSql(`to_regclass(${textOf(databases)})::oid`)} as place`,
  );
  const place = isMysql ? inMysql.placeIn(schema, here?.place, address) : placeIn(here?.place, address);
  const known = (await rowsOf("cairn_databases")).map((row) => ({
    id: String(row.store_id),
    turn: Number(row.turn),
    home: homeIn(row.home),
  }));
  const lock = (await rowsOf("cairn_outbox_lock")).map(({ store_id }) => String(store_id));
  const owners = lock.length > 0 ? lock : known.flatMap(({ id, home }) => (isBarred(home) ? [] : id));
  const homes = known.flatMap(
    ({ id, home }) => ((owners.length === 0 || owners.includes(id)) && actualHome(home)) || [],
  );
  const hasHome = columns.some(({ name, field }) => `${name}.${field}` === "cairn_databases.home");
  const noteHome = async (next: Home, barsAll: boolean): Promise<void> => {
    for (const { id, home } of hasHome ? known : []) {
      const bars = barsAll || isBarred(home);
      if (!bars && !owners.includes(id)) continue;
      const json = JSON.stringify(bars ? barred(next) : next);
      await pool.rows(`update ${databases} set home = ${textOf(json)} where store_id = ${textOf(id)}`);
    }
  };
  return {
    owners,
    place,
    home: homes.find((home) => !isElsewhere(home, place)) ?? homes[0],
    async describe() {
      const count = Number((await rowsOf("cairn_outbox", "count(*) as count"))[0]?.count ?? 0);
      return `the commit records in ${schema}, and ${counted(count, "job")} in its outbox`;
    },
    async settle(home) {
      if (!isMysql && tables.includes("cairn_outbox"))
        await raiseSequence(`${prefix}cairn_outbox`, "id", async (text) => (await pool.rows(text))[0]?.outcome);
      await noteHome(home, false);
    },
    async empty(home, keptStoreId) {
      // A store that has had no turn is the copy's own, on which its programs were held.
      const unused = known.filter(({ id, turn }) => turn <= 0 && !lock.includes(id)).map(({ id }) => id);
      const kept = [keptStoreId ?? "", ...(unused.length < known.length ? unused : [])].map(textOf);
      for (const table of tables) {
        const isBarring = table === "cairn_databases" && hasHome;
        await pool.rows(`delete from ${prefix}${table}${isBarring ? ` where store_id in (${kept})` : ""}`);
      }
      await noteHome(home, true);
    },
  };
}

/** The schemas of a PostgreSQL database whose tables note a home. */
export async function schemasWithHome(pool: Pool): Promise<readonly string[]> {
  const rows = await pool.rows(`select table_schema as name from information_schema.columns
    where table_name = 'cairn_databases' and column_name = 'home'`);
  return rows.map(({ name }) => String(name));
}
