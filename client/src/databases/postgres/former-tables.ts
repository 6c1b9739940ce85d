/**
 * Up to 0.10.0, the connection's search path decided where the tables were created. Each set of tables has outbox rows and transactions
 * in doubt that no other set finishes, so a program that names no schema must not begin a new set in `cairn` beside such a former one.
 */
import type { Query } from "./marks.ts";

/**
 * Selects no row, or the schema of the former tables, whether `cairn` has one of their names, and the statements that move them. A new
 * schema is closed to other roles, whatever they were granted on its tables. Python's `_former_tables.py` has the same text.
 */
const FORMER_TABLES = `select cast(nspname as text) as name,
    bool_or(relname in (select relname from pg_class where relnamespace = to_regnamespace('cairn'))) as rivals,
    case when to_regnamespace('cairn') is not null then ''
      else 'create schema cairn authorization ' || min(quote_ident(pg_get_userbyid(relowner))) || '; ' end
    || string_agg('alter table ' || quote_ident(nspname) || '.' || relname || ' set schema cairn; ', ''
         order by relname)
    || 'grant usage on schema cairn to ' || quote_ident(current_user) as statements
  from pg_class join pg_namespace n on n.oid = relnamespace
  where relname in ('cairn_transactions', 'cairn_databases', 'cairn_outbox', 'cairn_outbox_lock', 'cairn_results')
    and relkind in ('r', 'p') and nspname <> 'cairn' and (nspname = any (current_schemas(false)) or nspname = 'public')
  group by nspname having bool_or(relname not in ('cairn_outbox_lock', 'cairn_results'))
  order by array_position(current_schemas(false), nspname) limit 1`;

/** Says where a former set of tables is, and how to keep or move it. Undefined if there is none. */
export const adviceOnFormerTables = async (query: Query): Promise<string | undefined> => {
  const [row] = await query(FORMER_TABLES);
  if (row === undefined) return undefined;
  const former = JSON.stringify(row.name);
  const ways = row.rivals
    ? `the schemas ${former} and "cairn" both have Cairn's tables, and neither set finishes the jobs of the other. ` +
      `To keep both, pass { schema: ${former} } or name "cairn", whichever this program has used. ` +
      `If those in "cairn" have no rows, you can drop them and move the others: stop all processes that use them`
    : `Cairn's tables are in the schema ${former}, but the default is now "cairn", so their jobs would be left behind. ` +
      `To keep them there, pass { schema: ${former} }. To move them, stop all processes that use them`;
  return `${ways}, change your own SQL to cairn.cairn_outbox, add your other roles to the grant, and run this as their owner: begin; ${row.statements}; commit;`;
};

export const refuseFormerTables = async (query: Query): Promise<void> => {
  const advice = await adviceOnFormerTables(query);
  if (advice !== undefined) throw new Error(advice);
};
