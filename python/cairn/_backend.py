"""A backend for the Tasks framework of Django 6, and for its backport `django_tasks`: `enqueue` joins the current
transaction, and `manage.py cairn_worker` runs the tasks. As with Django's own backends, a task has no transaction and
an error is not retried, unless the options say otherwise. Each queue of Django is the queue of that name in Cairn.
Several backends may share a queue and its threads, so each job names the backend whose options it has."""

from __future__ import annotations

import dataclasses
import functools
import sys
import uuid
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Any

from asgiref.sync import iscoroutinefunction
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.utils import timezone
from django.utils.module_loading import import_string

from . import _results
from ._app import App
from ._cron import SCHEDULE
from ._django import Django
from ._errors import Interrupted, RetryLater, TooNew, Unreadable, warn_once
from ._functions import allow_deliveries, named_id
from ._job import Job, Lease, call_as, worker_name
from ._outbox import as_json, row_of
from ._plan import Plan, TaskOptions, check_options, is_last_step, signature_of
from ._queue import USUAL_DELIVERIES, Queue
from ._trace import trace_headers

try:
    from django.tasks import exceptions, signals, task_backends
    from django.tasks.backends.base import BaseTaskBackend
    from django.tasks.base import Task, TaskContext, TaskError, TaskResult, TaskResultStatus
    from django.utils.json import normalize_json
except ImportError:
    try:
        from django_tasks import exceptions, signals, task_backends
        from django_tasks.backends.base import BaseTaskBackend
        from django_tasks.base import Task, TaskContext, TaskError, TaskResult, TaskResultStatus
        from django_tasks.utils import normalize_json
    except ImportError as error:
        raise ImportError(
            f"Cairn's backend needs Django 6, or the package django-tasks from 0.9 on: {error}"
        ) from error

# Some versions of the backport have other names, and a further field.
InvalidTask = getattr(exceptions, "InvalidTask", None) or exceptions.InvalidTaskError
_SUCCESSFUL = getattr(TaskResultStatus, "SUCCESSFUL", None) or TaskResultStatus.SUCCEEDED
_STATUSES = {"waiting": TaskResultStatus.READY, "running": TaskResultStatus.RUNNING, "done": _SUCCESSFUL}
_HAS_METADATA = any(field.name == "metadata" for field in dataclasses.fields(TaskResult))

_OF_DATABASE = ("using", "schema")
_OF_APP = ("url", "token", "sign")
_OF_TASK = ("transaction", "timeout_seconds", "retry_delay_seconds", "retry_on")
_OF_WORKER = ("concurrency", "lease_seconds", "tasks", "crons", "named_ids", "keep_results", *_OF_TASK)
_OF_CRON = ("task", "args", "kwargs", *SCHEDULE)


@dataclasses.dataclass(frozen=True, kw_only=True)
class _Task(Task):
    """The decorator of django-tasks 0.9 passes this field, even beside Django 6, whose own class lacks it."""

    enqueue_on_commit: bool | None = None


