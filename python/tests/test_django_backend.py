"""The options of Cairn's backends for Django's tasks. It runs with Django 6, and with the backport."""

import datetime
import importlib
import sys
import threading
import uuid
from types import SimpleNamespace

import pytest
from support import need, until
from support.server import refusal
from support.stage import on

import cairn

pytestmark = on("django")

CHORES = """
import asyncio, cairn
from asgiref.sync import sync_to_async
from django.db import connection
try:
    from django.tasks import task
except ImportError:
    from django_tasks import task

def write(item):
    connection.cursor().execute("insert into items values (%s)", [item])

@task(takes_context=True)
def fail(context, item):
    write(f"{item} {context.task_result.backend}")
    raise ValueError("no stock")

@task
def strict(item):
    write(item)
    raise ValueError("no stock")

@task
def pair(value=None):
    return (1, value)

@task
def two_steps():
    write("first")
    return lambda: (write("last"), cairn.current_job().attempt)

@task
def call(name):
    hooks[name]()

@task
async def look():
    await sync_to_async(write)("async")
    hooks.setdefault("loops", []).append((asyncio.get_running_loop(), cairn.current_job().id))

hooks = {}
"""


@pytest.fixture
def project(stage, tmp_path, monkeypatch):
    """Takes the options of each backend, and returns the tasks, their finished results, and how to start a worker."""
    from django.test import override_settings

    backend = need("cairn._backend")
    # The signals' module makes the framework notice the settings.
    signals, finished, overrides = backend.signals, [], []
    (tmp_path / "chores.py").write_text(CHORES)
    monkeypatch.syspath_prepend(tmp_path)
    importlib.import_module("django.test.signals")

    def note(task_result, **_):
        finished.append(task_result)

    def configure(**options):
        tasks = {alias: {"BACKEND": "cairn.tasks.Backend", "OPTIONS": one} for alias, one in options.items()}
        overrides.append(override_settings(TASKS=tasks, TIME_ZONE="Europe/Berlin"))
        overrides[-1].enable()
        chores = importlib.import_module("chores")

        def work():
            for app in backend.worker_apps(None):
                if app._queues:
                    stage.work(app)

        return SimpleNamespace(**vars(chores), finished=finished, work=work)

    signals.task_finished.connect(note)
    yield configure
    signals.task_finished.disconnect(note)
    sys.modules.pop("chores", None)
    for override in reversed(overrides):
        override.disable()


def run_all(stage, chores):
    stage.relay()
    chores.work()
    stage.service.until_ended("default")
    until(lambda: len(chores.finished) == len(stage.service.jobs))


@pytest.mark.parametrize(
    ("options", "attempts", "rows"),
    [
        ({}, 1, 1),
        ({"declare": False}, 1, 1),
        ({"max_deliveries": 2}, 2, 2),
        ({"tasks": {"chores.strict": {"max_deliveries": 2}}}, 2, 2),
        ({"transaction": True}, 20, 0),
        ({"tasks": {"chores.strict": {"retry_delay_seconds": 0}}}, 20, 20),
        ({"tasks": {"chores.strict": {"retry_on": (ValueError,)}}}, 20, 20),
        ({"transaction": True, "retry_on": OSError}, 1, 0),
    ],
)
def test_a_task_has_no_transaction_and_no_retry_unless_it_asks(stage, service, project, options, attempts, rows):
    service.queues["default"] = {"maxDeliveries": 20}
    chores = project(default=options)
    chores.strict.enqueue("charged")
    run_all(stage, chores)
    assert ([job.attempts for job in service.jobs], stage.db.items()) == ([attempts], ["charged"] * rows)
    assert chores.finished[0].status == "FAILED"


def test_a_task_without_retries_still_returns_after_a_crash(stage, service, project):
    chores = project(default={})
    job = service.send("default", {"task": "chores.pair", "args": [], "kwargs": {}}, attempts=1)
    run_all(stage, chores)
    assert job.state == "done"


def test_async_tasks_share_one_loop_with_or_without_a_transaction(stage, project):
    chores = project(default={}, strict={"transaction": True})
    ids = [chores.look.using(backend=name).enqueue().id for name in ("default", "strict", "default")]
    run_all(stage, chores)
    loop = chores.hooks["loops"][0][0]
    assert (chores.hooks["loops"], stage.db.items()) == ([(loop, one) for one in ids], ["async"] * 3)


def test_a_task_can_differ_from_its_backend(stage, service, project):
    own = {"chores.strict": {"transaction": True, "max_deliveries": 3}}
    chores = project(default={"transaction": False, "max_deliveries": 2, "tasks": own})
    chores.fail.enqueue("kept")
    chores.strict.enqueue("never")
    chores.two_steps.enqueue()
    run_all(stage, chores)
    assert stage.db.items() == ["first", "kept default", "kept default", "last"]
    assert [job.attempts for job in service.jobs] == [2, 3, 1]
    assert [one.return_value for one in chores.finished if not one.errors] == [[None, 1]]


