import { warnOnce } from "../../warn.ts";
import type { Query } from "./marks.ts";

const IS_CAIRN_TABLE =
  "relkind in ('r', 'p') and relname in ('cairn_transactions', 'cairn_databases', 'cairn_outbox', 'cairn_outbox_lock')";
const TABLES = "string_agg(distinct format('%I.%I', nspname, relname), ', ')";

/** A role that may write these tables can send messages and delete commit records. */
export const warnOfOtherWriters = async (query: Query, schema: string): Promise<void> => {
  const [row] = await query(otherWritersSql(`nspname = $1::text and ${IS_CAIRN_TABLE}`), [schema]);
  warnOfOpenTables("send messages and delete commit records", row?.tables, row?.roles);
};

/**
 * Selects one row: those of the tables that other roles may write, and those roles. `isMeant` is a condition on `pg_class` and
 * `pg_namespace`. A grant that names a table was meant, and passes.
 */
export const otherWritersSql = (isMeant: string): string =>
  `select ${TABLES} as tables, string_agg(distinct coalesce(quote_ident(rolname), 'public'), ', ') as roles
     from pg_class join pg_namespace n on n.oid = relnamespace
          cross join aclexplode(relacl) given left join pg_roles r on r.oid = given.grantee
     where ${isMeant} and given.privilege_type in ('INSERT', 'UPDATE', 'DELETE', 'TRUNCATE')
       and (given.grantee = 0
            or given.grantee <> relowner and rolname not in (current_user, session_user)
               and (pg_has_role(relowner, 'usage') or not pg_has_role(r.oid, 'usage'))
               and has_schema_privilege(r.oid, n.oid, 'usage')
               and exists (select from pg_default_acl, aclexplode(defaclacl) usual
                           where defaclobjtype = 'r' and defaclnamespace in (0, n.oid) and usual.grantee = r.oid))`;

/** Takes the row of `otherWritersSql`. `harm` is what such a role can do. */
export const warnOfOpenTables = (harm: string, tables: unknown, roles: unknown): void => {
  if (!roles) return;
  warnOnce(
    "CAIRN_OPEN_TABLES",
    `Through default privileges or PUBLIC, other roles may write Cairn's tables, and so ${harm}: ${roles}. ` +
      `Unless your own processes need that, run: revoke all on ${tables} from ${roles}`,
  );
};