class Backend(BaseTaskBackend):
    """OPTIONS has the arguments of `Django`, `App`, `App.queue` and `Queue.handler`, such as "concurrency".

    "tasks" maps a task's path to its own options, and "crons" maps it to a cron expression. With "named_ids", the id of
    a result begins with its task's name, which `cairn runs` and the console then show. Otherwise it is a UUID. With
    "keep_results", the backend supports `get_result`. A task is FAILED if it is cancelled, or returns what is not JSON.

    `task_started` is sent for each attempt, and `task_finished` after the commit or the last failure, unless the worker
    dies first. Backends with the same "concurrency" may share a queue, which then gets the settings of all of them.
    """

    task_class = _Task
    supports_defer = True
    supports_priority = True
    # The ORM's calls of an async task return to the worker's thread, and so to any transaction that it has.
    supports_async_task = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        self.supports_get_result = self.options.get("keep_results", False)
        self._database = Django(**self._options(*_OF_DATABASE))
        try:
            check_options(self._options(*_OF_TASK))
            for path, options in _mapping("tasks", self.options.get("tasks", {})).items():
                check_options(_mapping(f"the options of {path}", options, tuple(TaskOptions.__annotations__)))
            for name, value in self._options("named_ids", "keep_results").items():
                if not isinstance(value, bool):
                    raise TypeError(f"{name} must be True or False, not {value!r}")
            _mapping("crons", self.options.get("crons", {}))
            self._app_for(self.queues or ["default"], [self])
        except (TypeError, ValueError) as error:
            raise ImproperlyConfigured(f"TASKS[{alias!r}] is wrong: {error}") from error

    def enqueue(self, task: Any, args: Sequence[Any], kwargs: dict[str, Any]) -> Any:
        self.validate_task(task)
        found = getattr(sys.modules.get(task.func.__module__), task.func.__qualname__, None)
        if not isinstance(found, Task) and not _is_mock(found):
            raise InvalidTask(f"a worker would not find the task {task.module_path}: define it with @task in a module")
        result_id = named_id(task.module_path) if self.options.get("named_ids") else str(uuid.uuid4())
        result = self._result(task, result_id, args, kwargs, timezone.now())
        options = {
            "message_id": result.id,
            # Without USE_TZ, Django's times are local.
            "at": task.run_after and task.run_after.astimezone(),
            # A queue has few lanes, so only the sign counts.
            "priority": 9 if task.priority > 0 else 0 if task.priority < 0 else None,
        }
        body = self._body_of(task, result.args, result.kwargs)
        row = row_of(task.queue_name, body, options, trace_headers())
        if self.supports_get_result:
            call = {"task": task.module_path, "args": result.args, "kwargs": result.kwargs}
            using = {"queue_name": task.queue_name, "priority": task.priority, "backend": self.alias}
            job = {**call, "using": using, "times": [result.enqueued_at, task.run_after]}
            row = _results.with_result(row, job, self.options.get("message_ttl_seconds"))
        self._database._send(None, row)
        signals.task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> Any:
        if not self.supports_get_result:
            raise NotImplementedError(
                'This backend does not support retrieving or refreshing results. Add "keep_results": True to the'
                f" OPTIONS of TASKS[{self.alias!r}]."
            )
        with self._database._briefly() as db:
            row = _results.read(db, result_id)
        # A function of an App has its row in the same table.
        if row is None or "using" not in row["job"]:
            raise exceptions.TaskResultDoesNotExist(result_id)
        job = row["job"]
        enqueued_at, run_after = (time and datetime.fromisoformat(time) for time in job["times"])
        task = _task_at(job["task"]).using(**job["using"], run_after=run_after)
        result = self._result(task, str(result_id), job["args"], job["kwargs"], enqueued_at)
        errors = row["errors"] or []
        if row["state"] == "cancelled":
            errors.append(_results.details_of(Interrupted("the job was cancelled")))
        _change(
            result,
            status=_STATUSES.get(row["state"], TaskResultStatus.FAILED),
            started_at=_time_of(row["started_at"]),
            last_attempted_at=_time_of(row["attempted_at"]),
            finished_at=_time_of(row["finished_at"]),
            errors=[
                TaskError(exception_class_path=one["exception_class_path"], traceback=one["traceback"])
                for one in errors
            ],
            worker_ids=_worker_ids(row["attempts"], row["worker"]),
            _return_value=(row["value"] or {}).get("value"),
        )
        return result

    def save_metadata(self, result_id: str, metadata: dict[str, Any]) -> None:
        """Version 0.11 of the backport requires this method."""
        raise NotImplementedError("Cairn's backend keeps no metadata: store it in your own table")

    def _body_of(self, task: Any, args: list[Any], kwargs: dict[str, Any]) -> str:
        if _has_other_keys([args, kwargs]):
            raise TypeError(
                f"an argument of {task.module_path} is a dict whose keys are not strings, and they would arrive as"
                " strings: convert them before the enqueue, and back in the task"
            )
        call = {"task": task.module_path, "args": args, "kwargs": kwargs}
        return as_json({**call, "priority": task.priority, "backend": self.alias})

    def _app_for(self, queues: Sequence[str], backends: Sequence[Backend]) -> App:
        app = App(self._database, **self._options(*_OF_APP))
        for name in sorted(queues):
            sharing = [one for one in backends if one is self or (one._has(name) and one._is_like(self, "url"))]
            of_queue = self._of_queue()
            # Those that declare the queue must agree.
            declaring = [one for one in sharing if one.options.get("declare", True)]
            if self in declaring:
                of_queue = {key: value for one in declaring for key, value in one._of_queue().items()}
            queue = app.queue(name, **of_queue)
            queue._if_new = {"priorities": 3}
            for backend in sharing:
                backend._allow_deliveries(queue, has_company=len(sharing) > 1)
            plan = functools.partial(self._plan, queue, {backend.alias: backend for backend in sharing})
            lease_seconds = max(backend.options.get("lease_seconds") or 30 for backend in sharing)
            queue._handle(plan, self.options.get("concurrency", 1), lease_seconds)
        return app

    def _allow_deliveries(self, queue: Queue[Any], has_company: bool) -> None:
        for path, options in self.options.get("tasks", {}).items():
            if "max_deliveries" in options:
                allow_deliveries(queue, path, options["max_deliveries"])
        if has_company and queue._settings is not None and queue._settings.get("deadLetterQueue", "") is not None:
            allow_deliveries(queue, self.alias, self.options.get("max_deliveries", USUAL_DELIVERIES))

    def _add_crons(self, apps: Sequence[App]) -> None:
        """This imports tasks, which a backend can't do while Django makes it."""
        for path in self.options.get("tasks", {}):
            _task_at(path)
        for name, given in self.options.get("crons", {}).items():
            cron = _mapping(f"the cron {name}", {"cron": given} if isinstance(given, str) else given, _OF_CRON)
            task = _task_at(cron.get("task", name))
            if not self._has(task.queue_name):
                raise ValueError(f"the cron {name} needs the queue {task.queue_name}: add it to QUEUES")
            args, kwargs = normalize_json(cron.get("args", [])), normalize_json(cron.get("kwargs", {}))
            try:
                signature_of(task.func).bind(*[None] * task.takes_context, *args, **kwargs)
            except TypeError as error:
                raise TypeError(f'the cron {name} needs other "args" or "kwargs": {error}') from None
            schedule = {option: cron.get(option) for option in SCHEDULE}
            for queue in (app._queues[task.queue_name] for app in apps if task.queue_name in app._queues):
                queue._crons.add(name, self._body_of(task, args, kwargs), **schedule)

    def _plan(self, queue: Queue[Any], sharing: Mapping[str, Backend], lease: Lease) -> Plan:
        body = queue._body.read(lease.delivery)
        if not isinstance(body, dict) or not {"task", "args", "kwargs"} <= body.keys():
            raise Unreadable("the job is no task of Django: give tasks a queue of their own")
        try:
            task = import_string(body["task"])
        except ImportError as error:
            raise TooNew(f"this worker can't import the task {body['task']}: {error}") from error
        if _is_mock(task):
            return Plan(lambda lease, _: task.call(*body["args"], **body["kwargs"]))
        if not isinstance(task, Task):
            raise Unreadable(f"{body['task']} is no task of Django")
        # A stored job may name no backend.
        backend = sharing.get(body.get("backend", task.backend), self)
        if not backend._is_like(self, *_OF_DATABASE):
            # Only that backend's own threads have a transaction in its database.
            raise RetryLater(1)
        task = task.using(backend=backend.alias, queue_name=queue.name, priority=body.get("priority"))
        options = {
            "transaction": False,
            "name": body["task"],
            **backend._options(*TaskOptions.__annotations__),
            **backend.options.get("tasks", {}).get(body["task"], {}),
        }
        if options["transaction"] or options.get("retry_delay_seconds") is not None or options.get("retry_on"):
            # The limit of a queue that another program declares is that program's choice.
            options.setdefault("max_deliveries", None if queue._settings is None else USUAL_DELIVERIES)
        options.setdefault("max_deliveries", 1)
        return queue._plan_of(lease, lambda lease, _: backend._run(task, Job(body, lease)), options)

    def _run(self, task: Any, job: Job[Any]) -> Any:
        # Python 3.10, on which the backport runs, takes no Z.
        enqueued_at = datetime.fromisoformat(job.delivery["enqueuedAt"].replace("Z", "+00:00"))
        if not settings.USE_TZ:
            enqueued_at = timezone.make_naive(enqueued_at)
        result = self._result(task, job.id, job.body["args"], job.body["kwargs"], enqueued_at)
        _change(result, status=TaskResultStatus.RUNNING, started_at=timezone.now(), last_attempted_at=timezone.now())
        result.worker_ids.extend(_worker_ids(job.attempt, worker_name()))
        job._lease.on_end.append(lambda error: self._finish(result, error))
        signals.task_started.send(type(self), task_result=result)
        context = [TaskContext(task_result=result)] if task.takes_context else []

        def call() -> Any:
            # For an async task, `call` would start an event loop of its own.
            if iscoroutinefunction(task.func):
                return self._database._await(task.acall(*context, *result.args, **result.kwargs), job)
            return call_as(job, task.call, *context, *result.args, **result.kwargs)

        return _keep_value(result, call, job._lease.has_row)

    def _finish(self, result: Any, error: BaseException | None) -> None:
        status = _SUCCESSFUL if error is None else TaskResultStatus.FAILED
        _change(result, status=status, finished_at=timezone.now())
        if error is not None:
            result.errors.append(TaskError(**_results.details_of(error)))
        signals.task_finished.send(type(self), task_result=result)

    def _result(self, task: Any, result_id: str, args: Any, kwargs: Any, enqueued_at: datetime) -> Any:
        return TaskResult(
            task=task,
            id=result_id,
            status=TaskResultStatus.READY,
            enqueued_at=enqueued_at,
            started_at=None,
            last_attempted_at=None,
            finished_at=None,
            args=args,
            kwargs=kwargs,
            backend=self.alias,
            errors=[],
            worker_ids=[],
            **({"metadata": {}} if _HAS_METADATA else {}),
        )

    def _of_queue(self) -> dict[str, Any]:
        return self._options(*self.options.keys() - {*_OF_DATABASE, *_OF_APP, *_OF_WORKER})

    def _has(self, queue: str) -> bool:
        return not self.queues or queue in self.queues

    def _is_like(self, other: Backend, *names: str) -> bool:
        usual = {"using": "default"}
        return {**usual, **self._options(*names)} == {**usual, **other._options(*names)}

    def _options(self, *names: str) -> dict[str, Any]:
        return {name: self.options[name] for name in names if name in self.options}


