/** The tables that Cairn has in an application's database, for the commands that use them without a service. */
import { homeIn, isElsewhere, NOWHERE } from "../../client/src/coordinator/home.ts";
import * as inMysql from "../../client/src/databases/mysql/identity-table.ts";
import { literal, quoted } from "../../client/src/databases/mysql/text.ts";
import { placeIn, placeSql } from "../../client/src/databases/postgres/place.ts";
import * as inPostgres from "../../client/src/databases/postgres/tables.ts";
import type { Kind } from "../../local/database-url.ts";
import type { Pool } from "../../local/relay/databases.ts";

export interface AppTables {
  /** The store that the outbox belongs to. Until it has one, all that the database has used. */
  readonly owners: readonly string[];
  /** Undefined if they have noted no home. */
  readonly isCopy: boolean | undefined;
  /** Afterwards, they refuse each store that they have used, except this one. */
  empty(keptStoreId: string | null | undefined): Promise<void>;
}

/** In the order in which they are emptied. The last ones say that this is a copy, so an interrupted command can be repeated. */
const TABLES = ["cairn_outbox", "cairn_transactions", "cairn_origins", "cairn_outbox_lock", "cairn_databases"];

/** Undefined if the schema has none. */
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
  if (tables.length === 0) return undefined;
  const rowsOf = async (table: string, more = "1"): ReturnType<Pool["rows"]> =>
    tables.includes(table) ? pool.rows(`select t.*, ${more} as place from ${prefix}${table} t`) : [];
  const known = await rowsOf("cairn_databases", isMysql ? inMysql.SERVER : placeSql("tableoid"));
  const used = known.filter(({ home }) => String(home) !== NOWHERE);
  const lock = await rowsOf("cairn_outbox_lock");
  const owners = (lock.length > 0 ? lock : used).map(({ store_id }) => String(store_id));
  const verdicts = used.flatMap(({ store_id, home: json, place }) => {
    const home = homeIn(json);
    if (home === undefined || !owners.includes(String(store_id))) return [];
    return isElsewhere(home, isMysql ? inMysql.placeIn(schema, place, address) : placeIn(place, address));
  });
  return {
    owners,
    isCopy: verdicts.length === 0 ? undefined : !verdicts.includes(false),
    async empty(keptStoreId) {
      const hasHome = columns.some(({ name, field }) => `${name}.${field}` === "cairn_databases.home");
      for (const table of tables) {
        const isMarked = table === "cairn_databases" && hasHome;
        await pool.rows(
          `delete from ${prefix}${table}${isMarked ? ` where store_id = ${textOf(keptStoreId ?? "")}` : ""}`,
        );
        if (isMarked) await pool.rows(`update ${prefix}${table} set home = ${textOf(NOWHERE)}`);
      }
    },
  };
}

/** In PostgreSQL, for the schemas that were restored together with this store. Their programs then note the new home. */
export async function forgetHomes(pool: Pool, storeId: string): Promise<void> {
  const tables =
    await pool.rows(`select format('%I.%I', table_schema, table_name) as name from information_schema.columns
    where table_name = 'cairn_databases' and column_name = 'home'`);
  for (const { name } of tables) {
    await pool.rows(`update ${name} set home = null where store_id = ${inPostgres.literal(storeId)}`);
  }
}
