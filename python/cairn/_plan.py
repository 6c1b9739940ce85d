"""How the jobs of a queue are handled. The jobs of one queue may differ, as those of different functions do."""

from __future__ import annotations

import functools
import inspect
from dataclasses import dataclass
from typing import Any, Callable, Mapping, Optional, TypedDict

from ._errors import LONGEST_DELAY_SECONDS
from ._job import Lease
from ._outbox import integer

NOT_A_HANDLER = (
    "the handler must be a function that is not async and no generator: it runs in a transaction of this thread"
)
# The service's limit.
_MOST_DELIVERIES = 1000


class TaskOptions(TypedDict, total=False):
    """What a single function or task can choose."""

    transaction: bool
    timeout_seconds: Optional[float]
    max_deliveries: int


@dataclass(frozen=True)
class Plan:
    """How one job is handled."""

    # Takes the lease and the transaction, and calls the user's handler.
    call: Callable[[Lease, Any], Any]
    # Takes the last step that a handler without a transaction has returned, and calls it with the transaction.
    finish: Callable[[Any, Any], Any] = lambda step, tx: step(tx)
    transaction: bool = True
    # For these two, None is the queue's.
    timeout_seconds: float | None = None
    max_deliveries: int | None = None
    keep_results: bool = False
    # Of the function or task, for the log.
    name: str = ""


@dataclass(frozen=True)
class Handling:
    """How a queue's jobs are handled."""

    queue: str
    # If it raises, the attempt has failed.
    plan: Callable[[Lease], Plan]
    lease_seconds: int
    concurrency: int = 1
    # False for `consume`, whose handlers may run for hours, and may write elsewhere.
    is_strict: bool = True


def check_options(options: Mapping[str, Any]) -> None:
    """Checks the values of a Plan's options."""
    seconds = options.get("timeout_seconds")
    if seconds is not None and not (isinstance(seconds, (int, float)) and seconds > 0):
        raise ValueError(f"timeout_seconds must be a number above 0, or math.inf, not {seconds!r}")
    if not isinstance(options.get("transaction", True), bool):
        raise TypeError(f"transaction must be True or False, not {options['transaction']!r}")
    if "max_deliveries" in options:
        integer(1, _MOST_DELIVERIES, "max_deliveries", options["max_deliveries"])


def check_handler(handler: Any) -> None:
    kinds = (inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction)
    if not callable(handler) or any(is_kind(one) for is_kind in kinds for one in (handler, type(handler).__call__)):
        raise TypeError(NOT_A_HANDLER)


def is_last_step(result: Any) -> bool:
    """Whether this result of a handler without a transaction is a function."""
    return inspect.isroutine(result) or isinstance(result, functools.partial)


def lease_seconds_of(seconds: Any) -> int:
    return 30 if seconds is None else integer(1, LONGEST_DELAY_SECONDS, "lease_seconds", seconds)
