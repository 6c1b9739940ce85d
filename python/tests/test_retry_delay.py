"""The options `retry_delay_seconds` and `retry_on`."""

import asyncio
import builtins
import math
import sys

import pytest

import cairn

pytestmark = pytest.mark.usefixtures("clock")


def fail(*_):
    raise ValueError("no paper")


def pauses(service):
    return [body.get("delaySeconds", "usual") for body in service.sent("release")]


def test_a_handler_has_its_own_pause_and_still_uses_up_its_attempts(stage, service):
    stage.app.queue("orders", max_deliveries=2).handler(retry_delay_seconds=6.5)(fail)
    job = service.send("orders", "tea")
    stage.work()
    service.until_ended(job)
    assert pauses(service) == [7, 7]
    assert not any("backoff" in body for body in service.sent("release"))
    assert (job.state, job.attempts, "no paper" in job.reason) == ("failed", 2, True)


def test_a_function_has_the_pause_of_its_queue_or_its_own(stage, service):
    task = stage.app.tasks(max_deliveries=1, retry_delay_seconds=5)
    task(lambda tx: fail(), name="inherits").send_now()
    task(lambda: fail(), name="hasty", transaction=False, retry_delay_seconds=0).send_now()
    task(lambda tx: fail(), name="usual", retry_delay_seconds=None).send_now()
    stage.relay()
    stage.work()
    service.until_ended("default")
    assert pauses(service) == [5, 0, "usual"]


def test_a_function_chooses_the_pause_and_its_mistakes_lose_no_job(stage, service, caplog):
    choices = {"fixed": 3, "long": math.inf, "none": None, "wrong": "soon"}
    seen = []

    def choose(job, error):
        seen.append((job.attempt, str(error)))
        return choices[job.body]

    stage.app.queue("orders", max_deliveries=1).handler(retry_delay_seconds=choose)(fail)
    for body in [*choices, "missing"]:
        service.send("orders", body)
    stage.work()
    service.until_ended("orders")
    assert pauses(service) == [3, 43_200, "usual", "usual", "usual"]
    assert seen == [(1, "no paper")] * 5
    assert caplog.text.count("the function for retry_delay_seconds has failed") == 2


@pytest.mark.parametrize(
    ("delay", "text"),
    [
        *[(wrong, "must be a number from 0 to 43200") for wrong in (-1, 43_201, math.nan, True, "60", [1, 2])],
        (lambda attempt: 1, r"must take \(job, error\)"),
        (asyncio.sleep, "must not be async"),
    ],
)
def test_refuses_a_wrong_pause(delay, text):
    app = cairn.App(cairn.Psycopg("unused"))
    for define in (app.tasks, app.tasks("other"), app.queue("orders").handler):
        with pytest.raises((TypeError, ValueError), match=f"retry_delay_seconds {text}"):
            define(retry_delay_seconds=delay)
    with pytest.raises(TypeError, match="give it to the queue's handler"):
        app.queue("mails", retry_delay_seconds=1)


@pytest.mark.parametrize("transaction", [True, False])
def test_only_the_errors_of_retry_on_are_retried(stage, service, transaction):
    errors = {"listed": KeyError(), "derived": TimeoutError(), "other": ValueError("no paper")}
    if sys.version_info >= (3, 11):
        errors["grouped"] = builtins.ExceptionGroup("some", [ValueError(), KeyError()])

    def handle(job, tx=None):
        raise errors[job.body]

    orders = stage.app.queue("orders", max_deliveries=3)
    orders.handler(retry_on=(KeyError, OSError), retry_delay_seconds=0, transaction=transaction)(handle)
    jobs = {name: service.send("orders", name) for name in errors}
    stage.work()
    service.until_ended("orders")
    assert {name: job.attempts for name, job in jobs.items()} == {**dict.fromkeys(errors, 3), "other": 1}
    assert {job.state for job in jobs.values()} == {"failed"}
    # Unlike after `Reject`, the job's group waits for it.
    assert [(body["lastDelivery"], "no paper" in body["reason"]) for body in service.sent("reject")] == [(True, True)]


def test_a_function_has_the_retry_on_of_its_queue_or_its_own(stage, service):
    task = stage.app.tasks(max_deliveries=2, retry_on=())
    for name, options in {"inherits": {}, "own": {"retry_on": ValueError}, "all": {"retry_on": None}}.items():
        task(lambda tx: fail(), name=name, **options).send_now()
    stage.relay()
    stage.work()
    service.until_ended("default")
    assert [job.attempts for job in service.jobs] == [1, 2, 2]
    for wrong in ([OSError], "OSError", OSError(), (int,)):
        with pytest.raises(TypeError, match="retry_on must be a tuple of classes"):
            task(retry_on=wrong)
