"""Adds the jobs that were finished without a transaction to the redo log, so that a restored store won't repeat them.

The jobs of a second share one record, whose outcome is `finished`, because it belongs to no branch. A thread writes the
records, and exists only while there are such jobs. No job waits for its record, or fails with it.
"""

from __future__ import annotations

import secrets
import threading
from contextlib import suppress

from ._database import Database
from ._errors import log
from ._health import Health

_WAIT_SECONDS = 1
# About 100 KB, which fits into any packet of MySQL.
_JOBS_PER_RECORD = 5_000
# While the database is down, the oldest jobs beyond this number are left out.
_MOST_JOBS = 200_000


class FinishedJobs:
    def __init__(self, database: Database, health: Health) -> None:
        self._database = database
        self._health = health
        self._lock = threading.Lock()
        self._jobs: list[str] = []
        self._thread: threading.Thread | None = None
        self._is_closing = threading.Event()
        self._is_failing = False

    def add(self, identity: str) -> None:
        if not self._health.keeps_log:
            return
        with self._lock:
            self._jobs.append(identity)
            if self._thread is None:
                self._thread = threading.Thread(target=self._keep_writing, name="cairn-finished", daemon=True)
                self._thread.start()

    def close(self) -> None:
        """Writes what is left, and waits a moment for that."""
        self._is_closing.set()
        if thread := self._thread:
            thread.join(_WAIT_SECONDS)

    def _keep_writing(self) -> None:
        while True:
            if self._is_failing or len(self._jobs) < _JOBS_PER_RECORD:
                self._is_closing.wait(_WAIT_SECONDS)
            if self._jobs:
                self._write()
                if not (self._is_failing and self._is_closing.is_set()):
                    continue
            with suppress(Exception):
                self._database._end_thread()
            with self._lock:
                if not self._jobs or self._is_failing:
                    self._thread = None
                    return

    def _write(self) -> None:
        """A record whose insert has failed may exist. It does no harm to name its jobs again."""
        some = self._jobs[:_JOBS_PER_RECORD]
        try:
            with self._health.transaction() as db:
                db.record(self._health.database_id + secrets.token_hex(12), "finished", " ".join(some))
        except Exception as error:
            if not self._is_failing:
                log.error(
                    "cannot add finished jobs to the redo log, so a restore of Cairn would repeat them: %s."
                    " Trying again",
                    error,
                )
            self._is_failing = True
            del self._jobs[:-_MOST_JOBS]
        else:
            self._is_failing = False
            del self._jobs[: len(some)]
