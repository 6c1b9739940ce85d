"""Keeps a queue's cron timers in Cairn equal to the crons in its worker's code.

Cairn's timers make one job for each tick, so no worker has to lead. The difficulty is a deployment, in which old and
new workers have different crons, and none knows which it is. Three rules settle that:

- Each worker sets its own crons at its start, and again each minute if they are missing or changed.
- At its start, a worker removes the other crons of its queue, unless they are due before their owner would be back.
- A worker that gets the tick of an unknown cron leaves it to the others for five minutes, and then ends that cron.

So a cron ends with the last worker that has it. Only the second rule needs the right to list timers.
"""

from __future__ import annotations

import hashlib
import re
import threading
import time
from collections.abc import Callable
from datetime import datetime
from typing import Any
from urllib.parse import quote

from ._errors import CairnError, NoAnswer, RetryLater, is_forbidden, is_outage, log
from ._job import Delivery
from ._outbox import as_json, fitted, integer, short_text
from ._plan import Plan
from ._service import Service

EVERY_SECONDS = 60
# The options that say when a cron is due.
SCHEDULE = ("cron", "every_seconds", "time_zone")
_PREFIX = "python-cron."
# It has the digest of a cron's definition, because Cairn respells expressions.
_HEADER = "cairn-cron"
_DUE_SOON_SECONDS = 3 * EVERY_SECONDS
_ORPHAN_SECONDS = 300
_BODY_BYTES = 16 * 1024
_LONGEST_INTERVAL_SECONDS = 366 * 86_400
_FIELDS = (("minute", 0, 59), ("hour", 0, 23), ("day of the month", 1, 31), ("month", 1, 12), ("day of the week", 0, 7))


