"""Runs the coroutines of `async def` functions on one event loop, and cancels one whose attempt is interrupted.

An engine or an HTTP client that a module has made belongs to the loop that first uses it. So all jobs of a process
share one loop, which lives as long as that process. A job still has its thread, which only waits for the coroutine to
end. That thread then settles the job like any other, and runs its last step, so neither can hold up the loop.

A blocking call in one function stops them all. So a further thread waits for the loop's heartbeat, and notes the job
that is running when a beat is overdue. The other jobs on the loop are its victims, whose failures don't count.
"""

from __future__ import annotations

import asyncio
import os
import sys
import threading
import traceback
from collections.abc import Callable, Coroutine
from concurrent.futures import Future, wait
from contextlib import suppress
from contextvars import Context
from typing import Any, TypeVar

from ._errors import Interrupted, log
from ._job import Job, Lease, running_job

T = TypeVar("T")

_BEAT_SECONDS = 1
_BLOCKED_SECONDS = 5
BLOCKED = "a call blocks the event loop, and with it all async jobs: move that call to asyncio.to_thread"

# Empty unless the loop is blocked. Each blockage has its own list, so a job that keeps one learns of the next blockage.
blockers: list[Job[Any] | None] = []
# A child of a fork has none of its parent's threads, so the key has the process's id.
_loops: dict[tuple[str, int], asyncio.AbstractEventLoop] = {}


def loop_for(purpose: str) -> asyncio.AbstractEventLoop:
    """The first call starts it. `setdefault` is atomic."""
    key = purpose, os.getpid()
    if key not in _loops:
        loop = asyncio.new_event_loop()
        if _loops.setdefault(key, loop) is loop:
            thread = threading.Thread(target=_keep_running, args=[loop], name=f"cairn-loop-{purpose}", daemon=True)
            thread.start()
            if purpose == "jobs":
                threading.Thread(target=_watch, args=[loop, thread.ident], name="cairn-heartbeat", daemon=True).start()
        else:
            loop.close()
    return _loops[key]


def block_on(function: Callable[[], Coroutine[Any, Any, T]], purpose: str = "jobs") -> T:
    """Waits for a coroutine of that loop, which gets a copy of the caller's context."""
    return asyncio.run_coroutine_threadsafe(function(), loop_for(purpose)).result()


async def until_interrupted(coroutine: Coroutine[Any, Any, T], lease: Lease) -> T:
    """It ends only when the coroutine has, with its clean-up, so a retry never runs beside that."""
    task = asyncio.ensure_future(coroutine)

    def cancel() -> None:
        # A coroutine that swallows the cancel has not finished its work.
        lease.is_heeded |= task.cancel()

    lease.on_interruption = lambda: task.get_loop().call_soon_threadsafe(cancel)
    if lease.interruption is not None:
        cancel()
    try:
        return await task
    except asyncio.CancelledError as error:
        why = lease.interruption or "the function has awaited something that was cancelled"
        # Python 3.10 raises a new error, which lacks the coroutine's frames.
        original = (error.__context__ or error) if sys.version_info < (3, 11) else error
        raise Interrupted(why).with_traceback(original.__traceback__) from None
    finally:
        lease.on_interruption = None


def _watch(loop: asyncio.AbstractEventLoop, thread_id: int) -> None:
    global blockers
    while True:
        beat: Future[None] = Future()
        loop.call_soon_threadsafe(loop.call_later, _BEAT_SECONDS, beat.set_result, None)
        # A time in which the whole process has stood still, as in a suspension, counts as one wait.
        if all(wait([beat], 1).not_done for _ in range(_BLOCKED_SECONDS)):
            # Before Python 3.12, a task doesn't show its context, so all jobs count as victims.
            blockers.append(getattr(asyncio.current_task(loop), "get_context", Context)().get(running_job))
            log.error("%s\n%s", BLOCKED, "".join(traceback.format_stack(sys._current_frames()[thread_id])).rstrip())
            beat.result()
            blockers = []


def _keep_running(loop: asyncio.AbstractEventLoop) -> None:
    """A job that calls `sys.exit` stops the loop, and must not take the other jobs with it."""
    while True:
        with suppress(SystemExit, KeyboardInterrupt):
            loop.run_forever()
