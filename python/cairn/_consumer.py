"""Takes the jobs of one queue: steps 1 and 6 of `docs/protocol/commit-records.md`.

Each thread handles one job at a time, and asks for its next one in the call that commits the last. So in a backlog, a
job costs two calls, and none waits in the worker. Of the threads without a job, one waits in Cairn, and the others wait
for their turn. A further thread renews the leases, and watches the time.
"""

from __future__ import annotations

import base64
import inspect
import json
import math
import os
import secrets
import socket
import threading
import time
from contextlib import contextmanager, suppress
from typing import Any, Callable, Iterator
from urllib.parse import quote

from ._attempt import NOT_A_HANDLER, Attempt, Context, Handling
from ._database import Database
from ._errors import LONGEST_DELAY_SECONDS, CairnError, Interrupted, NoAnswer, is_forbidden, log
from ._health import Health
from ._job import Delivery, Lease
from ._leases import renew
from ._outbox import integer, queue_name
from ._service import Service

_WAIT_SECONDS = 5
_TICK_SECONDS = 0.1
_REPEAT_ERROR_SECONDS = 30
# After Cairn has forbidden the call that commits and receives, so many jobs are committed without it.
_PLAIN_COMMITS = 1_000


class Consumer:
    def __init__(self, context: Context, handling: Handling) -> None:
        self._context = context
        self._handling = handling
        self._name = {"Cairn-Consumer": quote(f"{socket.gethostname()}:{os.getpid()}"[-64:], safe=":")}
        self._turn = threading.Lock()
        self._lock = threading.RLock()
        self._attempts: set[Attempt] = set()
        self._threads: set[threading.Thread] = set()
        # Those whose handlers still run, although their jobs were given back.
        self._abandoned: set[threading.Thread] = set()
        self._wait_id: str | None = None
        self._is_idle = False
        self._plain_commits = 0
        self._last_error = ("", 0.0)

    def start(self) -> None:
        for _ in range(self._handling.concurrency):
            self._start_thread(self.work)

    @property
    def is_working(self) -> bool:
        with self._lock:
            return bool(self._threads - self._abandoned)

    def work(self) -> None:
        """Handles one job after another, until the worker stops."""
        attempt = self._receive()
        while attempt is not None:
            try:
                self._wait_if_suspect(attempt)
                has_committed = attempt.run()
            finally:
                with self._lock:
                    self._attempts.discard(attempt)
            # The end of a job may free the next one of its group.
            self._is_idle = False
            # Otherwise another thread has taken this one's place.
            if not attempt.claim():
                return
            attempt = (self._commit(attempt.xid) if has_committed else None) or self._receive()

    def _receive(self) -> Attempt | None:
        stop = self._context.stop
        with self._turn:
            while not stop.is_set():
                try:
                    # This comes first, so that no job uses up its attempts while the database is down or a copy.
                    self._context.health.check()
                    attempt = self._poll()
                    self._last_error = ("", 0)
                    if attempt is not None:
                        return attempt
                except Exception as error:
                    # Another store may answer next.
                    self._context.health.expire()
                    if str(error) != self._last_error[0] or time.monotonic() > self._last_error[1]:
                        log.error("cannot consume from %s: %s. Trying again", self._handling.queue, error)
                        self._last_error = (str(error), time.monotonic() + _REPEAT_ERROR_SECONDS)
                    stop.wait(1)
        return None

    def _poll(self) -> Attempt | None:
        service = self._context.service
        # In Lambda, a call that waits only looks once a second, and all its time is billed.
        avoids_wait = self._is_idle and service.supports("billed-waits")
        body = {"waitSeconds": 0 if avoids_wait else _WAIT_SECONDS, "leaseSeconds": self._handling.lease_seconds}
        if self._has_suspect():
            body["skipLastDeliveries"] = True
        next_at = time.monotonic() + (1 if avoids_wait else 0.25)
        # If a handler ends during the call, it takes this back.
        self._is_idle = True
        self._wait_id = secrets.token_hex(16)
        try:
            headers = {**self._name, "Wait-Id": self._wait_id}
            answer = service.call("POST", f"/queues/{self._handling.queue}/deliveries", body, headers=headers)
        finally:
            self._wait_id = None
        if not answer["deliveries"]:
            self._context.stop.wait(max(0, next_at - time.monotonic()))
            return None
        self._is_idle = False
        return self._admit(answer["deliveries"][0])

    def _commit(self, xid: str) -> Attempt | None:
        """Commits the branch, and returns the next job if the queue has one."""
        service = self._context.service
        self._plain_commits -= 1
        may_receive = self._context.health.is_fresh and not self._context.stop.is_set() and not self._has_suspect()
        if may_receive and self._plain_commits < 0 and service.supports("commit-and-acquire"):
            body = {"xid": xid, "leaseSeconds": self._handling.lease_seconds}
            try:
                answer = service.call("POST", f"/consumers/{self._handling.queue}/commit", body, headers=self._name)
                return self._admit(answer["deliveries"][0]) if answer["deliveries"] else None
            except (CairnError, NoAnswer) as error:
                if is_forbidden(error):
                    self._plain_commits = _PLAIN_COMMITS
        try:
            service.repeat("POST", f"/dtx/{xid}/commit")
        except (CairnError, NoAnswer) as error:
            log.warning("a job of %s is done, and the relay will tell Cairn: %s", self._handling.queue, error)
        return None

    def _admit(self, delivery: Delivery) -> Attempt | None:
        """Begins an attempt, or gives the job back without using one up."""
        attempt = Attempt(self._context, self._handling, Lease(delivery))
        with self._lock:
            must_wait = delivery.get("lastDelivery", False) and self._has_suspect()
            if not must_wait and not self._context.stop.is_set() and not self._context.health.is_down:
                self._attempts.add(attempt)
                return attempt
        self._give_back(attempt)
        return None

    def _wait_if_suspect(self, attempt: Attempt) -> None:
        """A job with `alone` may have crashed a worker, and must not take another job's last attempt with it."""
        while attempt.lease.delivery.get("alone") and not attempt.lease.interrupted.is_set():
            if not any(one is not attempt and one.lease.delivery.get("lastDelivery") for one in self._running()):
                return
            time.sleep(_TICK_SECONDS)

    def _has_suspect(self) -> bool:
        return any(attempt.lease.delivery.get("alone") for attempt in self._running())

    def _running(self) -> list[Attempt]:
        with self._lock:
            return list(self._attempts)

    def _give_back(self, attempt: Attempt) -> None:
        try:
            attempt.give_back(countDelivery=False)
        except (CairnError, NoAnswer) as error:
            log.error("cannot give a job of %s back, so it returns later: %s", self._handling.queue, error)

    @contextmanager
    def keeping_leases(self) -> Iterator[None]:
        done = threading.Event()

        def keep() -> None:
            while not done.wait(_TICK_SECONDS):
                attempts = self._running()
                for attempt in attempts:
                    if time.monotonic() > attempt.lease.deadline:
                        self._time_out(attempt)
                renew(self._context.service, [attempt.lease for attempt in attempts], self._handling.lease_seconds)

        threading.Thread(target=keep, name="cairn-lease", daemon=True).start()
        try:
            yield
        finally:
            done.set()

    def _time_out(self, attempt: Attempt) -> None:
        attempt.lease.deadline = math.inf
        if not self._handling.is_strict:
            log.warning("a handler of %s has run for %g s, and may hang", self._handling.queue, attempt.timeout_seconds)
            return
        attempt.lease.interrupt(attempt.overdue)

        def replace() -> None:
            if not self._abandon(attempt):
                log.warning("the commit of a job of %s, or a callback of that commit, may hang", self._handling.queue)
                return
            attempt.fail(Interrupted(attempt.overdue))
            # Each handler that hangs keeps a thread and a connection, so their number needs a bound.
            while len(self._abandoned) > self._handling.concurrency and not self._context.stop.wait(1):
                pass
            self.work()

        self._start_thread(replace)

    def end_wait(self) -> None:
        """Asks Cairn to answer the call that waits. Closing its connection could cost a job an attempt."""
        wait_id = self._wait_id
        # In AWS, the route doesn't exist.
        if wait_id is not None and not self._context.service.supports("billed-waits"):
            with suppress(CairnError, NoAnswer):
                self._context.service.call("POST", "/waits/end", headers={"Wait-Id": wait_id}, timeout_seconds=1)

    def abandon_all(self) -> None:
        """Gives back the jobs whose handlers still run, without using up their attempts."""

        def give_back(attempt: Attempt) -> None:
            if self._abandon(attempt):
                attempt.lease.interrupt("the worker has stopped")
                log.warning("the worker stops, and gives back a job of %s that still runs", self._handling.queue)
                self._give_back(attempt)

        for attempt in self._running():
            self._start_thread(give_back, attempt)

    def _abandon(self, attempt: Attempt) -> bool:
        with self._lock:
            if not attempt.claim():
                return False
            self._attempts.discard(attempt)
            self._abandoned.add(attempt.thread)
            return True

    def _start_thread(self, work: Callable[..., None], *args: Any) -> None:
        def run() -> None:
            try:
                work(*args)
            finally:
                with suppress(Exception):
                    self._context.database._end_thread()
                with self._lock:
                    self._threads.discard(thread)
                    self._abandoned.discard(thread)

        # A handler that hangs must not keep the process alive.
        thread = threading.Thread(target=run, name=f"cairn-{self._handling.queue}", daemon=True)
        with self._lock:
            self._threads.add(thread)
        thread.start()


