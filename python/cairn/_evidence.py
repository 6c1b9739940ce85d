"""What the database knows of how far Cairn's store had come: its newest commit record, and the epoch of its session.

Each prepare carries this evidence, by which a server notices that its store has gone back. The worker reads it at its
start, and after each failed call. A server that has begun later asks for a newer read. A job's transaction can't make
one, so its prepare makes do with the worker's own last commit, and the worker reads before it takes the next job.
"""

from __future__ import annotations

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
        # The gtrid, and its time by the database's clock and by that of this process.
        self._commit: tuple[str, float, float] | None = None

    def read(self, db: Connection, store_id: str, database_id: str) -> None:
        is_postgres = db.vendor == "postgresql"
        seconds = (_SECONDS_IN_POSTGRES if is_postgres else _SECONDS_IN_MYSQL).format
        now = "clock_timestamp()" if is_postgres else "utc_timestamp(6)"
        sql = (
            f"select (select epoch from {db.prefix}cairn_databases where id = %(id)s), gtrid, {seconds('decided_at')},"
            f" {seconds(now)} from (select 1) as one left join (select gtrid, decided_at"
            f" from {db.prefix}cairn_transactions where outcome = 'committed' and jobs is not null"
            " and left(gtrid, 16) = %(id)s order by decided_at desc limit 1) as newest on true"
        )
        began = time.time()
        try:
            epoch, gtrid, at, database_now = db.execute(sql, {"id": database_id})
        except Exception as error:
            if not has_code(error, UNKNOWN_COLUMN):
                raise
            raise RuntimeError(
                "Cairn's tables lack columns for the redo log: upgrade the relay, which adds them at its start"
            ) from error
        text = gtrid if isinstance(gtrid, str) else bytes(gtrid or b"").decode(errors="replace")
        # Other programs write commit records, too.
        is_valid = at is not None and re.fullmatch(r"([0-9a-f]{2}){1,64}", text)
        self._commit = (text, float(at), began - max(0, float(database_now - at))) if is_valid else None
        self._fields = {"store": store_id, "database": database_id, "epoch": epoch or 0}
        self._read_at = began

    def note_commit(self, gtrid: str) -> None:
        self._commit = (gtrid, time.time(), time.time())

    def prepare(self, xid: str, work: dict[str, Any]) -> None:
        path = f"/dtx/{xid}/prepare"
        try:
            self._service.repeat("POST", path, work, headers=self._header, gives_up=_asks_for_evidence)
        except CairnError as error:
            if not _asks_for_evidence(error):
                raise
            self._read_soon()
            self._service.repeat("POST", path, work, headers=lambda: self._header(final="true"))

    def _header(self, **more: str) -> dict[str, str]:
        now, fields, commit = time.time(), self._fields, self._commit
        entry = {**fields, "readMsAgo": _ms(now - self._read_at), **more}
        if commit is not None and commit[0].startswith(fields["database"]):
            entry |= {"gtrid": commit[0], "atMs": _ms(commit[1]), "ageMs": _ms(now - commit[2])}
        return {"Cairn-Evidence": urlencode(entry)}


def _asks_for_evidence(error: Exception) -> bool:
    return _NEEDED in str(error)


def _ms(seconds: float) -> int:
    return int(abs(seconds) * 1000)
