"""Stops a handler's statements that would break "exactly once", before the database gets them.

A handler's rows must commit with the worker's commit record, and in no other way. Each library shows its statements to
`check_statement`. While a handler runs, that refuses those that would end its transaction, and writes through another
connection. A handler may catch such an error, so it is also noted, and fails the attempt before its commit.
`Connection.protect` notices an end that no library has shown. A correct handler pays no query for these checks.
"""

from __future__ import annotations

import threading
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import Any, Callable, Iterator, NamedTuple
from weakref import WeakKeyDictionary, WeakSet

from ._errors import warn_once
from ._job import Lease
from ._statements import ending_in, releases_lock, statements_of, writes

MUST_NOT_COMMIT = "a handler must not commit, because the worker does"
NOT_COMMITTED = "the job's transaction has ended without a commit"


class Watch(NamedTuple):
    # The driver's connection, without a tracer's proxy.
    raw: Any
    # What the handler gets as its transaction.
    handle: Any
    # Of the tables that the relay reads.
    prefix: str
    is_mysql: bool
    lease: Lease
    # Without it, a write through another connection only causes a warning.
    is_strict: bool
    # Why the attempt must fail, whatever its handler does next.
    refusals: list[Exception]
    allows_other_writes: bool = False
    # Only during the worker's own commit, before which a library may still run the application's listeners.
    may_commit: Callable[[], bool] | None = None

    def refuse(self, reason: str) -> RuntimeError:
        error = RuntimeError(reason)
        if self.is_strict:
            self.refusals.append(error)
        return error


# Unlike a thread's own variables, it follows a handler into `asyncio.run` and `sync_to_async`.
current: ContextVar[Watch | None] = ContextVar("cairn_watch", default=None)
# The threads that have used a driver's connection since its latest job began.
threads_of: WeakKeyDictionary[Any, set[int]] = WeakKeyDictionary()
# The attempts that have written rows.
_writers: WeakSet[Lease] = WeakSet()


@contextmanager
def watching(watch: Watch | None) -> Iterator[None]:
    token = current.set(watch)
    try:
        yield
    finally:
        current.reset(token)


@contextmanager
def at_least_once() -> Iterator[None]:
    """Lets a handler write through other connections. Those rows stay if the job fails, and a retry repeats them."""
    watch = current.get()
    with watching(watch and watch._replace(allows_other_writes=True)):
        yield


def unwrapped(raw: Any) -> Any:
    """A tracer puts a proxy around the driver's connection, but the cursors belong to the connection inside."""
    while hasattr(raw, "__wrapped__"):
        raw = raw.__wrapped__
    return raw


def check_statement(raw: Any, sql: Any) -> None:
    raw = unwrapped(raw)
    if raw in threads_of:
        threads_of[raw].add(threading.get_ident())
    watch = current.get()
    if watch is None:
        return
    if raw is watch.raw:
        statements = statements_of(sql, raw, watch.is_mysql)
        ending = ending_in(statements, watch.is_mysql)
        if ending:
            raise watch.refuse(
                f"a handler must not run {ending}, which would end the job's transaction:"
                " raise an error to roll back, and use a savepoint to nest"
            )
        if is_autocommit(raw):
            raise watch.refuse("a handler must not turn autocommit on, which ends the job's transaction")
        if watch.is_strict and "savepoint" not in str(sql)[:30].lower():
            watch.lease.raise_if_interrupted()
        if writes(statements):
            _writers.add(watch.lease)
        if watch.lease in _writers and releases_lock(statements):
            warn_once(_EARLY_UNLOCK)
    elif not watch.allows_other_writes and writes(statements_of(sql, raw, "mysql" in str(raw.__class__).lower())):
        if watch.is_strict:
            raise watch.refuse(_OTHER_CONNECTION)
        warn_once(_OTHER_CONNECTION)


def is_autocommit(raw: Any) -> bool:
    """Whether a driver's connection commits each statement. Asking costs no round trip."""
    # SQLAlchemy's older adapters of async drivers don't pass the question on.
    driver = getattr(raw, "driver_connection", raw)
    if hasattr(driver, "get_autocommit"):
        return bool(driver.get_autocommit())
    # Oracle's driver for MySQL would answer its public property with a query.
    return getattr(raw, "_autocommit" if hasattr(raw, "_autocommit") else "autocommit", None) is True


def prefix_for(raw: Any) -> str:
    """A handler's sends go to the worker's outbox, even if it has changed its connection's schema."""
    watch = current.get()
    return watch.prefix if watch is not None and watch.raw is raw else ""


def check_commit(raw: Any) -> None:
    """Refuses each commit of a job's connection but the worker's own."""
    watch = current.get()
    if watch is not None and watch.raw is unwrapped(raw):
        if watch.may_commit is not None:
            # What runs after the commit is not repeated.
            current.set(None)
            if not watch.refusals and watch.may_commit():
                return
        error = watch.refuse(MUST_NOT_COMMIT if watch.may_commit is None else NOT_COMMITTED)
        # After a failed commit, SQLAlchemy would return the connection to its pool without a rollback.
        with suppress(Exception):
            raw.rollback()
        raise watch.refusals[0] if watch.refusals else error


def guard_commit(raw: Any) -> None:
    """Makes a driver refuse a handler's `commit()`. The connections of psycopg2 can't be changed."""

    def commit() -> None:
        check_commit(raw)
        original()

    if hasattr(raw, "__dict__") and "commit" not in vars(raw):
        original, raw.commit = raw.commit, commit


def note_refusals(connection: Any, name: str) -> None:
    """Makes an error of this method fail the attempt. Django and psycopg refuse to end a transaction themselves."""

    def method() -> None:
        try:
            original()
        except Exception as error:
            watch = current.get()
            if watch is not None and watch.is_strict:
                watch.refusals.append(error)
            raise

    if name not in vars(connection):
        original = getattr(connection, name)
        setattr(connection, name, method)


_EARLY_UNLOCK = (
    "a handler releases a lock before its rows commit, so the lock's next holder may not see them: take a lock of the"
    " transaction, as with pg_advisory_xact_lock or select for update, or give the handler transaction=False"
)
_OTHER_CONNECTION = (
    "a handler writes through another connection or database than the job's, so a retry would repeat that write: use"
    " the job's transaction, or allow it in a block `with cairn.at_least_once():`"
)
