"""Fails an attempt whose handler changes objects in another session of SQLAlchemy than the job's.

Nothing commits such a session, so the job would be removed without these rows. The guard sees no statement unless that
session flushes, so these listeners look at its objects: when one is added, when the session is closed, and when the
handler has returned.
"""

from __future__ import annotations

import threading
from typing import Any
from weakref import WeakKeyDictionary, WeakSet

from ._guard import Watch, current

_OTHER_SESSION = (
    "the handler has changed objects in another session, which nothing commits: use the job's transaction. If your code"
    " uses a scoped_session, give the app that, and not its sessionmaker. To write elsewhere on purpose, make the"
    " change itself in a block `with cairn.at_least_once():`"
)


# The other sessions of each thread's handlers. One may stay open for many jobs. Greenlets would share a
# `threading.local` that was made before gevent has patched the process.
_used: WeakKeyDictionary[threading.Thread, WeakSet[Any]] = WeakKeyDictionary()


def discard_changes() -> None:
    """Drops what other sessions have not flushed, so that it can't fail the next job. It fails a running attempt."""
    for session in list(_used.get(threading.current_thread(), ())):
        if session.new or session.deleted or any(map(session.is_modified, session.dirty)):
            session.expunge_all()
            watch = current.get()
            if watch is not None:
                watch.refuse(_OTHER_SESSION)


def listen() -> None:
    from sqlalchemy import event
    from sqlalchemy.orm import Session

    event.listen(Session, "after_transaction_create", _note)
    event.listen(Session, "transient_to_pending", _check_added)
    event.listen(Session, "persistent_to_detached", _check_detached)


def _note(session: Any, _: Any) -> Watch | None:
    """Remembers a session whose changes would be lost, and then returns the handler's watch."""
    watch = current.get()
    if watch is None or watch.allows_other_writes or session is watch.db.handle or not watch.is_waiting():
        return None
    _used.setdefault(threading.current_thread(), WeakSet()).add(session)
    return watch


def _check_added(session: Any, added: Any) -> None:
    watch = _note(session, added)
    # A session on the job's own connection flushes into its transaction.
    if watch and getattr(session.bind, "engine", None) is session.bind:
        watch.refuse(_OTHER_SESSION)


def _check_detached(session: Any, detached: Any) -> None:
    watch = _note(session, detached)
    if watch and session.is_modified(detached):
        watch.refuse(_OTHER_SESSION)
