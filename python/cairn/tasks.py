"""A backend for the Tasks framework of Django 6: `enqueue` joins the current transaction, and `manage.py cairn_worker`
commits a task's rows exactly once. Each queue of Django is the queue of that name in Cairn."""

from __future__ import annotations

import functools
import os
import socket
import sys
import uuid
from datetime import datetime
from typing import Any, Sequence

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.tasks import Task, TaskContext, TaskResult, TaskResultStatus, signals, task_backends
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.base import TaskError
from django.tasks.exceptions import InvalidTask
from django.utils import timezone
from django.utils.module_loading import import_string

from ._app import App
from ._django import Django
from ._errors import Unreadable, reason_of
from ._job import Job
from ._outbox import as_json, row_of
from ._trace import trace_headers

__all__ = ["Backend"]


class Backend(BaseTaskBackend):
    """OPTIONS has the arguments of `Django`, `App`, `App.queue` and `Queue.handler`, such as "concurrency"."""

    supports_defer = True
    supports_priority = True
    # The ORM's calls of an async task return to the worker's thread, and so to its transaction.
    supports_async_task = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        self._database = Django(**self._options("using", "schema"))
        try:
            self._app_for(self.queues or ["default"])
        except (TypeError, ValueError) as error:
            raise ImproperlyConfigured(f"TASKS[{alias!r}] is wrong: {error}") from error

    def enqueue(self, task: Any, args: Sequence[Any], kwargs: dict[str, Any]) -> Any:
        self.validate_task(task)
        if not isinstance(getattr(sys.modules.get(task.func.__module__), task.func.__qualname__, None), Task):
            raise InvalidTask(f"a worker would not find the task {task.module_path}: define it with @task in a module")
        result = self._result(task, str(uuid.uuid4()), args, kwargs, timezone.now())
        body = {"task": task.module_path, "args": result.args, "kwargs": result.kwargs, "priority": task.priority}
        options = {
            "message_id": result.id,
            # Without USE_TZ, Django's times are local.
            "at": task.run_after and task.run_after.astimezone(),
            # A queue has few lanes, so only the sign counts.
            "priority": 9 if task.priority > 0 else 0 if task.priority < 0 else None,
        }
        self._database._send(None, row_of(task.queue_name, as_json(body), options, trace_headers()))
        signals.task_enqueued.send(type(self), task_result=result)
        return result

    def _app_for(self, queues: Sequence[str]) -> App:
        of_app = self._options("url", "token", "sign")
        of_handler = self._options("concurrency", "lease_seconds", "timeout_seconds")
        of_queue = self._options(*self.options.keys() - {"using", "schema", *of_app, *of_handler})
        app = App(self._database, **of_app)
        for name in sorted(queues):
            lanes: dict[str, Any] = {"priorities": 3} if of_queue.get("declare", True) else {}
            app.queue(name, **{**lanes, **of_queue}).handler(**of_handler)(functools.partial(self._run, name))
        return app

    def _run(self, queue: str, job: Job[Any]) -> Any:
        try:
            path, args, kwargs = job.body["task"], job.body["args"], job.body["kwargs"]
        except (KeyError, TypeError):
            raise Unreadable("the job is no task of Django: give tasks a queue of their own") from None
        # If the import fails, the job is retried: a newer worker may have the task.
        task = import_string(path)
        if not isinstance(task, Task):
            raise Unreadable(f"{path} is no task of Django")
        task = task.using(backend=self.alias, queue_name=queue, priority=job.body.get("priority"))
        enqueued_at = datetime.fromisoformat(job.delivery["enqueuedAt"])
        if not settings.USE_TZ:
            enqueued_at = timezone.make_naive(enqueued_at)
        result = self._result(task, job.id, args, kwargs, enqueued_at)
        _change(result, status=TaskResultStatus.RUNNING, started_at=timezone.now(), last_attempted_at=timezone.now())
        # Django counts the attempts by this list. Cairn's history has the names of the earlier workers.
        result.worker_ids.extend([""] * (job.attempt - 1) + [f"{socket.gethostname()}:{os.getpid()}"])
        job._lease.on_end.append(lambda error: self._finish(result, error))
        signals.task_started.send(type(self), task_result=result)
        context = [TaskContext(task_result=result)] if task.takes_context else []
        value = task.call(*context, *result.args, **result.kwargs)
        _change(result, _return_value=value)
        # The worker refuses a generator, whose code has not run.
        return value

    def _finish(self, result: Any, error: BaseException | None) -> None:
        status = TaskResultStatus.SUCCESSFUL if error is None else TaskResultStatus.FAILED
        _change(result, status=status, finished_at=timezone.now())
        if error is not None:
            path = f"{type(error).__module__}.{type(error).__qualname__}"
            result.errors.append(TaskError(exception_class_path=path, traceback=reason_of(error)))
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
        )

    def _options(self, *names: str) -> dict[str, Any]:
        return {name: self.options[name] for name in names if name in self.options}


def worker_apps(queues: Sequence[str] | None) -> list[App]:
    """An App for each of Cairn's backends. One that takes any queue name handles those that the command names."""
    backends = [backend for backend in task_backends.all() if isinstance(backend, Backend)]
    return [backend._app_for(backend.queues or queues or ["default"]) for backend in backends]


def _change(result: Any, **fields: Any) -> None:
    """A TaskResult is frozen, and Django's own backends change it in this way."""
    for name, value in fields.items():
        object.__setattr__(result, name, value)
