"""A queue of an application: its sends, its handler and its declaration."""

from __future__ import annotations

import re
from collections.abc import Callable, Coroutine, Mapping
from typing import TYPE_CHECKING, Any, Generic, Literal, Protocol, TypeVar, Union, overload

from . import _outcomes
from ._bodies import BodyType
from ._cron import Crons
from ._database import Database
from ._errors import CairnError, log, warn_once
from ._job import Job, Lease, call_as
from ._outbox import Row, SendOptions, integer, row_of, short_text
from ._plan import Handling, Plan, RetryDelay, RetryOn, check_handler, check_options, lease_seconds_of, signature_of
from ._priorities import check_priority
from ._service import Service
from ._trace import trace_headers

if TYPE_CHECKING:
    from typing import Concatenate

    from typing_extensions import Unpack

T = TypeVar("T")
R = TypeVar("R")

# A queue's default.
USUAL_DELIVERIES = 20
# One call renews the leases of all jobs of a queue.
_MOST_THREADS = 500


class _Executes(Protocol):
    def execute(self, *args: Any, **kwargs: Any) -> Any: ...


class _HasConnection(Protocol):
    @property
    def connection(self) -> Any: ...


# For a type checker: a session, a connection or a cursor of either library, or a Transaction of psycopg.
Transaction = Union[_Executes, _HasConnection]


