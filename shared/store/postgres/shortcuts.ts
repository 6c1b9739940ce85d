/**
 * While any session holds an old snapshot, as `pg_dump` does, PostgreSQL keeps each deleted row in the index. A read of a queue's front
 * would then visit all messages that were settled since the snapshot began, and each message would cost more than the one before.
 *
 * A shortcut lets reads skip those rows. It is a sorted list of sort keys, with one rule: each message batch of the partition that lies
 * between the list's first and last key is on the list. In that stretch, a read looks only at the listed keys.
 *
 * Two triggers keep the rule, whichever version of Cairn writes:
 * - After some deletions, one reads the batches before the deleted one. If that visits many pages for nothing, they become the list.
 * - A batch can be committed after one with a higher position. The other trigger then adds it to the list, in the same transaction.
 *
 * Each insertion holds a shared lock until its commit, and the first trigger reads again when it has that lock alone. So it sees each batch
 * whose transaction has not seen its shortcut. It never waits for the lock, but leaves the work to a later deletion.
 *
 * A shortcut is a row of its partition, behind all records. A partition has none in normal operation, and deleting one is always safe.
 */
import { NOT_TEXT } from "./rows.ts";

/** The sort key of a shortcut, as SQL. No range of records reaches it. */
export const SHORTCUT_KEY = `decode('${NOT_TEXT}', 'hex')`;

const BATCHES_FROM = "'M#'::bytea";
const BATCHES_BELOW = "'M$'::bytea";

/** Each listed key costs a read a look-up. A shortcut reaches back over this many batches that stay, such as delayed ones. */
const MOST_KEYS = 50;
/** On average, one deletion of so many checks its partition. */
const DELETIONS_PER_CHECK = 32;
/** Without an old snapshot, a read rarely visits so many pages for nothing. */
const WASTED_PAGES = 40;
/** If a shortcut is not renewed for so long, its snapshot has probably ended. */
const LIFE_SECONDS = 600;
/** Partitions share these, because the server has room for few locks. */
const LOCKS = 16;

/**
 * Selects from the row with this key. The index has a row's versions in the order of their places in the table, so a backward scan
 * usually meets the current one first. With `sk =`, the planner would scan forwards.
 */
export const currentSql = (columns: string, pk: string, sk: string): string =>
  `SELECT ${columns} FROM records WHERE pk = ${pk} AND sk >= ${sk} AND sk <= ${sk} ORDER BY sk DESC LIMIT 1`;

const DECODED = "convert_from(item, 'UTF8')::bytea[]";

const listSql = (pk: string): string => `(${currentSql(DECODED, pk, SHORTCUT_KEY)})`;

/** A list without its first keys keeps the rule, too. */
const encodedSql = (keys: string): string =>
  `convert_to(ARRAY(SELECT * FROM (SELECT DISTINCT unnest(${keys}) ORDER BY 1 DESC LIMIT ${MOST_KEYS}) k ORDER BY 1)::text, 'UTF8')`;

/**
 * Selects the first `most` records of a range, in order. The parts to read are what precedes the list, each listed key, and the rest.
 * Without a shortcut, the first part is also the last. A lateral join keeps their order, so the server sorts no records.
 */
export const rangeSql = (
  pk: string,
  from: string,
  below: string,
  most: string,
  order: "ASC" | "DESC" = "ASC",
): string => `SELECT r.*
      FROM (SELECT ARRAY[''::bytea] || ${listSql(pk)} AS starts OFFSET 0) s,
        generate_subscripts(starts, 1, ${order === "DESC"}) n,
        LATERAL (SELECT greatest(${from}, starts[n]), least(${below},
          CASE n WHEN cardinality(starts) THEN NULL WHEN 1 THEN starts[2] ELSE starts[n] || decode('00', 'hex') END)) part (low, high),
        LATERAL (
          SELECT * FROM records WHERE low < high AND pk = ${pk} AND sk >= low AND sk < high ORDER BY sk ${order} LIMIT ${most}
        ) r LIMIT ${most}`;

const lockOf = (row: string): string => `TG_RELID::int, hashtext(encode(${row}.pk, 'hex')) & ${LOCKS - 1}`;

const isBatch = (row: string): string => `${row}.sk >= ${BATCHES_FROM} AND ${row}.sk < ${BATCHES_BELOW}`;

/** The last batches before `ending`. */
const BEFORE_ENDING = `ARRAY(SELECT sk FROM (${rangeSql("OLD.pk", BATCHES_FROM, "ending", String(MOST_KEYS), "DESC")}) found)`;

const PAGES_SO_FAR = "pg_stat_get_xact_blocks_fetched(TG_RELID)";

/** Whatever the writer's search path is. The function's own SET clause restores that. */
const IN_OWN_SCHEMA = "PERFORM set_config('search_path', format('%I, pg_temp', TG_TABLE_SCHEMA), true);";

/**
 * A list that is not full begins where batches begin. A full one drops that key, and any other that would precede its first.
 * The triggers run with the planner's settings of `write_records`.
 */
export const shortcutsSql = (
  schema: string,
): string => `CREATE OR REPLACE FUNCTION ${schema}.take_shortcut() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog AS $$
DECLARE pages bigint := ${PAGES_SO_FAR}; keys bytea[]; ending bytea;
BEGIN
  ${IN_OWN_SCHEMA}
  keys := ${listSql("OLD.pk")};
  ending := greatest(OLD.sk, keys[cardinality(keys)]);
  keys := ${BEFORE_ENDING};
  IF ${PAGES_SO_FAR} - pages - cardinality(keys) < ${WASTED_PAGES} THEN RETURN NULL; END IF;
  IF NOT pg_try_advisory_xact_lock(${lockOf("OLD")}) THEN RETURN NULL; END IF;
  keys := ${BEFORE_ENDING};
  INSERT INTO records
    VALUES (OLD.pk, ${SHORTCUT_KEY}, ${encodedSql(`${BATCHES_FROM} || keys || ending`)}, 0, extract(epoch FROM now()) + ${LIFE_SECONDS})
    ON CONFLICT (pk, sk) DO UPDATE SET item = excluded.item, ttl = excluded.ttl;
  RETURN NULL;
END $$;
CREATE OR REPLACE FUNCTION ${schema}.mend_shortcut() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog AS $$
BEGIN
  PERFORM pg_advisory_xact_lock_shared(${lockOf("NEW")});
  ${IN_OWN_SCHEMA}
  IF NEW.sk < ANY (${listSql("NEW.pk")}::bytea[]) THEN
    UPDATE records SET item = ${encodedSql(`${DECODED} || NEW.sk`)} WHERE pk = NEW.pk AND sk = ${SHORTCUT_KEY};
  END IF;
  RETURN NULL;
END $$;
CREATE TRIGGER mend_shortcut AFTER INSERT ON ${schema}.records FOR EACH ROW
  WHEN (${isBatch("NEW")}) EXECUTE FUNCTION ${schema}.mend_shortcut();
CREATE TRIGGER take_shortcut AFTER DELETE ON ${schema}.records FOR EACH ROW
  WHEN (${isBatch("OLD")} AND random() * ${DELETIONS_PER_CHECK} < 1) EXECUTE FUNCTION ${schema}.take_shortcut();`;
