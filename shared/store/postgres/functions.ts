/**
 * The frequent statements are functions of the schema. Planning them takes longer than running them, and the server keeps a function's
 * plans, also behind a pooler. They find their table by the search path, so a renamed schema never writes to its namesake.
 *
 * A service replaces an earlier version's functions at its start, so a function whose results change needs a new name.
 */
import { hash } from "node:crypto";
import { PAGE_BYTES } from "../like-dynamodb.ts";
import { bigints, byteas, type Hex, hex } from "./literals.ts";
import { nameOf, type RecordRow, type RowKey } from "./rows.ts";
import { BY_INDEX, DURABLE, LOCK_TIMEOUT, type Settings, setLocal } from "./settings.ts";
import { currentSql, rangeSql, shortcutsSql } from "./shortcuts.ts";

/** The sort keys from `sk` on, and below `below`. */
export interface Range extends RowKey {
  readonly below: Hex;
  readonly limit: number;
}

/** A key with its row, or with undefined if it has none. */
export type KeyAndRow = readonly [RowKey, RecordRow | undefined];

/** Selects from the ordered rows of `source` those that begin within a page. */
export const pageSql = (source: string): string => `SELECT * FROM (
      SELECT *, sum(bytes) OVER (ROWS UNBOUNDED PRECEDING) - bytes AS start FROM (
        ${source}
      ) source
    ) sized WHERE start < ${PAGE_BYTES}`;

const IS_ONE_KEY = "q.below = q.sk || decode('00', 'hex')";

const withSettings = (more: Settings): string => {
  const all = Object.entries({ plan_cache_mode: "force_generic_plan", ...BY_INDEX, ...more });
  return `LANGUAGE plpgsql\n${all.map(([name, value]) => `SET ${name} = ${value}`).join(" ")}`;
};

/**
 * - `read_records` has the memory for its largest result, because a full disk must not fail a read.
 * - `lock_records` takes advisory locks, because a missing record has no row to lock. Its read is a statement of its own, because a
 *   statement sees only what was committed when it began. It begins with the table lock that the write will need: a REINDEX that came
 *   between the read and the write would deadlock.
 * - `write_records` finds each row once, and changes it by its place: `ON CONFLICT` would visit all its old versions. The main
 *   statement runs first, so the triggers of insertions have all their locks before that of a deletion takes one.
 */
export const functionsSql = (
  schema: string,
): string => `CREATE OR REPLACE FUNCTION ${schema}.read_records(pks bytea[], sks bytea[], belows bytea[], limits bigint[])
RETURNS TABLE (i bigint, start bigint, item bytea, bytes int, ttl bigint) ${withSettings({ work_mem: "'64MB'" })} AS $$
#variable_conflict use_column
BEGIN
  RETURN QUERY SELECT i, start, item, bytes, ttl
    FROM unnest(pks, sks, belows, limits) WITH ORDINALITY q (pk, sk, below, most, i),
    LATERAL (
      SELECT 0::bigint AS start, * FROM (${currentSql("item, bytes, ttl", "q.pk", "q.sk")}) one WHERE ${IS_ONE_KEY}
      UNION ALL
      SELECT start, item, bytes, ttl FROM (${pageSql(rangeSql("q.pk", "q.sk", "q.below", "q.most"))}) page
        WHERE NOT ${IS_ONE_KEY}
    ) r;
END $$;
CREATE OR REPLACE FUNCTION ${schema}.lock_records(ids bigint[], pks bytea[], sks bytea[], items bytea[])
RETURNS boolean ${withSettings(LOCK_TIMEOUT)} AS $$
BEGIN
  LOCK records IN ROW EXCLUSIVE MODE;
  PERFORM pg_advisory_xact_lock(id) FROM unnest(ids) id;
  RETURN NOT EXISTS (SELECT FROM unnest(pks, sks, items) k (pk, sk, item)
    WHERE k.item IS DISTINCT FROM (${currentSql("item", "k.pk", "k.sk")}));
END $$;
CREATE OR REPLACE FUNCTION ${schema}.write_records(pks bytea[], sks bytea[], items bytea[], sizes bigint[], ttls bigint[])
RETURNS void ${withSettings(LOCK_TIMEOUT)} AS $$
BEGIN
  PERFORM ${setLocal(DURABLE)};
  WITH changes AS (
    SELECT k.*, (${currentSql("ctid", "k.pk", "k.sk")}) AS place
    FROM unnest(pks, sks, items, sizes, ttls) k (pk, sk, item, bytes, ttl)
  ), deleted AS (
    DELETE FROM records WHERE ctid = ANY (ARRAY(SELECT place FROM changes WHERE bytes IS NULL AND place IS NOT NULL))
  ), updated AS (
    UPDATE records r SET item = c.item, bytes = c.bytes, ttl = c.ttl
    FROM changes c WHERE r.ctid = c.place AND c.item IS NOT NULL
  )
  INSERT INTO records SELECT pk, sk, item, bytes, ttl FROM changes WHERE place IS NULL AND item IS NOT NULL;
END $$;
${shortcutsSql(schema)}`;

const keyColumns = (keys: readonly RowKey[]): string =>
  `${byteas(keys.map(({ pk }) => pk))}, ${byteas(keys.map(({ sk }) => sk))}`;

const rowColumns = (rows: readonly KeyAndRow[]): string =>
  `${keyColumns(rows.map(([key]) => key))}, ${byteas(rows.map(([, row]) => row?.item ?? null))}`;

/** Returns a page of each range. `i` counts the ranges from 1, and `start` is a row's place in its page, in bytes. */
export const readRecords = (schema: string, ranges: readonly Range[]): string => `${schema}.read_records(
  ${keyColumns(ranges)}, ${byteas(ranges.map(({ below }) => below))}, ${bigints(ranges.map(({ limit }) => limit))})`;

export const onlyKey = ({ pk, sk }: RowKey): Range => ({ pk, sk, below: `${sk}${hex("\0")}` as Hex, limit: 1 });

/** Locks the keys until the transaction ends, in an order that can't deadlock. Returns whether the rows are as `expected`. */
export function lockRecords(schema: string, keys: readonly RowKey[], expected: readonly KeyAndRow[] = []): string {
  const ids = BigInt64Array.from(keys, (key) => hash("sha256", schema + nameOf(key), "buffer").readBigInt64BE());
  return `${schema}.lock_records(${bigints([...ids.sort()])}, ${rowColumns(expected)})`;
}

/** Deletes the keys that have no row. */
export const writeRecords = (schema: string, rows: readonly KeyAndRow[]): string => `${schema}.write_records(
  ${rowColumns(rows)},
  ${bigints(rows.map(([, row]) => row?.bytes ?? null))}, ${bigints(rows.map(([, row]) => row?.ttl ?? null))})`;

export const putSql = (schema: string, rows: readonly RecordRow[]): string =>
  `SELECT ${writeRecords(
    schema,
    rows.map((row) => [row, row]),
  )}`;
