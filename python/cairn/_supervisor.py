"""`cairn-worker --processes N`: keeps N workers running, each a process with one job at a time.

A handler may kill its process, or freeze it by holding Python's lock (the GIL). So a process says when it calls a
handler, and when that has returned. In between, the supervisor also renews the lease, kills the process after the time
limit, and fails the job of one that has ended. `_supervised` is the other side.
"""

from __future__ import annotations

import math
import multiprocessing
import os
import signal
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

from . import _worker
from ._app import App
from ._attempt import Attempt, Context, State
from ._errors import Interrupted, log
from ._finished import FinishedJobs
from ._health import Health
from ._job import Lease
from ._leases import renew
from ._pulse import _FRESH_SECONDS, WARNING
from ._supervised import GRACE_SECONDS, Running, addresses_of, run_process

_LONGEST_PAUSE_SECONDS = 30


def supervise(
    count: int, work: Callable[..., None], apps: Sequence[App], drain_seconds: float | None, report: Callable[..., None]
) -> None:
    """Each process calls `work` with its pipe. This returns when all have drained."""
    if count < 1 or not hasattr(os, "killpg"):
        raise ValueError("--processes needs a number from 1, and a system with process groups, such as Linux")
    log.info("the worker has --processes %d, and runs one job at a time in each", count)
    with _worker._signals() as stop:
        keepers = [_Keeper(work, apps, drain_seconds, stop) for _ in range(count)]
        for keeper in keepers:
            keeper.start()
        while not stop.wait(1):
            problems = [one.problem if time.monotonic() < one.frozen_at else "it is frozen" for one in keepers]
            report(max(one if all(problems) or one.startswith(WARNING) else "" for one in problems))
            if all(one.has_failed_first for one in keepers):
                stop.set()
        report(None)
        for keeper in keepers:
            keeper.join()
    if all(one.has_failed_first for one in keepers):
        raise RuntimeError("each of its processes has ended at its start")


class _Keeper(threading.Thread):
    """Starts one process after another, and watches it."""

    def __init__(self, work: Any, apps: Sequence[App], drain_seconds: float | None, stop: threading.Event) -> None:
        super().__init__(name="cairn-process")
        self._work = work
        self._apps = apps
        self._drain_seconds = drain_seconds
        self._stopping = stop
        self._has_reported = self.has_failed_first = False
        self.problem, self.frozen_at = "it is starting", math.inf

    def run(self) -> None:
        pause = 0
        while not self._stopping.wait(pause):
            self._job: Running | None = None
            try:
                self._run_process()
            except Exception:
                log.exception("cannot start a process, or give its job back")
            self.problem, self.frozen_at = "its processes have ended", math.inf
            self.has_failed_first |= not self._has_reported and not self._stopping.is_set()
            # A process that ends without a job may do so again at once.
            pause = 0 if self._job else min(2 * pause or 1, _LONGEST_PAUSE_SECONDS)

    def _run_process(self) -> None:
        # A fork would inherit the application's connections, and the locks of the supervisor's threads.
        spawn = multiprocessing.get_context("spawn")
        pipe, other = spawn.Pipe()
        process: Any = spawn.Process(target=run_process, args=[self._work, other], name="cairn-worker")
        with other:
            process.start()
        try:
            self._watch(process, pipe)
        finally:
            process.kill()
            with suppress(OSError):
                os.killpg(process.pid, signal.SIGKILL)
            process.join()
        self._read(pipe)
        code = process.exitcode
        ending = f"has ended with {f'the code {code}' if code >= 0 else f'the signal {-code}'}"
        if not self._stopping.is_set():
            log.error("the worker's process %d %s, and is replaced", process.pid, ending)
        # A process that has drained has given its job back.
        if self._job and (code or not self._stopping.is_set()):
            self._end_attempt(self._job, ending, was_killed=-code in (signal.SIGKILL, signal.SIGTERM))

    def _watch(self, process: Any, pipe: Any) -> None:
        """Returns when the process has ended, or must be killed."""
        told, is_draining = None, False
        seconds = _worker.DRAIN_SECONDS if self._drain_seconds is None else self._drain_seconds
        while process.exitcode is None:
            # The time is read before the pipe, so no handler that has returned in time counts as overdue.
            now = time.monotonic()
            self._read(pipe)
            # The drain's time begins with the signal. By default, it doesn't pass while a handler may finish.
            if not is_draining or (self._drain_seconds is None and self._job and self._job.may_finish):
                drained_at = now + seconds + GRACE_SECONDS
            if not is_draining and (is_draining := self._stopping.is_set()):
                process.terminate()
            if now > min(self._job.deadline if self._job else math.inf, drained_at) + GRACE_SECONDS:
                return
            if (addresses := addresses_of(self._apps)) != told:
                with suppress(OSError):
                    pipe.send(told := addresses)
            if self._job:
                renew(self._apps[self._job.app]._service, [self._lease], self._job.lease_seconds)
            process.join(0.05)

    def _read(self, pipe: Any) -> None:
        """A process sends its problem each second, a `Running` before a handler, and None after it."""
        with suppress(EOFError, OSError):
            while pipe.poll():
                message = pipe.recv()
                self._has_reported = True
                self.problem = message if isinstance(message, str) else ""
                if not isinstance(message, str):
                    self._job, self._lease = message, Lease(message.delivery if message else {})
                # A time limit will end a process that is frozen in its handler.
                has_limit = self._job and self._job.deadline < math.inf
                self.frozen_at = math.inf if has_limit else time.monotonic() + _FRESH_SECONDS

    def _end_attempt(self, job: Running, ending: str, was_killed: bool) -> None:
        """Does what the process would have done after an error of its handler."""
        is_overdue = time.monotonic() > job.deadline
        app = self._apps[job.app]
        handling, health = app._queues[job.queue]._handling, Health(app._service, app._database)
        assert handling is not None
        context = Context(app._service, app._database, health, FinishedJobs(app._database, health), self._stopping)
        attempt = Attempt(context, handling, self._lease)
        if attempt.row is not None:
            attempt.row._began_at, attempt.row._errors = job.row
        with suppress(Exception):
            health.check()
        # After a kill from outside, as for lack of memory, the queue's limit of attempts applies.
        if is_overdue or not was_killed:
            attempt._choose_plan()
        if is_overdue or not (was_killed and self._stopping.is_set()):
            attempt.state = State.RUNNING
            attempt.fail(Interrupted(attempt.overdue if is_overdue else f"the handler's process {ending}"))
        else:
            attempt.give_back(countDelivery=False)
            if attempt.row is not None:
                attempt.row.fail(None, is_final=False)
        app._database._end_thread()
