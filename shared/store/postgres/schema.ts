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
  if (!(await findParts(schema, send)).hasTables) return undefined;
  const [[layout] = []] = await send(`SELECT layout FROM ${schema}.store`);
  return layout === undefined ? undefined : Number(layout);
}

/**
 * Creates what is missing of the schema, and lets `fill` write the first records, all in one transaction. Returns false, and changes
 * nothing, if the schema has a store already.
 */
export function createStore(database: Database, fill: (send: Send) => Promise<unknown>): Promise<boolean> {
  const { schema } = database;
  return database.transaction(async (send, commit) => {
    // No service waits for this transaction, except one that starts.
    await send(`SET LOCAL idle_in_transaction_session_timeout = '60s';
      SELECT pg_advisory_xact_lock(hashtextextended($$cairn creates ${schema}$$, 0))`);
    const isNew = (await readLayout(database, send)) === undefined;
    if (isNew) {
      const { hasSchema, hasTables } = await findParts(schema, send);
      // IF NOT EXISTS needs the right to create schemas, even if this one exists.
      if (!hasSchema) await send(`CREATE SCHEMA ${schema}`);
      if (!hasTables) await send(tablesSql(schema));
      await send(`INSERT INTO ${schema}.store VALUES (${LAYOUT})`);
      await fill(send);
    }
    await commit("");
    return isNew;
  });
}

/** Reads the catalogue itself: the cache behind `to_regclass` may not know yet what another process has just created. */
async function findParts(schema: string, send: Send): Promise<{ hasSchema: boolean; hasTables: boolean }> {
  const [found] = await send(`
    SELECT (SELECT relname FROM pg_class WHERE relnamespace = n.oid AND relname = 'store')
    FROM pg_namespace n WHERE nspname = (parse_ident($$${schema}$$))[1]`);
  return { hasSchema: found !== undefined, hasTables: found?.[0] === "store" };
}
