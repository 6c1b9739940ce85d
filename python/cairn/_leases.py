"""Renews the leases of a consumer's jobs in one call, which also brings their progress, and learns of cancels."""

from __future__ import annotations

import time

from ._errors import CairnError, NoAnswer, log
from ._job import LEASE_ENDED, PROGRESS_BYTES, Lease
from ._outbox import fitted
from ._service import CALL_SECONDS, Service

# The pause before new progress is sent, and before a renewal that has failed is repeated.
_SOON_SECONDS = 1


def renew(service: Service, leases: list[Lease], lease_seconds: int) -> None:
    """Renews those that are due."""
    period = lease_seconds / 3
    now = time.monotonic()

    def is_due(lease: Lease) -> bool:
        is_urgent = lease.has_missed_renewal or _progress_of(lease) != lease.sent_progress
        pause = min(period, _SOON_SECONDS) if is_urgent else period
        return lease.is_renewed and lease.renewed_at + pause <= now

    due = [(lease, lease.delivery["deliveryId"], _progress_of(lease)) for lease in leases if is_due(lease)]
    if not due:
        return
    body = {"deliveryIds": [delivery_id for _, delivery_id, _ in due], "leaseSeconds": lease_seconds}
    progress = [{"deliveryId": delivery_id, "value": value} for _, delivery_id, value in due if value is not None]
    for lease, _, _ in due:
        lease.renewed_at = now
    try:
        body = {**body, "progress": progress} if progress else body
        answer = service.call("POST", "/deliveries/extend", body, timeout_seconds=min(period, CALL_SECONDS))
    except (CairnError, NoAnswer) as error:
        news = [lease for lease, _, _ in due if not lease.has_missed_renewal]
        for lease in news:
            lease.has_missed_renewal = True
        if news:
            log.warning("cannot renew the lease of message %s: %s", news[0].delivery["messageId"], error)
        return
    for (lease, _, value), outcome in zip(due, answer["outcomes"]):
        lease.sent_progress = value
        lease.has_missed_renewal = False
        if outcome.get("cancelled") or outcome["status"] != "extended":
            # If a branch holds the job by now, its handler has returned, and this changes nothing.
            lease.is_renewed = False
            if outcome.get("cancelled"):
                lease.cancel()
            else:
                lease.interrupt(LEASE_ENDED)


def _progress_of(lease: Lease) -> str | None:
    """Cairn keeps only that of a job with a key."""
    return fitted(lease.progress, PROGRESS_BYTES) if lease.progress and "key" in lease.delivery else None
