"""`cairn-worker --check`: tells a container's health check whether the workers beside it can take jobs.

The check is another process, which can't reach the service of `--serve`. A look at the database wouldn't show a worker
that is frozen, either. So each second, a worker rewrites a temporary file: one line has its apps and queues, and one
its problem. It also locks the file. So an old file is a frozen worker's if it is locked, and otherwise left over.
"""

from __future__ import annotations

import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

_PREFIX = "cairn-worker-pulse-"
_FRESH_SECONDS = 30
# A problem that begins so is printed, but fails no check: a restart would end a job that may only be slow.
WARNING = "warning: "


@contextmanager
def pulse(apps: list[str], queues: list[str]) -> Iterator[Callable[[str | None], None]]:
    """Yields the function that reports the problem, or with None, that the worker drains and reports no more.

    A worker runs even if it can't write the file, or lock it, as on Windows.
    """
    names = " ".join([*apps, *queues])
    with ExitStack() as stack:
        file = None
        with suppress(OSError):
            file = stack.enter_context(tempfile.NamedTemporaryFile(prefix=_PREFIX, buffering=0))

        def report(problem: str | None) -> None:
            if file is not None:
                with suppress(OSError, AttributeError):
                    file.seek(0)
                    file.write(f"{names}\n{' '.join((problem or '').split())}\n".encode(errors="replace"))
                    file.truncate()
                    file.seek(0)
                    os.lockf(file.fileno(), os.F_ULOCK if problem is None else os.F_TLOCK, 0)

        report("it is starting")
        yield report


def check(apps: list[str], queues: list[str]) -> None:
    """Exits with 1 and the reason, unless each of these has a worker, and none of those has a problem."""
    wanted = [set(names) for names in (apps, queues) if names]
    problems, found = [], set()
    with suppress(FileNotFoundError):
        for path in Path(tempfile.gettempdir()).glob(f"{_PREFIX}*"):
            with suppress(OSError):
                names, problem, *_ = f"{path.read_text('utf-8', 'replace')}\n".split("\n")
                is_fresh = time.time() < path.stat().st_mtime + _FRESH_SECONDS
                if all(some & set(names.split()) for some in wanted) and (is_fresh or _is_locked(path)):
                    problems.append(problem if is_fresh else f"it has not reported for {_FRESH_SECONDS} s")
                    found.update(names.split())
    missing = " and ".join(sorted(name for some in wanted for name in some - found))
    if missing or not problems:
        sys.exit(
            f"no worker{missing and f' of {missing}'} has reported for {_FRESH_SECONDS} s: run the check in the"
            " worker's container, as its user, and give both the same writable TMPDIR"
        )
    if failure := max(("" if one.startswith(WARNING) else one) for one in problems):
        sys.exit(f"the worker can't take jobs: {failure}")
    print("the worker is healthy", *filter(None, problems), sep="\n")


def _is_locked(path: Path) -> bool:
    with path.open("rb") as file, suppress(BlockingIOError, PermissionError):
        os.lockf(file.fileno(), os.F_TEST, 0)
        return False
    return True