class Crons:
    def __init__(self, service: Service, queue: str, usual_zone: Callable[[], str]) -> None:
        self._service = service
        self._queue = queue
        # Django's settings may not be ready when a cron is defined.
        self._usual_zone = usual_zone
        # The expression, the zone and the body of each, by its key.
        self.timers: dict[str, tuple[str, str | None, str]] = {}
        # For each unknown cron, the sequence of its latest tick, and when this worker first got that.
        self._unknown: dict[str, tuple[str, float]] = {}

    def add(
        self, name: str, body: str | bytes, cron: Any = None, every_seconds: Any = None, time_zone: Any = None
    ) -> None:
        key = _PREFIX + short_text("a cron's name", name)
        if every_seconds is None:
            _check_schedule(name, cron, time_zone)
        elif cron is None and time_zone is None:
            cron = f"@every {integer(1, _LONGEST_INTERVAL_SECONDS, 'every_seconds', every_seconds)}s"
        else:
            raise TypeError(f"{name} has every_seconds, so it can have neither cron nor time_zone: leave one out")
        if key in self.timers:
            raise ValueError(f"the queue {self._queue} has a cron {name} already: give each cron its own name")
        if not isinstance(body, str) or len((body := fitted(body, _BODY_BYTES)).encode()) > _BODY_BYTES:
            raise ValueError(f"the body of the cron {name} must be JSON of at most {_BODY_BYTES} bytes: send an id")
        self.timers[key] = cron, time_zone, body

    def _timer_of(self, key: str) -> dict[str, Any]:
        cron, time_zone, body = self.timers[key]
        time_zone = self._usual_zone() if time_zone is None else time_zone
        digest = hashlib.sha256(as_json([cron, time_zone, body]).encode()).hexdigest()[:16]
        # The key keeps the jobs of a slow cron from overlapping or piling up.
        message = {"body": body, "contentType": "application/json", "key": key, "headers": {_HEADER: digest}}
        return {"cron": cron, "timeZone": time_zone, "message": message}

    def set(self, *, is_start: bool) -> None:
        """Raises ValueError if Cairn refuses a cron for good."""
        stored = self._list()
        for key in self.timers:
            timer = self._timer_of(key)
            if stored.get(key, {}).get("message", {}).get("headers") != timer["message"]["headers"]:
                try:
                    self._service.call("PUT", self._path_of(key), timer)
                except CairnError as error:
                    # The consumer reports a missing queue, and `keep` sets the crons when it is there.
                    if error.code == "not-found":
                        return
                    if error.code != "invalid-argument":
                        raise
                    raise ValueError(f"the cron {key[len(_PREFIX) :]} is wrong: {error}") from None
        for key in stored.keys() - self.timers.keys() if is_start else ():
            if _seconds_until(stored[key]["dueAt"]) > _DUE_SOON_SECONDS:
                self._remove(key)

    def keep(self, stop: threading.Event) -> None:
        schedules = (
            "{} ({cron}, {timeZone})".format(key[len(_PREFIX) :], **self._timer_of(key)) for key in self.timers
        )
        log.info("the crons of %s are %s", self._queue, ", ".join(schedules))
        while not stop.wait(EVERY_SECONDS):
            try:
                self.set(is_start=False)
            except (CairnError, NoAnswer, ValueError) as error:
                log.error("cannot set the crons of %s: %s. Trying again", self._queue, error)

    def plan_if_unknown(self, delivery: Delivery) -> Plan | None:
        """The plan for the tick of a cron that this worker doesn't have."""
        headers = delivery.get("headers", {})
        key = headers.get("cairn-timer")
        # A handler may pass a tick's headers on to a job of its own.
        if _HEADER not in headers or key != delivery.get("key", "") or key in self.timers:
            return None
        sequence, since = self._unknown.get(key, ("", 0))
        if sequence != delivery["sequence"]:
            _, since = self._unknown[key] = delivery["sequence"], time.monotonic()
            log.info("this worker lacks the cron %s, and leaves its job to the others", key[len(_PREFIX) :])
        if time.monotonic() < since + _ORPHAN_SECONDS:
            raise RetryLater(5)
        return Plan(lambda lease, tx: self._remove(key), transaction=False)

    def _remove(self, key: str) -> None:
        name = key[len(_PREFIX) :]
        try:
            self._service.call("DELETE", self._path_of(key))
            log.warning("the cron %s of %s is no longer in the code, and was removed", name, self._queue)
        except (CairnError, NoAnswer) as error:
            log.warning(
                "the cron %s of %s is no longer in the code, and can't be removed: %s", name, self._queue, error
            )

    def _list(self) -> dict[str, Any]:
        """It is empty if the token may not list timers. A worker without crons doesn't depend on this call at all."""
        stored: dict[str, Any] = {}
        cursor = ""
        try:
            while True:
                page = self._service.call("GET", f"/queues/{self._queue}/timers?prefix={_PREFIX}{cursor}")
                stored.update(
                    {one["key"]: one for one in page["timers"] if _HEADER in one["message"].get("headers", {})}
                )
                if "cursor" not in page:
                    return stored
                cursor = f"&cursor={quote(page['cursor'], safe='')}"
        except (CairnError, NoAnswer) as error:
            if self.timers and is_outage(error) and not is_forbidden(error):
                raise
            return {}

    def _path_of(self, key: str) -> str:
        return f"/queues/{self._queue}/timers/~?key={quote(key, safe='')}"


def _check_schedule(name: str, cron: Any, time_zone: Any) -> None:
    """Finds the usual mistakes at the definition. Cairn finds the others when a worker starts."""
    fields = cron.split() if isinstance(cron, str) else []
    if len(fields) != 5 and not re.fullmatch("@(hourly|daily|midnight|weekly|monthly|yearly|annually)", str(cron)):
        names = ", ".join(field for field, _, _ in _FIELDS)
        raise ValueError(f'the cron {name} needs five fields ({names}), as in "0 3 * * *", and not {cron!r}')
    for text, (field, least, most) in zip(fields, _FIELDS):
        if any(not least <= int(number) <= most for number in re.findall(r"(?<![/#\d])\d+", text)):
            raise ValueError(f"the {field} of the cron {name} must be from {least} to {most}, not {text}")
    if not isinstance(time_zone, str | None):
        raise TypeError(f'the time_zone of the cron {name} must be a name such as "Europe/Berlin", not {time_zone!r}')


def _seconds_until(moment: str) -> float:
    return datetime.fromisoformat(moment.replace("Z", "+00:00")).timestamp() - time.time()
