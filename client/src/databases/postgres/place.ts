import type { Place } from "../../coordinator/home.ts";
import { warnOnce } from "../../warn.ts";
import { literal } from "./tables.ts";

const START_TIME = "(date_part('epoch', pg_postmaster_start_time()) * 1e6)::bigint";

/** An SQL expression that is the same on all connections to a database, whatever their settings, and differs in a copy of it. */
export const PLACE = `current_database() || ' ' || ${START_TIME}`;

/** An SQL expression for `placeIn`, given one for a table's OID. The file's path has the database's OID, and needs no right on the catalog. */
export const placeSql = (oid: string): string =>
  `json_build_array(${oid}::text, pg_relation_filepath(${oid}), current_database(), ${START_TIME}::text)::text`;

export const placeIn = (value: unknown, address: string | undefined): Place => {
  const [table, file, database, server] = JSON.parse(String(value));
  return { table, databaseId: String(file).split("/").at(-2) ?? "", database, server, address };
};

/**
 * Logical replication copies rows, but no sequences, so new rows would overtake the waiting ones, or collide with them. The lock keeps a
 * second caller from setting the sequence back. `run` runs a statement, and returns its one value.
 */
export const raiseSequence = async (
  table: string,
  column: string,
  run: (text: string) => Promise<unknown>,
): Promise<void> => {
  const outcome = await run(
    `select case when newest is null then null
                 when not (has_sequence_privilege(name, 'update') and has_sequence_privilege(name, 'select, usage')) then 'denied'
                 when newest > coalesce(pg_sequence_last_value(name::regclass), 0) then setval(name, newest)::text end as outcome
     from (select pg_advisory_xact_lock(hashtext('cairn-sequence'))::text, pg_get_serial_sequence(${literal(table)}, '${column}') as name,
                  (select max(${column}) from ${table}) as newest offset 0) as found`,
  );
  if (outcome !== "denied") return;
  warnOnce(
    "CAIRN_SEQUENCE_UNCHECKED",
    `this role may not raise the sequence of ${table}. If logical replication has filled this database, run \`cairn database resume --database URL\` as the table's owner, or new jobs can overtake the waiting ones`,
  );
};
