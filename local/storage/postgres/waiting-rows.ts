/**
 * Counts the rows that wait in the outboxes beside a store. Heartbeats can't report these while all programs that hand them over are down.
 *
 * A read can run code of the table's owner. So it takes only the default schema, and those whose owner could change the store anyway.
 */
import type { WaitingRows } from "../../../shared/domain/outbox.ts";
import { storeKey } from "../../../shared/records/keys.ts";
import { readStore } from "../../../shared/records/store.ts";
import type { Store } from "../../../shared/store/port.ts";
import { Declined } from "../../../shared/store/postgres/beside.ts";
import type { Database } from "../../../shared/store/postgres/database.ts";

/** An open console repeats the count every few seconds. */
const COUNTED_ROWS = 10_000;
const MOST_DESTINATIONS = 500;

/** `waitingRows` is undefined if the store has no outbox here. */
export async function countWaitingRows(database: Database, store: Store) {
  const unreadable: string[] = [];
  const read = (outbox: string, sql: string) =>
    database.readBeside(sql).catch((error: unknown) => {
      if (!(error instanceof Declined)) throw error;
      unreadable.push(outbox);
      return [];
    });
  const { storeId } = readStore(await store.read(storeKey));
  let waitingRows: WaitingRows[] | undefined;
  for (const [schema, tables] of await read("cairn_outbox", schemasSql(database.schema))) {
    const sql = countSql(String(schema), tables?.split(" ") ?? [], storeId ?? "");
    const [[json] = []] = await read(`${schema}.cairn_outbox`, sql);
    if (json) waitingRows = [...(waitingRows ?? []), ...JSON.parse(json)];
  }
  return { waitingRows, unreadable };
}

/** Each schema comes with the tables that say whose outbox it is, in their order of precedence. Python's migrations create neither. */
const schemasSql = (ofStore: string): string =>
  `SELECT quote_ident(nspname), (SELECT string_agg(relname, ' ' ORDER BY relname DESC) FROM pg_class
    WHERE relnamespace = n.oid AND relname IN ('cairn_outbox_lock', 'cairn_databases'))
  FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
  WHERE relname = 'cairn_outbox' AND relkind = 'r' AND (nspname = 'cairn'
    OR pg_has_role(relowner, (SELECT relowner FROM pg_class WHERE oid = to_regclass($$${ofStore}.records$$)), 'USAGE'))`;

/** Has no row if the outbox belongs to another store. Any program may insert a row, with any time. */
const countSql = (schema: string, tables: readonly string[], storeId: string): string =>
  `SELECT (SELECT coalesce(json_agg(counted), '[]') FROM (
    SELECT left(coalesce('queue ' || queue, 'exchange ' || exchange, 'no queue'), 300) AS destination, count(*),
      sum(count(*)) OVER () < ${COUNTED_ROWS} AS exact,
      floor(least(greatest(date_part('epoch', now()) - date_part('epoch', min(created_at)), 0), 1e10)) AS "oldestAgeSeconds"
    FROM (SELECT queue, exchange, created_at FROM ${schema}.cairn_outbox WHERE set_aside IS NULL ORDER BY id LIMIT ${COUNTED_ROWS}) oldest
    GROUP BY 1 ORDER BY 4 DESC, 1 LIMIT ${MOST_DESTINATIONS}) counted)
  WHERE coalesce(${tables.map((table) => `(SELECT bool_or(store_id = $$${storeId}$$) FROM ${schema}.${table}), `).join("")}true)`;
