"""`cairn-worker --check`: tells a container's health check whether the worker beside it can take jobs.

The check is another process, which can't reach the service of `--serve`. A look at the database wouldn't show a worker
that is frozen, either. So each second, a worker rewrites a temporary file with its problem, or with nothing.
"""

from __future__ import annotations

import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

_PREFIX = "cairn-worker-pulse-"
# An older file is that of a worker which is frozen, or was killed.
_FRESH_SECONDS = 30


@contextmanager
def pulse() -> Iterator[Callable[[str], None]]:
    """Yields the function that reports the problem. A worker runs even if it can't write the file."""
    with ExitStack() as stack:
        file = None
        with suppress(OSError):
            file = stack.enter_context(tempfile.NamedTemporaryFile(prefix=_PREFIX, buffering=0))

        def report(problem: str) -> None:
            if file is not None:
                with suppress(OSError):
                    file.seek(0)
                    file.write(problem.encode(errors="replace") + b"\n")
                    file.truncate()

        report("it is starting")
        yield report


def check() -> None:
    """Exits with 1 and the reason, unless a worker of this user has just reported, and none has a problem."""
    problems = []
    with suppress(FileNotFoundError):
        for path in Path(tempfile.gettempdir()).glob(f"{_PREFIX}*"):
            with suppress(OSError):
                if time.time() < path.stat().st_mtime + _FRESH_SECONDS:
                    problems.append(path.read_text("utf-8", "replace").strip())
    if not problems:
        sys.exit(
            f"no worker has reported for {_FRESH_SECONDS} s: run the check in the worker's container, as its user, and"
            " give both the same writable TMPDIR"
        )
    if any(problems):
        sys.exit(f"the worker can't take jobs: {max(problems)}")
    print("the worker is healthy")
