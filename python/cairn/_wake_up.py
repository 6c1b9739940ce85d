"""Lets a send on PostgreSQL wake the relay, which would otherwise find the row at its next poll.

The insert itself notifies, so that costs no round trip. But transactions that have notified commit one at a time. So a
busy process leaves its rows to the poll, and of the others, only one notifies at a time. A send that doesn't notify, or
whose turn was taken by a transaction that rolls back, loses nothing but the time until that poll."""

from __future__ import annotations

import math
import time

# A transaction that has notified can't be prepared, and nothing tells us whether this one will be. So no send notifies
# on a server that allows two-phase commits. A commit fails if the server's queue of notifications is full, as another
# program's stuck listener can make it. The lock is never waited for. There is one for each tenth of a second, so a long
# transaction keeps only a tenth of the others from notifying.
_NOTIFY = (
    " returning case when current_setting('max_prepared_transactions') <> '0' then null"
    " when pg_notification_queue_usage() > 0.5 then null"
    " when pg_try_advisory_xact_lock(1129467393,"
    " mod(cast(date_part('milliseconds', clock_timestamp()) as integer) / 100, 10))"
    " then cast(pg_notify('cairn_outbox', '') as text) end"
)

# A process is busy after five sends in a row, or at about 45 a second.
_BUSY = 5
_FADE_SECONDS = 0.1

# The recent sends, of which older ones count less, and the time of the last. If threads race, a send goes uncounted.
_recent = (0.0, 0.0)


def clause_for_send() -> str:
    """Counts a send, and returns the end of its statement."""
    global _recent
    count, counted_at = _recent
    now = time.monotonic()
    # A test's clock may go back.
    count = count * math.exp(-abs(now - counted_at) / _FADE_SECONDS) + 1
    _recent = (count, now)
    return _NOTIFY if count <= _BUSY else ""
