"""Finds tables that an earlier version has put where the search path led, whose jobs the schema `cairn` would miss.

The statements are those of the TypeScript client's `former-tables.ts`, which explains them. A test compares them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from ._errors import Error

FORMER_SCHEMA = """select cast(nspname as text) as name from pg_class c join pg_namespace n on n.oid = relnamespace
  where relkind in ('r', 'p') and relname in ('cairn_transactions', 'cairn_databases', 'cairn_outbox')
    and nspname <> 'cairn' and (nspname = any (current_schemas(false)) or nspname = 'public')
  order by array_position(current_schemas(false), nspname) limit 1"""

FORMER_TABLES = f"""with found as (
  select c.oid, relname, relkind, relowner, relacl, relnamespace, nspname
  from pg_class c join pg_namespace n on n.oid = relnamespace
  where relkind in ('r', 'p', 'S') and relname in
    ('cairn_transactions', 'cairn_databases', 'cairn_outbox', 'cairn_outbox_lock', 'cairn_outbox_id_seq')
), former as (
  select *, quote_ident(nspname) || '.' || relname as source, 'cairn.' || relname as target,
    relname in (select relname from found where nspname = 'cairn') as is_taken,
    quote_ident(pg_get_userbyid(relowner)) as owner
  from found where nspname = ({FORMER_SCHEMA})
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
from tables group by nspname"""

IN_CODE = 'pass schema="{}"'
IN_SETTINGS = 'set CAIRN_SCHEMA = "{}"'


class FormerTables(Error, RuntimeError):
    """No schema is named, and there are tables outside the default one."""


def find(execute: Callable[[str, dict[str, str]], Any]) -> Any:
    """The row of FORMER_TABLES, or None. `execute` returns a statement's first row."""
    return execute(FORMER_SCHEMA, {}) and execute(FORMER_TABLES, {})


def refuse(row: Sequence[Any] | None, naming: str) -> None:
    """Raises if FORMER_TABLES has selected a row. `naming` says how this program names a schema."""
    if row is None:
        return
    former, are_rivals, statements = row
    if are_rivals:
        ways = (
            f'the schemas "{former}" and "cairn" both have Cairn\'s tables, and neither set finishes the jobs of the'
            f' other. To keep both, {naming.format(former)} or name "cairn", whichever this program has used. To merge'
            f' them, stop all processes that use "{former}", run a relay with that schema for a minute to finish its'
            " transactions in doubt, stop it"
        )
    else:
        ways = (
            f'Cairn\'s tables are in the schema "{former}", but the default is now "cairn", so their jobs would be left'
            f" behind. To keep them there, {naming.format(former)}, and give the relay that schema. To move them, stop"
            " all processes that use them"
        )
    raise FormerTables(
        f"{ways}, change your own SQL to cairn.cairn_outbox, and run this as their owner: begin; {statements}; commit;"
    )
