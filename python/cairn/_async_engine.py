"""Gives an application that has only async sessions of SQLAlchemy the ordinary ones which a worker needs.

SQLAlchemy wraps an async driver in the interface of a blocking one, whose methods only work inside a greenlet of an
event loop. We make a second engine whose connections send each such call to a loop, and wait for it. That loop runs no
jobs, so a job can't delay a commit, and the engine has its own pool, so it works beside the loop of a web server.
"""

from __future__ import annotations

import functools
import inspect
import sys
from collections.abc import Callable
from typing import Any

from ._event_loop import block_on

# These return an object of the driver, whose methods need the loop, too.
_MAKERS = ("cursor", "execute")


def blocking_sessions(session: Any) -> Callable[[], Any]:
    """Returns a sessionmaker whose sessions are like the one inside this AsyncSession."""
    from sqlalchemy.engine import Engine
    from sqlalchemy.orm import sessionmaker
    from sqlalchemy.pool import QueuePool

    inner = session.sync_session
    engine = inner.get_bind().engine
    # It has the listeners that set a new connection up.
    source = engine.pool.recreate()

    def connect() -> _Blocking:
        connection = source.connect()
        connection.detach()
        return _Blocking(connection.dbapi_connection)

    upkeep = {"pre_ping": source._pre_ping, "recycle": source._recycle}
    size = source.size() if isinstance(source, QueuePool) else 1
    pool = QueuePool(lambda: _on_loop(connect), size, max_overflow=-1, dialect=engine.dialect, **upkeep)
    own = Engine(pool, engine.dialect, engine.url, execution_options=engine.get_execution_options())
    options = {name: getattr(inner, name) for name in ("autoflush", "expire_on_commit", "info")}
    maker: Callable[[], Any] = sessionmaker(own, class_=type(inner), **options)
    return maker


def is_in_run_sync() -> bool:
    """Whether async code has called this through a greenlet, where it can wait for the caller's own loop."""
    greenlet = sys.modules.get("greenlet")
    return greenlet is not None and hasattr(greenlet.getcurrent(), "__sqlalchemy_greenlet_provider__")


class _Blocking:
    """Stands for a connection or a cursor."""

    def __init__(self, target: Any) -> None:
        vars(self)["_target"] = target

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._target, name)
        # A cursor has all its rows by the time `execute` returns, unless it streams them.
        is_buffered = name.startswith("fetch") and not getattr(self._target, "server_side", True)
        if is_buffered or not inspect.ismethod(value):
            return value

        def call(*args: Any, **kwargs: Any) -> Any:
            result = _on_loop(value, *args, **kwargs)
            return _Blocking(result) if name in _MAKERS and hasattr(result, "fetchall") else result

        return call

    def __setattr__(self, name: str, value: Any) -> None:
        # The guard puts its checks in front of methods.
        if callable(value):
            vars(self)[name] = value
        else:
            _on_loop(setattr, self._target, name, value)


def _on_loop(function: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
    from sqlalchemy.util import greenlet_spawn

    return block_on(functools.partial(greenlet_spawn, function, *args, **kwargs), "database")