def check_handler(handler: Any) -> None:
    kinds = (inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction)
    if not callable(handler) or any(is_kind(one) for is_kind in kinds for one in (handler, type(handler).__call__)):
        raise TypeError(NOT_A_HANDLER)


def lease_seconds_of(seconds: Any) -> int:
    return 30 if seconds is None else integer(1, LONGEST_DELAY_SECONDS, "lease_seconds", seconds)


def consume_here(
    database: Database, queue: str, handler: Callable[..., Any], lease_seconds: int, stop: threading.Event | None
) -> None:
    """`consume`: a worker whose only thread is its caller's, and whose bodies have no type."""

    def call(lease: Lease, tx: Any) -> Any:
        delivery = dict(lease.delivery)
        body = delivery["body"]
        if delivery["bodyEncoding"] == "base64":
            body = base64.b64decode(body)
        elif delivery.get("contentType", "").startswith("application/json"):
            body = json.loads(body)
        return handler(body, delivery, tx) if database._passes_transaction else handler(body, delivery)

    database._start_worker()
    check_handler(handler)
    handling = Handling(queue_name(queue), call, lease_seconds_of(lease_seconds), is_strict=False)
    service = Service()
    consumer = Consumer(Context(service, database, Health(service, database), stop or threading.Event()), handling)
    with consumer.keeping_leases():
        consumer.work()
