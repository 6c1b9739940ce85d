"""The package's errors, and the reason that Cairn keeps for a failed attempt."""

from __future__ import annotations

import contextlib
import functools
import logging
import math
import os
import re
import traceback

log = logging.getLogger("cairn")


def _handle_safely(record: logging.LogRecord) -> None:
    """An application's log handler may raise, as one does that writes to a database which is down. That error would
    end the thread of a worker that was only reporting the outage."""
    try:
        type(log).handle(log, record)
    except Exception:
        traceback.print_exc()


log.handle = _handle_safely  # type: ignore[method-assign]

LONGEST_DELAY_SECONDS = 43_200
_OWN_FILES = (os.path.dirname(__file__) + os.sep, contextlib.__file__)


class Error(Exception):
    """The base of all errors that this package defines."""


class CairnError(Error):
    """Cairn has refused a call. `code` says why."""

    code = ""
    retryable = False
    status = 0


class NoAnswer(ConnectionError, Error):
    """A call may or may not have taken effect. `status` is that of a proxy's answer, or 0."""

    status = 0


class Reject(Error):
    """Raise it in a handler if no retry can help. The job becomes a dead letter at once."""


class Unreadable(Reject):
    """No handler has seen the job, so it is never dropped: a corrected worker may read it."""


class RetryLater(Error):
    """Raise it in a handler to get the job again after so many seconds, up to 12 hours. That uses up no attempt."""

    def __init__(self, seconds: float) -> None:
        if not isinstance(seconds, (int, float)) or not 0 <= seconds <= LONGEST_DELAY_SECONDS:
            raise ValueError(f"RetryLater takes 0 to {LONGEST_DELAY_SECONDS} seconds, not {seconds!r}")
        super().__init__(seconds)
        self.seconds = math.ceil(seconds)


class Interrupted(Error):
    """This attempt can't commit any more: it was cancelled, has lost its lease, or has run out of time."""


def is_outage(error: BaseException) -> bool:
    """Whether Cairn has given no answer, or has asked for the call again."""
    return isinstance(error, NoAnswer) or (isinstance(error, CairnError) and error.retryable)


def is_forbidden(error: BaseException) -> bool:
    """Whether the token or the IAM policy lacks the right to make the call."""
    return isinstance(error, (CairnError, NoAnswer)) and error.status == 403


def chain_of(error: BaseException) -> list[BaseException]:
    """The error and its causes, with the innermost last."""
    chain = [error]
    while chain[-1].__cause__ is not None and chain[-1].__cause__ not in chain:
        chain.append(chain[-1].__cause__)
    return chain


def reason_of(error: BaseException) -> str:
    """The error, its innermost cause, and the application's frames. Saved filters select by the first line."""
    chain = chain_of(error)
    cause = f"\ncaused by {_line_of(chain[-1])}" if len(chain) > 1 else ""
    if isinstance(error, Reject) and not cause:
        # The service counts in UTF-16.
        return str(error).encode("utf-16-le", "replace")[:2048].decode("utf-16-le", "ignore")
    frames = traceback.extract_tb(error.__traceback__)[::-1]
    own = [one for one in frames if not one.filename.startswith(_OWN_FILES) and "-packages" not in one.filename]
    stack = "".join(f"\n    at {frame.name} ({frame.filename}:{frame.lineno})" for frame in (own or frames)[:5])
    title = _as_ascii(str(error)) if isinstance(error, Reject) else ascii(error)
    # The service may cut a reason after 760 bytes, so the cause must end before.
    return (title[: 760 - len(cause) if cause else 1024] + cause + _as_ascii(stack))[:1024]


def _line_of(cause: BaseException) -> str:
    """Later lines may have a statement, and a URL may have a secret. So only the first line and the host stay."""
    line = "".join(traceback.format_exception_only(type(cause), cause)).partition("\n")[0]
    return _as_ascii(re.sub(r"(?<=://)(?:[^\s/]*@)?([^\s/?#]*)\S*|(?<=url: )/\S*", r"\1", line))[:230]


def _as_ascii(text: str) -> str:
    return text.encode("ascii", "backslashreplace").decode()


@functools.lru_cache(maxsize=None)
def warn_once(text: str) -> None:
    log.warning(text)