def test_a_worker_takes_over_a_queue_that_an_app_has_created_without_priorities(stage, service, project, caplog):
    service.intercept("declare", lambda call, _: refusal(400, "invalid-argument"))
    chores = project(default={"max_deliveries": 5})
    chores.pair.enqueue()
    run_all(stage, chores)
    assert [call.body.get("priorities") for call in service.calls if call.step == "declare"] == [3, None]
    assert "the queue default was created with other priorities, or none" in caplog.text


def test_a_worker_without_settings_changes_no_queue_that_an_app_has_created(stage, service, project, caplog):
    service.queues["default"] = {"maxDeliveries": 7}
    chores = project(default={})
    chores.pair.enqueue()
    run_all(stage, chores)
    assert service.queues["default"] == {"maxDeliveries": 7}
    assert "the queue default was created with other priorities, or none" in caplog.text


def test_a_task_has_the_pause_of_its_backend_or_its_own(stage, service, project):
    own = {"chores.strict": {"retry_delay_seconds": lambda job, error: 60 * job.attempt}}
    chores = project(default={"max_deliveries": 1, "retry_delay_seconds": 5, "tasks": own})
    chores.fail.enqueue("never")
    chores.strict.enqueue("never")
    run_all(stage, chores)
    assert [call["delaySeconds"] for call in service.sent("release")] == [5, 60]


def test_an_id_is_a_uuid_unless_the_backend_names_its_task_there(stage, service, project):
    chores = project(default={}, named={"named_ids": True})
    plain, named = chores.pair.enqueue(), chores.pair.using(backend="named").enqueue()
    run_all(stage, chores)
    assert uuid.UUID(plain.id)
    assert named.id.startswith("chores.pair:")
    assert [job.fields["messageId"] for job in service.jobs] == [plain.id, named.id]
    assert {result.id for result in chores.finished} == {plain.id, named.id}


def test_backends_that_share_a_queue_keep_their_own_options(stage, service, project):
    chores = project(default={"transaction": True, "max_deliveries": 1}, loose={"max_deliveries": 2})
    for _ in range(3):
        chores.fail.enqueue("never")
        chores.fail.using(backend="loose").enqueue("kept")
    run_all(stage, chores)
    assert stage.db.items() == ["kept loose"] * 6
    assert [job.attempts for job in service.jobs] == [1, 2] * 3
    assert [call["maxDeliveries"] for call in service.sent("declare")] == [2]


def test_backends_that_share_a_queue_share_its_threads(stage, project):
    from django.core.exceptions import ImproperlyConfigured

    chores, threads = project(default={}, serial={"concurrency": 1}), set()
    chores.hooks["look"] = lambda: threads.add(threading.current_thread())
    for _ in range(10):
        chores.call.using(backend="serial").enqueue("look")
    run_all(stage, chores)
    assert len(threads) == 1
    with pytest.raises(ImproperlyConfigured, match="'default' and 'serial' share the queue default"):
        project(default={"concurrency": 8}, serial={}).work()


def test_a_task_keeps_the_time_limit_of_its_backend(stage, service, project, clock):
    usual = {"lease_seconds": 600, "max_deliveries": 1}
    chores = project(default={**usual, "timeout_seconds": 1}, slow={**usual, "timeout_seconds": 100})
    chores.hooks["slow"] = lambda: clock.advance(2)
    for _ in range(4):
        chores.call.using(backend="slow").enqueue("slow")
    run_all(stage, chores)
    assert [job.state for job in service.jobs] == ["done"] * 4


def test_a_task_of_another_database_waits_for_the_threads_of_its_backend(stage, service, project):
    from django.db import connections

    chores = project(default={}, second={"using": "other", "transaction": True})
    blocks = []
    chores.hooks["look"] = lambda: blocks.append(connections["other"].in_atomic_block)
    for _ in range(4):
        chores.call.using(backend="second").enqueue("look")
    run_all(stage, chores)
    assert (blocks, [job.attempts for job in service.jobs]) == ([True] * 4, [1] * 4)


def test_a_task_that_the_worker_cannot_import_keeps_its_attempts(stage, service, project, until_logged):
    job = service.send("default", {"task": "chores.newer", "args": [], "kwargs": {}})
    project(default={"max_deliveries": 1}).work()
    until_logged("can't import the task chores.newer")
    assert service.until_called("release").body["countDelivery"] is False
    assert job.state != "failed"