class Queue(Generic[T]):
    """`App.queue` makes it."""

    def __init__(
        self, database: Database, service: Service, name: str, body: BodyType, settings: dict[str, Any] | None
    ) -> None:
        self.name = name
        self._database = database
        self._service = service
        self._body = body
        # None removes a setting, except that a queue without dead letters is a choice.
        self._removed = {key: None for key, one in (settings or {}).items() if one is None and key != "deadLetterQueue"}
        self._settings = settings and {key: one for key, one in settings.items() if key not in self._removed}
        # Settings that nobody has asked for, and that only a new queue can get.
        self._if_new: dict[str, Any] = {}
        self._handling: Handling | None = None
        self._crons = Crons(service, name, database._time_zone)
        # A worker calls it at its start. It raises if the queue's functions can't run.
        self._check: Callable[[], None] = lambda: None

    @overload
    def send(self, body: T, /, **options: Unpack[SendOptions]) -> None: ...
    @overload
    def send(self, tx: Transaction, body: T, /, **options: Unpack[SendOptions]) -> None: ...
    def send(self, *args: Any, **options: Any) -> None:
        """Sends a job if and only if the transaction `tx` commits. With Django, leave out `tx`.

        It only inserts a row into the outbox. A wrong body or option raises TypeError or ValueError before that.
        """
        self._database._send(*self._outgoing(args, options))

    @overload
    async def asend(self, body: T, /, **options: Unpack[SendOptions]) -> None: ...
    @overload
    async def asend(self, tx: Transaction, body: T, /, **options: Unpack[SendOptions]) -> None: ...
    async def asend(self, *args: Any, **options: Any) -> None:
        """Like `send`, for an AsyncSession, an AsyncConnection, or async code of Django."""
        await self._database._asend(*self._outgoing(args, options))

    def send_now(self, body: T, /, **options: Unpack[SendOptions]) -> None:
        """Sends a job in a transaction of its own, which commits at once. It is for code that writes no rows."""
        self._database._send_now(self._row_of(body, options))

    async def asend_now(self, body: T, /, **options: Unpack[SendOptions]) -> None:
        """Like `send_now`, for async code."""
        await self._database._in_thread(self._database._send_now, self._row_of(body, options))

    def cron(
        self,
        name: str,
        cron: str | None = None,
        body: T | None = None,
        *,
        every_seconds: int | None = None,
        time_zone: str | None = None,
    ) -> None:
        """Sends `body` at the times of a cron expression such as "0 3 * * *", or `every_seconds`, once for all workers.

        The queue's workers keep it in Cairn while it is in their code. A tick waits for the job of the one before.
        The default zone is UTC, or Django's TIME_ZONE.
        """
        self._crons.add(name, self._body.write(body, None), cron, every_seconds, time_zone)

    def _outgoing(self, args: tuple[Any, ...], options: dict[str, Any]) -> tuple[Any, Row]:
        if self._database._passes_transaction and len(args) != 2:
            raise TypeError("a send takes your transaction and a body, as in send(tx, body)")
        if not self._database._passes_transaction and len(args) != 1:
            raise TypeError("with Django, a send joins the current transaction, and takes only a body")
        return args[0], self._row_of(args[-1], options)

    def _row_of(self, body: Any, options: Mapping[str, Any]) -> Row:
        text = self._body.write(body, options.get("content_type") or options.get("contentType"))
        return self._row_with(text, options)

    def _row_with(self, text: str | bytes, options: Mapping[str, Any]) -> Row:
        row = row_of(self.name, text, options, trace_headers())
        lanes = {**self._if_new, **(self._settings or {})}.get("priorities")
        check_priority(self.name, lanes, options, self._settings is not None and self._handling is not None)
        return row

    @overload
    def handler(self, function: Callable[Concatenate[Job[T], ...], R], /) -> Callable[Concatenate[Job[T], ...], R]: ...
    @overload
    def handler(
        self,
        /,
        *,
        concurrency: int = 1,
        lease_seconds: int = 30,
        timeout_seconds: float | None = None,
        retry_delay_seconds: RetryDelay = None,
        retry_on: RetryOn = None,
        keep_results: bool = False,
        transaction: bool | None = None,
    ) -> Callable[[Callable[Concatenate[Job[T], ...], R]], Callable[Concatenate[Job[T], ...], R]]: ...
    def handler(
        self,
        function: Any = None,
        /,
        *,
        concurrency: int = 1,
        lease_seconds: int = 30,
        timeout_seconds: float | None = None,
        retry_delay_seconds: RetryDelay = None,
        retry_on: RetryOn = None,
        keep_results: bool = False,
        transaction: bool | None = None,
    ) -> Any:
        """Decorates the queue's handler, which takes `(job, tx)`, or with Django only `(job)`.

        The job is removed if and only if the handler's transaction commits. A worker runs `concurrency` handlers at
        once, each on a thread. If it dies, its jobs return after `lease_seconds`. `timeout_seconds` is 15 minutes by
        default, or none without a transaction. With `keep_results`, `outcome` has what the handler returns.
        `retry_delay_seconds` is the pause after a failed attempt: a number, or a function of `(job, error)`. It is
        rounded up to seconds, ends after 12 hours, and has no jitter. If the function returns None or fails, the job
        gets the usual pause. Keep it quick, because after a timeout it runs on a thread that other jobs need, too.
        With `retry_on`, only those errors are retried. Any other, or a time limit, fails the job at once.

        With `transaction=False`, the handler takes only `(job)`, commits as it likes, and runs at least once. If it
        returns a function, that last step gets the transaction, and commits exactly once. An `async def` handler has
        no transaction, and runs on the worker's event loop. Any other has one by default.
        """
        _check_threads(concurrency, lease_seconds)
        options = {
            "transaction": True if transaction is None else transaction,
            "timeout_seconds": timeout_seconds,
            "retry_delay_seconds": retry_delay_seconds,
            "retry_on": retry_on,
            "keep_results": keep_results,
        }
        check_options(options)

        def register(function: Any) -> Any:
            own = {**options, "transaction": False} if check_handler(function, transaction) else options
            names = ("job", "tx") if own["transaction"] and self._database._passes_transaction else ("job",)
            try:
                signature_of(function, follow_wrapped=False).bind(*names)
            except TypeError as error:
                raise TypeError(f"the handler of {self.name} must take ({', '.join(names)}): {error}") from None

            def call(lease: Lease, tx: Any) -> Any:
                job = Job(self._body.read(lease.delivery), lease)
                return call_as(job, function, *(job, tx)[: len(names)])

            self._handle(lambda lease: self._plan_of(lease, call, own), concurrency, lease_seconds)
            return function

        return register if function is None else register(function)

    def _handle(self, plan: Callable[[Lease], Plan], concurrency: int, lease_seconds: int) -> None:
        if self._handling is not None:
            raise ValueError(
                f"the queue {self.name} has a handler already: give each kind of job its own queue, or use app.tasks()"
            )
        concurrency, lease_seconds = _check_threads(concurrency, lease_seconds)
        self._handling = Handling(
            self.name,
            lambda lease: self._crons.plan_if_unknown(lease.delivery) or plan(lease),
            lease_seconds,
            concurrency,
        )

    def _plan_of(self, lease: Lease, call: Callable[[Lease, Any], Any], options: Mapping[str, Any]) -> Plan:
        def call_and_wait(lease: Lease, tx: Any) -> Any:
            result = call(lease, tx)
            return self._database._await(result, lease.job or Job(None)) if isinstance(result, Coroutine) else result

        def finish(step: Any, tx: Any) -> Any:
            return call_as(lease.job or Job(None), step, *[tx][: self._database._passes_transaction])

        # Cairn applies the queue's own limit, which an operator may raise.
        declared = self._settings and self._settings.get("maxDeliveries")
        if self._settings is not None and options.get("max_deliveries") == (declared or USUAL_DELIVERIES):
            options = {**options, "max_deliveries": None}
        return Plan(call if options["transaction"] else call_and_wait, finish, **options)

    @property
    def _lacks_handler(self) -> bool:
        """Only the workers that handle a queue keep its crons."""
        return self._handling is None and bool(self._crons.timers)

    def declare(self) -> None:
        """Creates the queue, or gives it any settings. A worker does this at its start, if its token has `manage`."""
        if self._settings is None:
            raise TypeError(f"the queue {self.name} has declare=False: declare it in the program that has its settings")
        path, settings = f"/queues/{self.name}", {**self._removed, **self._settings, "declare": True}
        try:
            answer = self._service.call("PATCH", path, {**self._if_new, **settings})
        except CairnError as error:
            if error.code != "invalid-argument" or not self._if_new:
                raise
            answer = self._service.call("PATCH", path, settings)
            names = " and ".join(self._if_new)
            log.warning("the queue %s was created with other %s, or none, and keeps them", self.name, names)
        if "kept" in answer:
            names = ", ".join(re.sub("[A-Z]", r"_\g<0>", name).lower() for name in answer["kept"])
            warn_once(f"the queue {self.name} keeps its declared {names}: to remove one, give it the value None")

    def outcome(self, key: Any, wait_seconds: float = 20) -> _outcomes.Outcome:
        """Waits for the end of the key's newest job. Call it after your commit. Its value may have 16 KB.

        Like `cancel`, it first waits until the outbox has handed over the key's jobs. Both can miss a job that was just
        sent if your role may not read `cairn_outbox` and `cairn_outbox_lock`, if your token has neither `transact` nor
        `operate`, or if the app's sessions are async.
        """
        if not isinstance(wait_seconds, (int, float)) or not wait_seconds >= 0:
            raise ValueError(f"wait_seconds must be a number from 0, not {wait_seconds!r}")
        return _outcomes.outcome_of(self._database, self._service, self.name, short_text("key", key), wait_seconds)

    def cancel(self, key: Any) -> Literal["cancelled", "too-late", "none"]:
        """Cancels the key's jobs, even a running one. After "cancelled", none commits.

        Its worker learns of that within a third of `lease_seconds`. If a job is still in the outbox after 20 seconds,
        this raises NoAnswer.
        """
        return _outcomes.cancel(self._database, self._service, self.name, short_text("key", key))


def _check_threads(concurrency: int, lease_seconds: int) -> tuple[int, int]:
    return integer(1, _MOST_THREADS, "concurrency", concurrency), lease_seconds_of(lease_seconds)
