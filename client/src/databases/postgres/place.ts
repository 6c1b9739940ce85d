import type { Place } from "../../coordinator/home.ts";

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