def worker_apps(queues: Sequence[str] | None, is_test: bool = False) -> list[App]:
    """An App for each of Cairn's backends. One that takes any queue name handles those that the command names.
    A test runs no crons, and may have replaced the tasks that the options name."""
    backends = [backend for backend in task_backends.all() if isinstance(backend, Backend)]
    names = {backend: backend.queues or queues or ["default"] for backend in backends}
    apps = [one._app_for([name for name in names[one] if _leads(one, name, names)], backends) for one in backends]
    for backend in () if is_test else backends:
        try:
            backend._add_crons([app for one, app in zip(backends, apps) if one._is_like(backend, "url")])
        except (ImportError, TypeError, ValueError) as error:
            raise ImproperlyConfigured(f"TASKS[{backend.alias!r}] is wrong: {error}") from error
    return apps


def _leads(backend: Backend, queue: str, names: Mapping[Backend, Sequence[str]]) -> bool:
    """Any thread of a queue may get any of its tasks. So only one of the backends that share it provides threads."""
    sharing = [one for one in names if queue in names[one] and one._is_like(backend, "url", *_OF_DATABASE)]
    if len({one.options.get("concurrency", 1) for one in sharing}) > 1:
        raise ImproperlyConfigured(
            f"the backends {' and '.join(repr(one.alias) for one in sharing)} share the queue {queue}, which can only"
            ' have one "concurrency": give them the same one, or give each its own QUEUES'
        )
    return backend is max(sharing, key=lambda one: one.options.get("declare", True))


