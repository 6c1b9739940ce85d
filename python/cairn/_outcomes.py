"""Waits for a job with a key, or cancels it."""

from __future__ import annotations

import json
import math
import secrets
import time
from dataclasses import dataclass
from typing import Any, Literal
from urllib.parse import quote

from ._arrival import await_arrival
from ._database import Database
from ._errors import NoAnswer
from ._service import Service

_LONGEST_WAIT_SECONDS = 20


@dataclass(frozen=True)
class Outcome:
    """How a job has ended. `gone` has no result, `pending` has not ended, and `unknown` means that there is no job."""

    state: Literal["done", "failed", "gone", "pending", "unknown"]
    #: What the handler has returned, as JSON has it, if the handler has `keep_results`.
    value: Any = None
    #: Why the job has failed, or why its value is missing.
    reason: str | None = None
    progress: Any = None
    cancelled: bool = False


def outcome_of(database: Database, service: Service, queue: str, key: str, wait_seconds: float) -> Outcome:
    last = time.monotonic() + wait_seconds
    if await_arrival(database, service, queue, key, last) == "waiting":
        return Outcome("pending")
    # The first call doesn't wait. If it did, its repetition could choose a job that was sent in the meantime.
    job = None
    while True:
        began = time.monotonic()
        wait = math.ceil(min(max(last - began, 0), _LONGEST_WAIT_SECONDS))
        following = f"&job={quote(job, safe='')}&waitSeconds={wait}" if job else ""
        answer = service.repeat("GET", f"/queues/{queue}/outcomes?key={quote(key, safe='')}{following}")
        if "movedTo" in answer:
            queue, job = answer["movedTo"]["queue"], answer["movedTo"]["job"]
            continue
        # An unknown job may still be on its way, as from another database.
        if answer["state"] not in ("pending", "unknown") or time.monotonic() >= last:
            value, progress = (json.loads(answer.get(name, "null")) for name in ("value", "progress"))
            reason = answer["reason"].partition("\n    at ")[0] if "reason" in answer else None
            return Outcome(answer["state"], value, reason, progress, answer.get("cancelled", False))
        if job or "job" not in answer:
            time.sleep(max(0, began + 0.2 - time.monotonic()))
        job = job or answer.get("job")


def cancel(database: Database, service: Service, queue: str, key: str) -> Literal["cancelled", "too-late", "none"]:
    arrival = await_arrival(database, service, queue, key, time.monotonic() + _LONGEST_WAIT_SECONDS)
    if arrival == "waiting":
        raise NoAnswer(f"a job with the key {key!r} has not left the outbox: commit it, check the relay, and try again")
    # Without this header, a repeated call would find no job, or cancel one that was sent in the meantime.
    headers = {"Idempotency-Key": secrets.token_hex(16)}
    answer = service.repeat("DELETE", f"/queues/{queue}/keys?key={quote(key, safe='')}&cancel=true", headers=headers)
    if arrival == "unknown" and not answer["removed"] and not answer.get("tooLate"):
        raise NoAnswer(f"a job with the key {key!r} may wait in the outbox, which can't be read just now: try again")
    return "too-late" if answer.get("tooLate") else "cancelled" if answer["removed"] else "none"
