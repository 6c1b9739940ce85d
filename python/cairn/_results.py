"""Shows a web process a job by its id, and lets it cancel that job, through a table in the application's database.

A web process may be unable to reach the service, as with `--serve`, but it always has the database. So a send that asks
for results also inserts a row into `cairn_results`, and gives its job a header. A worker ignores the table for any job
without that header. The row is waiting, running, done, failed or cancelled, and expires a week after its last use.

A cancel only changes the row. A worker looks at it before it starts the job, and each second while that runs. The job's
transaction marks the row as done unless it is cancelled, so the row's lock decides between a commit and a cancel.

An id names one job, so a send takes over a row only if that is done, failed or expired. Cairn doesn't know the row, and
can't say that a job has expired. So a waiting row has that time, after which it counts as failed.

Progress has a row of its own. Above the isolation level "read committed", PostgreSQL would otherwise refuse the job's
last update, because another transaction has changed that row.
"""

from __future__ import annotations

import hashlib
import itertools
import json
import re
import threading
import time
import traceback
from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal

from ._bodies import plain
from ._database import Connection, Database, advising_on_outbox
from ._errors import Interrupted, RetryLater, cut, log, reason_of
from ._job import RESULT_HEADER, Lease, worker_name
from ._outbox import HAS_EXPIRED, Row, as_json, fitted, put_result, short_text

_KEPT_SECONDS = 7 * 86_400
# A relay rounds a job's times up to seconds, and clocks differ.
_EXPIRY_MARGIN_SECONDS = 5
_VALUE_BYTES = 1024 * 1024
_ERRORS_KEPT = 20
_TRACEBACK_LENGTH = 16 * 1024
_LOOK_EVERY_SECONDS = 1
# One attempt in so many deletes expired rows, up to ten times as many as those attempts may have added.
_DELETING_EVERY = 50
_DELETED_AT_ONCE = 1000
# So often, with a second between, a worker tries to note the end of a job that no transaction of its own has ended.
# The tries in an outage don't count, because the row would then say "running" for a week.
_TRIES = 30
_COLUMNS = ("state", "job", "attempts", "worker", "started_at", "attempted_at", "finished_at", "value", "errors")
# The generated id of a job without a row, which a dot tells from the others.
_WITHOUT_ROW = re.compile(r"[\w.-]+:\.[\w-]{11}")

_attempts = itertools.count()

Transactions = Callable[[], AbstractContextManager[Connection]]
Cancelled = Literal["cancelled", "too-late", "none"]


@dataclass(frozen=True)
class Result:
    """What has become of a job so far. One that will be retried is `waiting`."""

    id: str
    #: The name of its function.
    task: str
    state: Literal["waiting", "running", "done", "failed", "cancelled"]
    attempts: int
    progress: Any
    #: What the function has returned, as JSON has it.
    value: Any
    #: Why its last attempt has failed, or why the value of a job that is done is missing.
    reason: str | None


def with_result(row: Row, job: dict[str, Any], queue_ttl_seconds: int | None) -> Row:
    """The same send, which also inserts the job's row. `job` has the `task`, and what else a reader needs."""
    options = json.loads(row.options)
    options["headers"] = {**options.get("headers", {}), RESULT_HEADER: True}
    # The queue's limit would begin only when the job has left the outbox, which the row can't know.
    if queue_ttl_seconds:
        options["ttlSeconds"] = min(options.get("ttlSeconds", queue_ttl_seconds), queue_ttl_seconds)
    delay = options.get("delaySeconds", 0)
    if delay and "group" in options:
        job = {**job, "holds_group_until": _now(delay)}
    result = _new_row(_key_of(options["messageId"]), job=as_json(job), seconds=delay)
    result["finished_at"] = _expiry_of(options, time.time())
    return row._replace(options=as_json(options), result=result)


