"""A process of `--processes`. It has one job at a time, and no call that could bring another, so its end costs no other
job anything. It leads a process group, so that the programs of its handlers end with it."""

from __future__ import annotations

import dataclasses
import functools
import multiprocessing
import os
import signal
import sys
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from . import _worker
from ._app import App
from ._attempt import Attempt, Context
from ._consumer import Consumer
from ._errors import log
from ._job import Delivery, Lease
from ._plan import Handling, Plan

# After its time limit, a handler gets so long to heed the interruption.
GRACE_SECONDS = 1


class Running(NamedTuple):
    app: int
    queue: str
    delivery: Delivery
    lease_seconds: int
    # All processes of a machine have the same monotonic clock.
    deadline: float
    may_finish: bool
    # When the attempt has begun in the job's row, and the earlier errors.
    row: Any


def addresses_of(apps: Sequence[App]) -> Any:
    """They change when `--serve` restarts its service."""
    variables = {name: os.environ[name] for name in ("CAIRN_URL", "CAIRN_TOKEN") if name in os.environ}
    return variables, [(app._service._url, app._service._token) for app in apps]


def run_process(work: Callable[..., None], pipe: Any) -> None:
    os.setsid()
    if sys.platform == "linux":
        import fcntl

        # The kernel kills the group when the supervisor has gone. No thread could do that while another holds the GIL.
        sentinel = multiprocessing.parent_process().sentinel  # type: ignore[union-attr]
        fcntl.fcntl(sentinel, fcntl.F_SETOWN, -os.getpid())
        fcntl.fcntl(sentinel, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(sentinel, fcntl.F_SETFL, os.O_ASYNC)
    # The processes of handlers start as they would without a supervisor.
    multiprocessing.set_start_method(None, force=True)
    work(link=Link(pipe))


class Link:
    """What the consumers of a process share."""

    def __init__(self, pipe: Any) -> None:
        self._pipe = pipe
        self._pid = os.getpid()
        self._sending = threading.Lock()
        self.consumers: list[Consumer] = []
        # A consumer waits for its turn inside the gate, so the one that has just had it can't take it again.
        self.gate, self.turn = threading.Lock(), threading.Lock()

    def run(self, apps: Sequence[App], queues: Any, names: Any, drain_seconds: Any) -> None:
        self.apps = apps
        self._take_addresses()
        threading.Thread(target=self._follow, name="cairn-supervisor", daemon=True).start()
        consumer = functools.partial(_SoleConsumer, self)
        _worker.run(queues, names, None, drain_seconds, lambda problem: self.send(problem or ""), consumer)

    def send(self, message: str | Running | None) -> None:
        # A handler's fork may leave that handler, too.
        if os.getpid() == self._pid:
            with self._sending:
                self._pipe.send(message)

    def _follow(self) -> None:
        with suppress(EOFError, OSError):
            while True:
                self._take_addresses()
        os.killpg(0, signal.SIGKILL)

    def _take_addresses(self) -> None:
        variables, addresses = self._pipe.recv()
        os.environ.update(variables)
        for app, (url, token) in zip(self.apps, addresses):
            app._service._token, app._service._url = token, url


class _SoleConsumer(Consumer):
    """With several queues, it has the turn from before it receives a job until Cairn knows how that has ended."""

    def __init__(self, link: Link, context: Context, handling: Handling) -> None:
        super().__init__(context, dataclasses.replace(handling, concurrency=1, plan=self._plan))
        self._link = link
        self._usual_plan = handling.plan
        self._has_turn = False
        self._in_handler: Attempt | None = None
        link.consumers.append(self)

    def start(self) -> None:
        self._keeps_receiving = len(self._link.consumers) == 1
        super().start()

    def _plan(self, lease: Lease) -> Plan:
        plan = self._usual_plan(lease)
        call, finish = (functools.partial(self._call, step) for step in (plan.call, plan.finish))
        return dataclasses.replace(plan, call=call, finish=finish)

    def _call(self, step: Callable[..., Any], *args: Any) -> Any:
        [attempt] = self._running()
        lease, row, deadline = attempt.lease, attempt.row, attempt.lease.deadline
        queue, lease_seconds = self._handling.queue, self._handling.lease_seconds
        app = [one._service for one in self._link.apps].index(self._context.service)
        began = row and (row._began_at, row._errors)
        self._in_handler = attempt
        self._link.send(Running(app, queue, lease.delivery, lease_seconds, deadline, attempt.may_finish, began))
        try:
            return step(*args)
        finally:
            self._in_handler = None
            self._link.send(None)
            # The supervisor may be about to kill this process, so it must take no further job.
            if time.monotonic() > deadline + GRACE_SECONDS:
                self._context.stop.set()

    def _time_out(self, attempt: Attempt) -> None:
        if attempt is not self._in_handler:
            return super()._time_out(attempt)
        if attempt.lease.interruption is None:
            log.warning("a handler of %s is past its time limit", self._handling.queue, exc_info=attempt.timeout())
        attempt.lease.interrupt(attempt.overdue)

    def _receive(self) -> Attempt | None:
        self._pass_turn()
        return super()._receive()

    def _acquire(self, fields: dict[str, Any], wait_id: str | None = None) -> tuple[list[Attempt], Any]:
        if self._keeps_receiving:
            return super()._acquire(fields, wait_id)
        with self._link.gate:
            self._has_turn = self._link.turn.acquire()
        attempts: list[Attempt] = []
        try:
            # The turn may have taken long.
            self._check_health()
            attempts, answer = super()._acquire({**fields, "waitSeconds": 0}, wait_id)
        finally:
            if not attempts:
                self._pass_turn()
        # No call may wait in Cairn, so an idle process asks each queue once a second.
        self._context.stop.wait(0 if attempts else 1)
        return attempts, answer

    def _pass_turn(self) -> None:
        if self._has_turn:
            self._has_turn = False
            self._link.turn.release()