def _keep_value(result: Any, call: Callable[[], Any], is_stored: bool) -> Any:
    """Gives the result what a task returns, or what its last step does, in the form that Django gives it."""
    value = call()
    if is_last_step(value):
        return lambda: _keep_value(result, value, is_stored)
    try:
        _change(result, _return_value=normalize_json(value))
    except (TypeError, ValueError) as error:
        if is_stored:
            raise
        _change(result, _return_value=value)
        warn_once(f"{result.task.module_path} returns a value that Django's own backends refuse: {error}")
    # The worker refuses a generator, whose code has not run.
    return result._return_value if is_stored else value


def _worker_ids(attempts: int, last: str) -> list[str]:
    """Django counts the attempts by this list. Cairn's history has the names of the earlier workers."""
    return [""] * (attempts - 1) + [last] if attempts else []


def _time_of(microseconds: int | None) -> datetime | None:
    zone = timezone.now().tzinfo
    return None if microseconds is None else datetime.fromtimestamp(microseconds / 1_000_000, zone)


def _is_mock(task: Any) -> bool:
    """A test that runs its jobs may have replaced a task in its module."""
    return "unittest.mock" in sys.modules and isinstance(task, sys.modules["unittest.mock"].NonCallableMock)


def _task_at(path: str) -> Any:
    task = import_string(path)
    if not isinstance(task, Task) and not _is_mock(task):
        raise TypeError(f"{path} is no task: decorate it with @task")
    return task


def _mapping(what: str, value: Any, known: Sequence[str] | None = None) -> Mapping[str, Any]:
    if not isinstance(value, Mapping):
        raise TypeError(f"{what} must be a dict, not {value!r}")
    for name in value.keys() - known if known else ():
        raise TypeError(f"{what} can't have {name!r}: use {', '.join(known or ())}")
    return value


def _has_other_keys(value: Any) -> bool:
    if isinstance(value, dict):
        return any(not isinstance(key, str) or _has_other_keys(item) for key, item in value.items())
    return isinstance(value, list) and any(map(_has_other_keys, value))


def _change(result: Any, **fields: Any) -> None:
    """A TaskResult is frozen, and Django's own backends change it in this way."""
    for name, value in fields.items():
        object.__setattr__(result, name, value)