def test_a_result_has_pythons_traceback_and_djangos_form_of_a_value(stage, project):
    chores = project(default={"max_deliveries": 1})
    chores.strict.enqueue("never")
    chores.pair.enqueue()
    run_all(stage, chores)
    failed, done = chores.finished
    assert failed.errors[0].traceback.startswith("Traceback (most recent call last):")
    assert failed.errors[0].traceback.endswith('raise ValueError("no stock")\nValueError: no stock\n')
    assert done.return_value == [1, None]


def test_a_task_may_come_from_the_decorator_of_the_backport_0_9(stage, project):
    chores, backends = project(default={}), need("cairn._backend").task_backends
    fields = {"priority": 0, "queue_name": "default", "backend": "default", "takes_context": False, "run_after": None}
    backends["default"].task_class(func=chores.pair.func, enqueue_on_commit=None, **fields).enqueue(1)
    assert stage.outbox()[0][1]["args"] == [1]


def test_refuses_keys_that_would_arrive_as_strings(stage, project):
    chores = project(default={})
    chores.pair.enqueue({"a": [{"b": 1}]})
    with pytest.raises(TypeError, match="an argument of chores.pair is a dict whose keys are not strings"):
        chores.pair.enqueue(value={"a": [{17: 1}]})
    assert len(stage.outbox()) == 1


def test_crons_run_tasks_in_the_projects_time_zone(stage, service, project):
    named = {"task": "chores.pair", "cron": "@daily", "kwargs": {"value": 2}, "time_zone": "UTC"}
    chores = project(default={"crons": {"chores.pair": "0 3 * * *", "named": named}}, other={})
    chores.work()
    until(lambda: service.sent("status"))
    assert [timer["timeZone"] for timer in service.timers.values()] == ["Europe/Berlin", "UTC"]
    for timer in list(service.timers):
        service.until_ended(service.fire(*timer))
    assert [result.return_value for result in chores.finished] == [[1, None], [1, 2]]


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({"transaction": "no"}, "transaction must be True or False"),
        ({"tasks": {"chores.pair": {"retries": 1}}}, "can't have 'retries'"),
        ({"retry_delay_seconds": -1}, "retry_delay_seconds must be a number"),
        ({"named_ids": "yes"}, "named_ids must be True or False"),
        ({"tasks": {"chores.missing": {}}}, "missing"),
        ({"crons": ["chores.pair"]}, "crons must be a dict"),
        ({"crons": {"chores.pair": "daily"}}, "needs five fields"),
        ({"crons": {"chores.write": "@daily"}}, "chores.write is no task"),
        ({"crons": {"chores.strict": "@daily"}}, "missing a required argument: 'item'"),
    ],
)
def test_refuses_wrong_options(stage, project, options, text):
    from django.core.exceptions import ImproperlyConfigured

    with pytest.raises(ImproperlyConfigured, match=f"TASKS\\['default'\\] is wrong.*{text}"):
        project(default=options).work()


def test_an_enqueue_has_its_time_and_the_lane_of_its_priority(stage, project, clock):
    chores = project(default={})
    later = datetime.datetime.fromtimestamp(clock.time() + 600, datetime.timezone.utc)
    for options in ({}, {"priority": 1}, {"priority": -1}, {"run_after": later}):
        chores.pair.using(**options).enqueue()
    sent = [(options.get("priority"), options.get("delaySeconds")) for *_, options in stage.outbox()]
    assert sent == [(None, None), (9, None), (0, None), (None, 600)]


def test_get_result_follows_a_task_if_its_backend_keeps_results(stage, service, project):
    from django.db import connection

    cairn.create_outbox(connection)
    chores = project(default={"keep_results": True, "max_deliveries": 2}, plain={})
    later = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days=1)
    good = chores.pair.using(priority=5, run_after=later).enqueue(value=2**60)
    bad, cancelled = chores.strict.enqueue("tea"), chores.strict.enqueue("milk")
    assert chores.pair.get_result(good.id) == good
    assert stage.app.cancel(cancelled.id) == "cancelled"
    stage.relay()
    chores.work()
    service.until_ended("default")
    until(lambda: len(chores.finished) == 2)
    for result in (good, bad, cancelled):
        result.refresh()
    assert (good.return_value, good.attempts) == ([1, 2**60], 1)
    assert good.enqueued_at <= good.started_at == good.last_attempted_at <= good.finished_at
    assert (bad.status, [one.exception_class for one in bad.errors]) == ("FAILED", [ValueError] * 2)
    assert bad.started_at < bad.last_attempted_at and bad.errors[0].traceback.endswith("ValueError: no stock\n")
    assert (cancelled.status, cancelled.attempts) == ("FAILED", 0)
    assert cancelled.errors[0].exception_class is cairn.Interrupted
    with pytest.raises(need("cairn._backend").exceptions.TaskResultDoesNotExist):
        chores.pair.get_result("123")
    with pytest.raises(NotImplementedError, match="keep_results"):
        chores.pair.using(backend="plain").enqueue().refresh()
