"""Knows how long a connection has been idle, so that a worker uses none that a firewall may have forgotten.

Such a firewall drops packets without an answer, so a statement would wait for many minutes, and so would a ping.
"""

from __future__ import annotations

import time
from contextlib import suppress
from typing import Any
from weakref import WeakKeyDictionary

from ._guard import unwrapped

# The gateways of clouds forget a connection after four minutes or more. The worker's check of its database, which runs
# every 10 s, keeps the connections of a usual pool below this limit.
LONGEST_IDLE_SECONDS = 120

_used_at: WeakKeyDictionary[Any, float] = WeakKeyDictionary()


def note_use(raw: Any) -> None:
    # The connections of SQLite have no weak references, and no firewall.
    with suppress(TypeError):
        _used_at[unwrapped(raw)] = time.monotonic()


def idle_seconds(raw: Any) -> float:
    """A connection that the worker has not seen counts as new."""
    raw = unwrapped(raw)
    return time.monotonic() - _used_at[raw] if raw in _used_at else 0


def is_stale(raw: Any) -> bool:
    return idle_seconds(raw) > LONGEST_IDLE_SECONDS


def expire(raw: Any) -> None:
    """Makes psycopg's pool replace a connection when it gets it back. If we closed it, the pool would log a warning."""
    raw._expire_at = 0
    _used_at.pop(unwrapped(raw), None)
