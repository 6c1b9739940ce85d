"""A worker on a copy of production's database must not take production's jobs.

Each row of `cairn_databases` notes where it lives. `client/src/coordinator/home.ts` explains the rule, which is
the same here. The relay notes the home, and a worker only adds the address by which it reaches the server.
"""

from __future__ import annotations

import json
import os
from typing import Any

from ._database import Connection

# The database, the home of a row of `cairn_databases`, and where this connection finds that row.
IN_POSTGRES = (
    "current_database(), home, cast(tableoid as text), pg_relation_filepath(tableoid),"
    " cast(cast(date_part('epoch', pg_postmaster_start_time()) * 1e6 as bigint) as text)"
)
IN_MYSQL = "database(), home, '', '', concat(cast(@@hostname as binary), ':', @@port, ' ', uuid_short() >> 24)"

_MOST_ADDRESSES = 20


def check(db: Connection, database: str, noted: str, table: str, file: str, server: str) -> str | None:
    """Raises if this is a copy. Returns the home with this worker's address, if it lacks that."""
    declared = os.environ.get("CAIRN_IS_ORIGINAL") or "0"
    if declared not in ("0", "1"):
        raise RuntimeError(f"CAIRN_IS_ORIGINAL must be 0 or 1, not {declared!r}")
    if not noted or declared == "1":
        return None
    home = json.loads(noted)
    if db.vendor == "postgresql":
        database_id = file.rpartition("/")[0].rpartition("/")[2]
    else:
        database_id = database = (db.prefix[1:-2].replace("``", "`").replace("%%", "%") or database).lower()
    address, addresses = _address_of(db.raw), home["addresses"]
    is_new = address is not None and address not in addresses
    if (
        home["table"] != table
        or (home["databaseId"] != database_id and home["database"] != database)
        or (home["server"] != server and addresses and is_new)
    ):
        raise RuntimeError(
            "this database is a copy, so the worker takes no jobs. If it replaces the original, as after a restore or a"
            " move, run `cairn database resume --database URL`. If it is for staging or tests, give it a service of its"
            " own, and run `cairn database adopt --database URL`, which deletes its jobs"
        )
    # As the only address, it would make the relay's look like that of a copy after a restart.
    if not (is_new and addresses):
        return None
    return json.dumps({**home, "addresses": [*addresses, address][-_MOST_ADDRESSES:]})


def _address_of(raw: Any) -> str | None:
    """None if the driver hides it."""
    source = raw.info if hasattr(getattr(raw, "info", None), "host") else raw
    host = getattr(source, "unix_socket", None) or getattr(source, "host", None)
    # mysqlclient says "HOST via TCP/IP", or "Localhost via UNIX socket".
    if host is None and hasattr(raw, "get_host_info"):
        host = raw.get_host_info().partition(" via ")[0]
    if not isinstance(host, str):
        return None
    return f"{'localhost' if host in ('127.0.0.1', '::1') else host.lower()}:{getattr(source, 'port', None)}"