def read(db: Connection, job_id: Any) -> dict[str, Any] | None:
    """The row's columns, with their JSON decoded. Its times are microseconds since 1970."""
    table, key = f"{db.prefix}cairn_results", _key_of(job_id)
    derived = f"{HAS_EXPIRED}, coalesce(progress, (select progress from {table} where id = %(other)s))"
    sql = f"select {', '.join(_COLUMNS)}, {derived} from {table} where id = %(id)s and expires_at > %(now)s"
    with advising_on_outbox():
        found = db.execute(sql, {"id": key, "other": _progress_key(key), "now": _now()})
    if found is None:
        return None
    row = {name: _text(one) for name, one in zip((*_COLUMNS, "has_expired", "progress"), found)}
    row |= {name: json.loads(row[name] or "null") for name in ("job", "value", "errors", "progress")}
    if row["has_expired"]:
        expiry = {"reason": "the job has expired", **details_of(Interrupted("the job has expired"))}
        return {**row, "state": "failed", "errors": [*(row["errors"] or []), expiry]}
    return {**row, "finished_at": None} if row["state"] == "waiting" else row


def result_of(db: Connection, job_id: Any) -> Result | None:
    row = _read_own(db, job_id)
    if row is None:
        return None
    end = row["value"] or (row["errors"] or [{}])[-1]
    return Result(
        str(job_id),
        row["job"]["task"],
        row["state"],
        row["attempts"],
        row["progress"],
        end.get("value"),
        end.get("reason"),
    )


def cancel(db: Connection, job_id: Any) -> Cancelled:
    row = _read_own(db, job_id)
    if row is not None and row["state"] == "waiting" and row["job"].get("holds_group_until", 0) > _now():
        raise ValueError(
            f"the job {job_id} was not cancelled, because it would still hold up its group until its delay ends: send"
            " such a job with a key, and call its function's cancel(key)"
        )
    if row is not None and row["state"] == "failed":
        return "too-late"
    state = _change(db, _key_of(job_id), "state in ('waiting', 'running')", state="cancelled", finished_at=_now())[0]
    return "none" if state is None else "cancelled" if state == "cancelled" else "too-late"


def _read_own(db: Connection, job_id: Any) -> dict[str, Any] | None:
    if _WITHOUT_ROW.fullmatch(str(job_id)):
        raise ValueError(
            f"the job {job_id} can't be found by its id: that needs keep_results=True, and a send without a key or a"
            " deduplication_id. For a job with a key, call its function's outcome(key) or cancel(key)"
        )
    return read(db, job_id)


def encoded(value: Any, most_bytes: int, encode: Callable[[Any], str]) -> dict[str, str]:
    """A result never makes its job fail. A value that can't be kept becomes a reason."""
    try:
        text = fitted(encode(value), most_bytes)
    except Exception as error:
        return {"reason": cut(f"its value can't be encoded as JSON: {error!r}", 1024)}
    if len(text.encode()) > most_bytes:
        return {"reason": f"its value has more than {most_bytes} bytes of JSON: store it elsewhere, and return its id"}
    return {} if value is None else {"value": text}


