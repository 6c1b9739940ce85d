"""A worker on a copy of production's database must not take production's jobs.

Each row of `cairn_databases` notes its name and where it lives. `client/src/coordinator/home.ts` explains the rule,
which is the same here. The relay notes the home, and a worker only adds the address by which it reaches the server.
"""

from __future__ import annotations

import json
import os
import re

from ._database import Connection
from ._errors import warn_once

# The database, the home of a row of `cairn_databases`, and where this connection finds that row.
IN_POSTGRES = (
    "current_database(), home, cast(tableoid as text), pg_relation_filepath(tableoid),"
    " cast(cast(date_part('epoch', pg_postmaster_start_time()) * 1e6 as bigint) as text)"
)
IN_MYSQL = "database(), home, '', '', concat(cast(@@hostname as binary), ':', @@port, ' ', uuid_short() >> 24)"

_MOST_ADDRESSES = 20

COMMANDS = (
    "If it replaces the original, as after a restore or a move, run `cairn database resume --database URL`. If it is"
    " for staging or tests, keep it away from production's service, and run"
    " `cairn database adopt --delete-jobs --database URL`"
)


def read_name() -> str | None:
    """The environment of this process. Raises if the variables are wrong."""
    if os.environ.get("CAIRN_IS_ORIGINAL", "") not in ("", "0"):
        raise ValueError(
            "CAIRN_IS_ORIGINAL has been removed: set CAIRN_ENVIRONMENT=production in its place, and with that, run"
            " `cairn database resume --database URL` once"
        )
    given = os.environ.get("CAIRN_ENVIRONMENT", "").strip()
    if not re.fullmatch("[!-~]{0,100}", given):
        raise ValueError(f"CAIRN_ENVIRONMENT must be 1 to 100 ASCII characters without spaces, not {given!r}")
    return given or ("test" if os.environ.get("NODE_ENV") == "test" else None)


def check(db: Connection, name: str | None, found: list[str]) -> str | None:
    """Raises unless the database is this worker's own. Returns the home with its address, if it lacks that."""
    database, noted, table, file, server = found
    if not noted:
        return None
    home = json.loads(noted)
    if home["table"] == "none":
        raise RuntimeError(
            "this database is an adopted copy, and this Cairn service is that of its original, so the worker takes no"
            " jobs. Give it a service of its own"
        )
    if db.vendor == "postgresql":
        database_id = file.rpartition("/")[0].rpartition("/")[2]
    else:
        database_id = database = (db.prefix[1:-2].replace("``", "`").replace("%%", "%") or database).lower()
    address, addresses = _address_of(db), home["addresses"]
    is_new = address is not None and address not in addresses
    is_elsewhere = (
        home["table"] != table
        or (home["databaseId"] != database_id and home["database"] != database)
        or (home["server"] != server and addresses and is_new)
    )
    if name and "name" in home:
        if home["name"] != name:
            raise RuntimeError(
                f'this database belongs to the environment "{home["name"]}", not to "{name}", so the worker takes no'
                f" jobs. Check the URL and CAIRN_ENVIRONMENT, which the commands also read. {COMMANDS}"
            )
    elif is_elsewhere:
        raise RuntimeError(f"this database has moved or is a copy, so the worker takes no jobs. {COMMANDS}")
    elif os.environ.get("CAIRN_ENVIRONMENT", "").strip():
        warn_once(
            f'the database "{database}" has no name, so a move would stop its jobs: run'
            " `cairn database resume --database URL` once, with the CAIRN_ENVIRONMENT of this process"
        )
    # As the only address, it would make the relay's look like that of a copy after a restart.
    if is_elsewhere or not (is_new and addresses):
        return None
    return json.dumps({**home, "addresses": [*addresses, address][-_MOST_ADDRESSES:]})


def _address_of(db: Connection) -> str | None:
    """None if the driver hides it. A pooler may tell a provider's projects apart by `postgres.PROJECT`."""
    raw = db.raw
    source = raw.info if hasattr(getattr(raw, "info", None), "host") else raw
    host = getattr(source, "unix_socket", None) or getattr(source, "host", None)
    # mysqlclient says "HOST via TCP/IP", or "Localhost via UNIX socket".
    if host is None and hasattr(raw, "get_host_info"):
        host = raw.get_host_info().partition(" via ")[0]
    if not isinstance(host, str):
        return None
    address = f"{'localhost' if host in ('127.0.0.1', '::1') else host.lower()}:{getattr(source, 'port', None)}"
    project = db.vendor == "postgresql" and re.search(r"\.([^.]+)$", str(getattr(source, "user", "")))
    return f"{address}/{project[1]}" if project else address
