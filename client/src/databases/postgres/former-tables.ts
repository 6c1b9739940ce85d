/**
 * Up to 0.10.0, the connection's search path decided where the tables were created. Each set of tables has outbox rows and transactions
 * in doubt that no other set finishes, so a program that names no schema must not begin a new set in `cairn` beside such a former one.
 *
 * A table that `cairn` lacks is moved, with its sequence, indexes and triggers. The rows of any other are copied, without their home. Only the database's id
 * can't be merged: if both sets have one, the former set must first finish its transactions.
 */
import type { Query } from "./marks.ts";

/** Each start runs only this, so it needs no catalog that a role may lack. */
const FORMER_SCHEMA = `select cast(nspname as text) as name from pg_class c join pg_namespace n on n.oid = relnamespace
  where relkind in ('r', 'p') and relname in ('cairn_transactions', 'cairn_databases', 'cairn_outbox')
    and nspname <> 'cairn' and (nspname = any (current_schemas(false)) or nspname = 'public')
  order by array_position(current_schemas(false), nspname) limit 1`;

/**
 * Selects no row, or the schema of the former tables, whether both sets can have an id, and the statements that move them. Those take
 * away what other roles got from default privileges, PUBLIC or GRANT ALL. A narrower grant was meant, and stays.
 *
 * Python's `_former_tables.py` has the same two texts, which a test checks.
 */
const FORMER_TABLES = `with found as (
  select c.oid, relname, relkind, relowner, relacl, relnamespace, nspname
  from pg_class c join pg_namespace n on n.oid = relnamespace
  where relkind in ('r', 'p', 'S') and relname in
    ('cairn_transactions', 'cairn_databases', 'cairn_outbox', 'cairn_outbox_lock', 'cairn_outbox_id_seq')
), former as (
  select *, quote_ident(nspname) || '.' || relname as source, 'cairn.' || relname as target,
    relname in (select relname from found where nspname = 'cairn') as is_taken,
    quote_ident(pg_get_userbyid(relowner)) as owner
  from found where nspname = (${FORMER_SCHEMA})
), tables as (
  select *, (select string_agg(quote_ident(attname), ', ' order by attnum) from pg_attribute
             where attrelid = former.oid and attnum > 0 and not attisdropped and attidentity = ''
               and attname not in ('home', 'epoch')) as columns
  from former where relkind <> 'S'
), grantees as (
  select coalesce(quote_ident(rolname), 'public') as name, bool_or(r.oid is null or (
    rolname not in (current_user, session_user) and (pg_has_role(relowner, 'usage') or not pg_has_role(r.oid, 'usage'))
    and (given.privilege_type = 'TRIGGER' or exists (
      select from pg_default_acl, aclexplode(defaclacl) usual
      where defaclobjtype = 'r' and defaclnamespace in (0, relnamespace) and usual.grantee = r.oid)))) as is_shut_out
  from former cross join aclexplode(relacl) given left join pg_roles r on r.oid = given.grantee
  where given.grantee <> relowner and not is_taken group by 1
), steps (step, statement) as (
  select 1, 'lock table ' || string_agg(source, ', ' order by relname) from tables
  union all select 2, 'create schema cairn authorization ' || min(owner) from tables
    where not exists (select from pg_namespace where nspname = 'cairn')
  union all select 3, 'alter table ' || source || ' set schema cairn' from tables where not is_taken
  union all select 4, 'alter table ' || target || ' add if not exists jobs text, add if not exists sent text'
    from tables where is_taken and strpos(columns, ', sent') > 0
  union all select 5, 'insert into ' || target || ' (' || columns || ') select ' || columns || ' from ' || source
    || case relname when 'cairn_outbox' then ' order by id' else ' on conflict do nothing' end
    from tables where is_taken
  union all select 6, 'drop table ' || source from tables where is_taken
  union all select 7, 'revoke all on ' || string_agg(target, ', ' order by relname) || ' from '
    || (select string_agg(name, ', ' order by name) from grantees where is_shut_out) from former where not is_taken
  union all select 8, 'grant usage on schema cairn to ' || string_agg(name, ', ' order by name)
    from (select name from grantees where not is_shut_out union select owner from tables where not is_taken) as kept
)
select cast(nspname as text) as name, bool_or(is_taken and relname = 'cairn_databases') as rivals,
  (select string_agg(statement, '; ' order by step, statement) from steps) as statements
from tables group by nspname`;

/** Says where a former set of tables is, and how to keep or move it. Undefined if there is none. */
export const adviceOnFormerTables = async (query: Query): Promise<string | undefined> => {
  const [row] = (await query(FORMER_SCHEMA)).length === 0 ? [] : await query(FORMER_TABLES);
  if (row === undefined) return undefined;
  const former = JSON.stringify(row.name);
  const ways = row.rivals
    ? `the schemas ${former} and "cairn" both have Cairn's tables, and neither set finishes the jobs of the other. ` +
      `To keep both, pass { schema: ${former} } or name "cairn", whichever this program has used. ` +
      `To merge them, stop all processes that use ${former}, run one with that schema for a minute to finish its transactions in doubt, stop it`
    : `Cairn's tables are in the schema ${former}, but the default is now "cairn", so their jobs would be left behind. ` +
      `To keep them there, pass { schema: ${former} }. To move them, stop all processes that use them`;
  return `${ways}, change your own SQL to cairn.cairn_outbox, and run this as their owner: begin; ${row.statements}; commit;`;
};

export const refuseFormerTables = async (query: Query): Promise<void> => {
  const advice = await adviceOnFormerTables(query);
  if (advice !== undefined) throw new Error(advice);
};
