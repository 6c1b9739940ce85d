/** An SQL expression that is the same on all connections to a database, whatever their settings, and differs in a copy of it. */
export const PLACE = "current_database() || ' ' || (date_part('epoch', pg_postmaster_start_time()) * 1e6)::bigint";