class ResultRow:
    """The row of a job, during one attempt."""

    def __init__(
        self, lease: Lease, transaction: Transactions, takes_writes: Callable[[], bool], stop: threading.Event
    ) -> None:
        self.is_cancelled = False
        self._lease = lease
        self._transaction = transaction
        self._takes_writes = takes_writes
        self._stop = stop
        self._key = _key_of(lease.delivery["messageId"])
        # It tells this attempt from a later one, which may begin as soon as this one has given the job back.
        self._began_at: int | None = None
        self._errors: list[dict[str, str]] = []
        self._progress: str | None = None
        self._has_ended = False

    def begin(self) -> None:
        """Raises Interrupted if the job is cancelled."""
        now, attempts = _now(), self._lease.delivery["deliveryCount"]
        fields = {"attempts": attempts, "worker": worker_name(), "attempted_at": now, "expires_at": _now(_KEPT_SECONDS)}
        # An operator may retry a job that has ended.
        former_end = dict.fromkeys(("finished_at", "value", "progress"))
        with self._transaction() as db:
            state, errors = _change(db, self._key, "state <> 'cancelled'", state="running", **fields, **former_end)
        self._began_at, self._errors = now, json.loads(errors or "[]")
        if next(_attempts) % _DELETING_EVERY == 0:
            self._delete_expired()
        self._heed(state == "cancelled")
        self._lease.raise_if_interrupted()

    def look(self, db: Connection) -> None:
        """Stores new progress, and learns of a cancel."""
        progress = self._lease.progress
        if progress != self._progress:
            db.execute(*put_result(_new_row(_progress_key(self._key), progress=progress), db.prefix, db.vendor))
            self._progress = progress
        self._heed(_state_of(db, self._key)[0] == "cancelled")

    def commit(self, db: Connection, value: Any) -> None:
        """Marks the job as done in its own transaction. Raises Interrupted if it is cancelled."""
        # In MySQL, the snapshot may still show a row as running which the update has found cancelled.
        self._heed(self._end(db, "state <> 'cancelled'", "done", value=_value_of(value)) not in ("done", None))
        self._lease.raise_if_interrupted()

    def succeed(self, value: Any) -> None:
        """Marks a job without a transaction as done. Its work must not be repeated if only this fails."""
        self._end_alone(_TRIES, "state <> 'cancelled'", "done", value=_value_of(value))

    def fail(self, error: BaseException | None, is_final: bool) -> None:
        """Only the first call counts. Without an error, the worker has given the job back."""
        if self._has_ended or self.is_cancelled or (self._began_at is None and not is_final):
            return
        if error is not None and not isinstance(error, RetryLater):
            self._errors.append({"reason": reason_of(error).partition("\n    at ")[0], **details_of(error)})
        is_own = (
            "state = 'waiting'" if self._began_at is None else f"state = 'running' and attempted_at = {self._began_at}"
        )
        state = "cancelled" if self._lease.is_cancelled else "failed" if is_final else "waiting"
        self._end_alone(_TRIES if is_final else 1, is_own, state, errors=as_json(self._errors[-_ERRORS_KEPT:]))

    def _delete_expired(self) -> None:
        try:
            with self._transaction() as db:
                table = f"{db.prefix}cairn_results"
                if db.vendor in ("mysql", "mariadb"):
                    expired = f"expires_at < %(now)s order by expires_at limit {_DELETED_AT_ONCE}"
                else:
                    some = f"select id from {table} where expires_at < %(now)s limit {_DELETED_AT_ONCE}"
                    expired = f"expires_at < %(now)s and id in ({some})"
                db.execute(f"delete from {table} where {expired}", {"now": _now()})
        except Exception as error:
            log.warning("cannot delete expired results: %s", error)

    def _heed(self, is_cancelled: bool) -> None:
        if is_cancelled:
            self.is_cancelled = True
            self._lease.cancel()

    def _end(self, db: Connection, condition: str, state: str, **fields: Any) -> Any:
        delivery = self._lease.delivery
        # Python 3.10 takes no Z.
        sent_at = datetime.fromisoformat(delivery["enqueuedAt"].replace("Z", "+00:00")).timestamp()
        finished_at = _expiry_of(delivery, sent_at) if state == "waiting" else _now()
        times = {"finished_at": finished_at, "expires_at": _now(_KEPT_SECONDS)}
        return _change(db, self._key, condition, state=state, progress=self._lease.progress, **times, **fields)[0]

    def _end_alone(self, tries: int, condition: str, state: str, **fields: Any) -> None:
        self._has_ended = True
        while True:
            try:
                with self._transaction() as db:
                    self._end(db, condition, state, **fields)
                return
            except Exception as error:
                # The next attempt corrects the row of a job that waits.
                if state == "waiting" or self._takes_writes():
                    tries -= 1
                if not tries or self._stop.wait(1):
                    return log.error("cannot note that the job %s is %s: %s", self._key, state, error)


