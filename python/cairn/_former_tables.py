"""Finds tables that an earlier version has put where the search path led, whose jobs the schema `cairn` would miss.

The query is that of the TypeScript client's `former-tables.ts`, which explains it. A test compares them.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from ._errors import Error

FORMER_TABLES = """select cast(nspname as text) as name,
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
  order by array_position(current_schemas(false), nspname) limit 1"""

IN_CODE = 'pass schema="{}"'
IN_SETTINGS = 'set CAIRN_SCHEMA = "{}"'


class FormerTables(Error, RuntimeError):
    """No schema is named, and there are tables outside the default one."""


def refuse(row: Sequence[Any] | None, naming: str) -> None:
    """Raises if FORMER_TABLES has selected a row. `naming` says how this program names a schema."""
    if row is None:
        return
    former, are_rivals, statements = row
    if are_rivals:
        ways = (
            f'the schemas "{former}" and "cairn" both have Cairn\'s tables, and neither set finishes the jobs of the'
            f' other. To keep both, {naming.format(former)} or name "cairn", whichever this program has used. If those'
            ' in "cairn" have no rows, you can drop them and move the others: stop all processes that use them'
        )
    else:
        ways = (
            f'Cairn\'s tables are in the schema "{former}", but the default is now "cairn", so their jobs would be left'
            f" behind. To keep them there, {naming.format(former)}, and give the relay that schema. To move them, stop"
            " all processes that use them"
        )
    raise FormerTables(
        f"{ways}, change your own SQL to cairn.cairn_outbox, add your other roles to the grant, and run this as their"
        f" owner: begin; {statements}; commit;"
    )
