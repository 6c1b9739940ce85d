"""What the database knows of how far Cairn's store had come: its newest commit records, and its session's epoch.

Each prepare carries this evidence, by which a server notices that its store has gone back. The worker reads it at its
start, and after each failed call. A server that has begun later asks for a newer read. A job's transaction can't make
one, so its prepare makes do with the worker's own last commit, and the worker reads before it takes the next job.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable
from typing import Any
from urllib.parse import urlencode

from ._database import UNKNOWN_COLUMN, Connection, has_code
from ._errors import CairnError
from ._service import Service

_NEEDED = "this server must first compare its store with your database"
_SECONDS_IN_POSTGRES = "date_part('epoch', {})"
_SECONDS_IN_MYSQL = "timestampdiff(microsecond, '1970-01-01', {}) / 1e6"


class Evidence:
    def __init__(self, service: Service, read_soon: Callable[[], None]) -> None:
        self._service = service
        self._read_soon = read_soon
        self._fields: dict[str, Any] = {}
        self._read_at = 0.0
        # The newest first: the gtrid, and its time by the database's clock and by that of this process.
        self._commits: list[tuple[str, float, float]] = []

    def read(self, db: Connection, store_id: str, database_id: str) -> None:
        is_postgres = db.vendor == "postgresql"
        seconds = (_SECONDS_IN_POSTGRES if is_postgres else _SECONDS_IN_MYSQL).format
        now = "clock_timestamp()" if is_postgres else "utc_timestamp(6)"
        # MySQL cuts a `group_concat` short. One record stands for its whole pack, whose parts share 42 digits.
        gather = "json_agg({})::text" if is_postgres else "json_arrayagg(cast({} as char))"
        # With `left`, PostgreSQL expects few records, and reads the whole table.
        is_own = "starts_with(gtrid, %(id)s)" if is_postgres else "left(gtrid, 16) = %(id)s"
        record = f"concat(gtrid, ' ', {seconds('decided_at')})"
        sql = (
            f"select (select epoch from {db.prefix}cairn_databases where id = %(id)s), {seconds(now)},"
            f" {gather.format(record)} from (select max(gtrid) as gtrid, max(decided_at) as decided_at from ("
            f"select gtrid, decided_at from {db.prefix}cairn_transactions where outcome = 'committed'"
            f" and jobs is not null and {is_own} order by decided_at desc limit 2500) as recent"
            " group by left(gtrid, 42) order by 2 desc limit 100) as newest"
        )
        began = time.time()
        try:
            epoch, database_now, records = db.execute(sql, {"id": database_id})
        except Exception as error:
            if not has_code(error, UNKNOWN_COLUMN):
                raise
            raise RuntimeError(
                "Cairn's tables lack columns for the redo log: upgrade the relay, which adds them at its start"
            ) from error
        # Other programs write commit records, too. Longer gtrids could overfill the header.
        found = (re.fullmatch(r"((?:[0-9a-f]{2}){9,22}) ([\d.]+)", str(one)) for one in json.loads(records or "[]"))
        times = sorted(((float(one[2]), one[1]) for one in found if one), reverse=True)
        self._commits = [(gtrid, at, began - max(0, float(database_now) - at)) for at, gtrid in times]
        self._fields = {"store": store_id, "database": database_id, "epoch": epoch or 0}
        self._read_at = began

    def note_commit(self, gtrid: str) -> None:
        self._commits = [(gtrid, time.time(), time.time()), *self._commits[:99]]

    def prepare(self, xid: str, work: dict[str, Any]) -> None:
        path = f"/dtx/{xid}/prepare"
        try:
            self._service.repeat("POST", path, work, headers=self._header, gives_up=_asks_for_evidence)
        except CairnError as error:
            if not _asks_for_evidence(error):
                raise
            self._read_soon()
            self._service.repeat("POST", path, work, headers=lambda: self._header(is_repeated=True))

    def _header(self, is_repeated: bool = False) -> dict[str, str]:
        now, fields = time.time(), self._fields
        commits = [one for one in self._commits if one[0].startswith(fields["database"])]
        # The earlier records are many, so only a server that asks gets them. Without them, no evidence is fresh.
        entry = {**fields, "readMsAgo": _ms(now - self._read_at if is_repeated or len(commits) <= 1 else now)}
        if is_repeated:
            entry |= {"final": "true", "earlier": "_".join(f"{one[0][16:]}.{_ms(now - one[2])}" for one in commits[1:])}
        if commits:
            entry |= {"gtrid": commits[0][0], "atMs": _ms(commits[0][1]), "ageMs": _ms(now - commits[0][2])}
        return {"Cairn-Evidence": urlencode(entry)}


def _asks_for_evidence(error: Exception) -> bool:
    return _NEEDED in str(error)


def _ms(seconds: float) -> int:
    return int(abs(seconds) * 1000)
