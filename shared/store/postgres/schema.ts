/** The tables of a store in PostgreSQL. */
import type { Database, Send } from "./database.ts";
import { functionsSql } from "./functions.ts";

/** Rises when code that knows only the earlier tables, functions or encoding must not use the schema. */
export const LAYOUT = 1;

/** Rows live for moments, so by default the dead ones would far outnumber them. */
const VACUUM = "autovacuum_vacuum_scale_factor = 0.01, autovacuum_vacuum_cost_delay = 0";

/**
 * `store` gets its one row when the schema is first used. Records are not compressed, because most are rewritten or deleted soon.
 * `schema` is quoted.
 */
export const tablesSql = (
  schema: string,
): string => `CREATE TABLE ${schema}.store (layout int PRIMARY KEY, probe bytea);
ALTER TABLE ${schema}.store ALTER probe SET STORAGE EXTERNAL;
CREATE TABLE ${schema}.records (
  pk bytea, sk bytea, item bytea NOT NULL, bytes int NOT NULL, ttl bigint, PRIMARY KEY (pk, sk)
) WITH (fillfactor = 70, toast_tuple_target = 8160, ${VACUUM});
ALTER TABLE ${schema}.records ALTER item SET STORAGE EXTERNAL;
CREATE INDEX expiring ON ${schema}.records (ttl) WHERE ttl IS NOT NULL;
CREATE TABLE ${schema}.commands (
  number bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, queue text NOT NULL, grp bytea NOT NULL, body bytea NOT NULL,
  receives int NOT NULL DEFAULT 0, visible_at timestamptz NOT NULL DEFAULT now()
) WITH (${VACUUM});
CREATE INDEX in_order ON ${schema}.commands (queue, grp, number);
${functionsSql(schema)}`;

/** Undefined if the schema has no store yet. Takes no lock that a running service would wait for. */
export async function readLayout({ schema }: Database, send: Send): Promise<number | undefined> {
  if (!(await findParts(schema, send))?.includes("store")) return undefined;
  const [[layout] = []] = await send(`SELECT layout FROM ${schema}.store`);
  return layout === undefined ? undefined : Number(layout);
}

const TABLES: readonly string[] = ["store", "records", "commands"];

/** The tables that something has dropped. Empty if it has left no part of the store: that looks like a first start. */
export async function findDropped({ schema }: Database, send: Send): Promise<readonly string[]> {
  const parts = (await findParts(schema, send)) ?? [];
  const hasHadStore = [...TABLES, "read_records"].some((name) => parts.includes(name));
  return hasHadStore ? TABLES.filter((name) => !parts.includes(name)) : [];
}

/**
 * Creates what is missing of the schema, and lets `fill` write the first records, all in one transaction. Returns false, and changes
 * nothing, if the schema has a store already.
 */
export function createStore(database: Database, fill: (send: Send) => Promise<unknown>): Promise<boolean> {
  const { schema } = database;
  return database.transaction(async (send, commit) => {
    // No service waits for this transaction, except one that starts.
    await send(`SET LOCAL idle_in_transaction_session_timeout = '60s'; ${lockSchemaSql(schema)}`);
    const isNew = (await readLayout(database, send)) === undefined;
    if (isNew) {
      const parts = await findParts(schema, send);
      // IF NOT EXISTS needs the right to create schemas, even if this one exists.
      if (parts === undefined) await send(`CREATE SCHEMA ${schema}`);
      if (!parts?.includes("store")) await send(tablesSql(schema));
      await send(`INSERT INTO ${schema}.store VALUES (${LAYOUT})`);
      await fill(send);
    }
    await commit("");
    return isNew;
  });
}

/**
 * Gives today's functions and their triggers to a schema that lacks them. They have the same results, and are only faster.
 * Writes wait while this waits for its lock, so it gives up soon: later than autovacuum yields, which takes a second.
 */
export async function renewFunctions(database: Database): Promise<void> {
  const { schema } = database;
  const isCurrent = async (send: Send): Promise<boolean> =>
    (await findParts(schema, send))?.includes("take_shortcut") === true;
  if (await isCurrent((sql) => database.read(sql))) return;
  await database.transaction(async (send, commit) => {
    await send(lockSchemaSql(schema));
    await commit((await isCurrent(send)) ? "" : `SET LOCAL lock_timeout = '2s'; ${functionsSql(schema)}`);
  });
}

const lockSchemaSql = (schema: string): string =>
  `SELECT pg_advisory_xact_lock(hashtextextended($$cairn creates ${schema}$$, 0))`;

/**
 * The names of the schema's tables and functions, or undefined without the schema. Reads the catalogue itself: the cache behind
 * `to_regclass` may not know yet what another process has just created.
 */
async function findParts(schema: string, send: Send): Promise<readonly unknown[] | undefined> {
  const rows = await send(`
    SELECT name FROM pg_namespace n LEFT JOIN LATERAL (
      SELECT relname FROM pg_class WHERE relnamespace = n.oid UNION ALL SELECT proname FROM pg_proc WHERE pronamespace = n.oid
    ) part (name) ON true WHERE nspname = (parse_ident($$${schema}$$))[1]`);
  return rows.length === 0 ? undefined : rows.flat();
}
