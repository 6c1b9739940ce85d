"""Refuses a priority that its queue would ignore. Cairn gets a job only after the commit, which is too late."""

from __future__ import annotations

import math
import time
from collections.abc import Mapping
from typing import Any

from ._errors import CairnError, NoAnswer
from ._service import Service

# By the number of lanes. A job with a group always goes into this lane.
_DEFAULT_LANE = {1: range(4, 5), 2: range(5), 3: range(4, 7), 4: range(3, 5)}
_KNOWN_SECONDS = 30


class Lanes:
    def __init__(self, service: Service, queue: str, declared: int | None) -> None:
        self._service = service
        self._queue = queue
        self._count = declared
        self._ask_at = math.inf if declared else -math.inf

    def check(self, options: Mapping[str, Any], creates_queue: bool) -> None:
        priority = options.get("priority")
        if priority in (None, 4):
            return
        if time.monotonic() >= self._ask_at:
            self._ask(creates_queue)
        if self._count == 1:
            raise ValueError(
                f"priority would have no effect, because queue {self._queue} has no priorities:"
                " leave it out, or define a new queue with priorities=3"
            )
        allowed = _DEFAULT_LANE.get(self._count or 0)
        if allowed and options.get("group") is not None and priority not in allowed:
            raise ValueError(
                f"priority must be {allowed[0]} to {allowed[-1]} for a job with a group on queue {self._queue},"
                " because a group stays in order: leave out the priority or the group"
            )

    def _ask(self, creates_queue: bool) -> None:
        """Another program may have given the queue its lanes. A send must not fail because Cairn doesn't answer."""
        self._ask_at = time.monotonic() + _KNOWN_SECONDS
        try:
            found = self._service.call("GET", f"/queues/{self._queue}/settings", timeout_seconds=1)
            self._count = found.get("priorities", 1)
        except (CairnError, NoAnswer) as error:
            self._count = 1 if creates_queue and isinstance(error, CairnError) and error.code == "not-found" else None
        # A queue never loses its lanes.
        if self._count not in (None, 1):
            self._ask_at = math.inf