def watch(rows: Callable[[], list[ResultRow]], database: Database, begin: Transactions, done: threading.Event) -> None:
    """Looks at the rows of the running jobs. While no job has a row, this thread has no connection."""
    running: list[ResultRow] = []
    last_error = ""
    while not done.wait(_LOOK_EVERY_SECONDS):
        earlier, running = running, rows()
        try:
            if running:
                with begin() as db:
                    for row in running:
                        row.look(db)
            elif earlier:
                database._end_thread()
        except Exception as error:
            if str(error) != last_error:
                log.warning("cannot store progress or look for cancels: %s. Trying again", error)
            last_error = str(error)
    if running:
        with suppress(Exception):
            database._end_thread()


def details_of(error: BaseException) -> dict[str, str]:
    """The fields of Django's TaskError."""
    path = f"{type(error).__module__}.{type(error).__qualname__}"
    return {"exception_class_path": path, "traceback": "".join(traceback.format_exception(error))[-_TRACEBACK_LENGTH:]}


def _change(db: Connection, key: str, condition: str, **fields: Any) -> tuple[Any, ...]:
    """Returns the row's state and errors afterwards."""
    changes = ", ".join(f"{name} = %({name})s" for name in fields)
    if "attempted_at" in fields:
        changes += ", started_at = coalesce(started_at, %(attempted_at)s)"
    with advising_on_outbox():
        db.execute(
            f"update {db.prefix}cairn_results set {changes} where id = %(id)s and {condition}", {"id": key, **fields}
        )
    return _state_of(db, key)


def _state_of(db: Connection, key: str) -> tuple[Any, ...]:
    row = db.execute(f"select state, errors from {db.prefix}cairn_results where id = %(id)s", {"id": key})
    return tuple(map(_text, row or (None, None)))


def _new_row(key: str, job: str = "{}", progress: str | None = None, seconds: int = 0) -> dict[str, Any]:
    """It has all columns, because it replaces the row of an earlier job with the same id."""
    own = {"id": key, "state": "waiting", "job": job, "attempts": 0, "progress": progress}
    return {**dict.fromkeys(_COLUMNS), **own, "expires_at": _now(seconds + _KEPT_SECONDS)}


def _expiry_of(job: dict[str, Any], sent_at: float) -> int | None:
    """A job's time to live begins when its delay has ended. One that an operator has retried has neither."""
    if "ttlSeconds" not in job:
        return None
    return int((sent_at + job.get("delaySeconds", 0) + job["ttlSeconds"] + _EXPIRY_MARGIN_SECONDS) * 1_000_000)


def _value_of(value: Any) -> str:
    kept = encoded(value, _VALUE_BYTES, _exact_json)
    return as_json({"value": json.loads(kept.get("value", "null")), "reason": kept.get("reason")})


def _exact_json(value: Any) -> str:
    """Only Python reads it, so a large integer can stay a number."""
    with suppress(TypeError):
        return as_json(value)
    return as_json(plain(value))


def _key_of(job_id: Any) -> str:
    """Only ASCII without spaces, which every connection and collation leaves as it is."""
    # An application's column for the id is null until it has a job. No job has the empty id.
    text = (job_id or "") if isinstance(job_id, str | None) else short_text("a job's id", job_id)
    is_plain = re.fullmatch("[!-~]{1,255}", text)
    return text if is_plain else "digest " + hashlib.sha256(text.encode(errors="surrogatepass")).hexdigest()


def _progress_key(key: str) -> str:
    return f"progress {key}"


def _text(value: Any) -> Any:
    """Oracle's driver for MySQL returns bytes for a binary collation."""
    return value.decode() if isinstance(value, (bytes, bytearray)) else value


def _now(later_seconds: int = 0) -> int:
    return int((time.time() + later_seconds) * 1_000_000)
