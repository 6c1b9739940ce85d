import type { Sql } from "../../client/src/databases/postgres/sql.ts";
import { warnOnce } from "../../client/src/warn.ts";

/** The service opens at most seven connections, and has three after its start. */
const MORE_FOR_SERVICE = 4;

/** Background workers have no role, or no database. */
const FREE = `select greatest(0, least(
    current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int - count(*),
    (select nullif(rolconnlimit, -1) from pg_roles where rolname = session_user) - count(*) filter (where usename = session_user),
    (select nullif(datconnlimit, -1) from pg_database where datname = current_database()) - count(*) filter (where datname = current_database())
  ))::text as free from pg_stat_activity where datname is not null and usename is not null`;

/** With `direct`, the application's pool doesn't count, because it may lead to a pooler. */
export async function warnOfFewConnections<Tx>(sql: Sql<Tx>, direct: object | undefined): Promise<void> {
  if (sql.database.isEmbedded) return;
  // A role may have no access to these views, which is no reason to fail.
  const [row] = await sql.outside(FREE).catch(() => []);
  const { options, totalCount } = Object(direct === undefined && sql.database.pool);
  const needed = (options?.max - totalCount || 0) + MORE_FOR_SERVICE;
  if (row === undefined || Number(row.free) >= needed) return;
  warnOnce(
    "CAIRN_FEW_CONNECTIONS",
    `PostgreSQL allows ${row.free} more connections, but your pool and Cairn may open ${needed} more: lower the pool's max, or raise the limit of the server, the database or the role`,
  );
}
