"""Refuses a priority that its queue would ignore. A send doesn't call Cairn, so only the app's definition counts."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

# By the number of lanes. A job with a group always goes into this lane.
_DEFAULT_LANE = {2: range(5), 3: range(4, 7), 4: range(3, 5)}


def check_priority(queue: str, lanes: int | None, options: Mapping[str, Any], creates_queue: bool) -> None:
    priority = options.get("priority")
    if priority in (None, 4):
        return
    if lanes is None and creates_queue:
        raise ValueError(
            f"priority would have no effect, because this app defines the queue {queue} without priorities: leave it"
            " out, or define a new queue with priorities=3. If the queue has them already, name them in its definition"
        )
    allowed = _DEFAULT_LANE.get(lanes or 0)
    if allowed and options.get("group") is not None and priority not in allowed:
        raise ValueError(
            f"priority must be {allowed[0]} to {allowed[-1]} for a job with a group on queue {queue},"
            " because a group stays in order: leave out the priority or the group"
        )
