"""Crons, and what becomes of them in a deployment."""

import datetime

import pytest
from support import until
from support.server import refusal
from support.stage import on

import cairn

NIGHTLY = "python-cron.nightly"


def version(stage, crons, runs):
    """An application that has these crons."""
    app = cairn.App(stage.lib.database)
    reports = app.queue("reports", str)
    reports.handler(lambda job, tx: runs.append(job.body))
    for name, cron in crons.items():
        reports.cron(name, cron, name, time_zone="Europe/Berlin")
    return app


def start(stage, app):
    polls = len(stage.service.sent("status"))
    worker = stage.work(app)
    until(lambda: len(stage.service.sent("status")) > polls)
    return worker


def crons_in(service):
    return {key.partition(".")[2]: timer["cron"] for (_, key), timer in list(service.timers.items())}


def until_with_minutes(clock, condition):
    until(lambda: condition() or clock.advance(20))


def test_a_function_and_a_queue_get_their_ticks(stage, service, until_logged):
    runs = []
    app = version(stage, {"nightly": "0 3 * * *"}, runs)
    app.tasks()(lambda tx, days=7: runs.append(days), name="säubern", cron="@hourly")
    start(stage, app)
    assert service.timers["reports", NIGHTLY]["timeZone"] == "Europe/Berlin"
    assert service.timers["default", "python-cron.säubern"]["timeZone"] == "UTC"
    for timer in list(service.timers):
        service.until_ended(service.fire(*timer))
    assert runs == ["nightly", 7]
    until_logged("the crons of reports are nightly (0 3 * * *, Europe/Berlin)")


def test_a_cron_has_arguments_and_all_workers_write_the_same_body(stage, service, python):
    runs = []
    task = stage.app.tasks()

    def report(tx, day, *, full=False):
        runs.append((day, full))

    task(report, cron="@daily", args=[datetime.date(2030, 1, 2)])
    task(report, name="full", every_seconds=60, kwargs={"day": None, "full": True})
    start(stage, stage.app)
    for timer in list(service.timers):
        service.until_ended(service.fire(*timer))
    assert runs == [(datetime.date(2030, 1, 2), False), (None, True)]
    for options, text in [
        ({"args": [1]}, "no effect without cron"),
        ({"cron": "@daily", "args": "day"}, "must be a list"),
        ({"cron": "@daily", "kwargs": {"day": 1, "other": 2}}, "can't take these arguments"),
    ]:
        with pytest.raises(TypeError, match=text):
            task(report, name="wrong", **options)

    source = """import cairn; task = cairn.App(cairn.Psycopg("unused")).tasks()
task(lambda tx, tags: None, name="f", cron="@daily", args=[set("abcdefgh")]); print(task.queue._crons.timers)"""
    assert python("-c", source, PYTHONHASHSEED="1").lines() == python("-c", source, PYTHONHASHSEED="2").lines()


def test_a_start_sets_what_has_changed_and_removes_only_its_own_kind(stage, service, clock):
    start(stage, version(stage, {"same": "0 1 * * *", "moved": "0 2 * * *", "gone": "0 3 * * *"}, [])).stop()
    service.timers["reports", "python-cron.manual"] = {"key": "python-cron.manual", "cron": "manual", "message": {}}
    start(stage, version(stage, {"same": "0 1 * * *", "moved": "0 4 * * *"}, [])).stop()
    assert crons_in(service) == {"same": "0 1 * * *", "moved": "0 4 * * *", "manual": "manual"}
    assert len(service.sent("set_timer")) == 4
    start(stage, version(stage, {}, []))
    assert crons_in(service) == {"manual": "manual"}


def test_an_old_worker_that_restarts_removes_no_cron_for_good_and_none_that_is_due_soon(stage, service, clock):
    new = {"nightly": "0 3 * * *", "soon": "0 4 * * *", "moved": "0 5 * * *"}
    start(stage, version(stage, new, []))
    soon = datetime.datetime.fromtimestamp(clock.time() + 100, datetime.timezone.utc)
    service.timers["reports", "python-cron.soon"]["dueAt"] = soon.isoformat()
    start(stage, version(stage, {"moved": "0 6 * * *"}, [])).stop()
    assert crons_in(service) == {"soon": "0 4 * * *", "moved": "0 6 * * *"}
    service.fail("list_timers", refusal(503, "unavailable"))
    until_with_minutes(clock, lambda: crons_in(service) == new)


def test_a_worker_leaves_the_tick_of_an_unknown_cron_to_a_newer_one(stage, service, clock):
    old_runs, new_runs = [], []
    start(stage, version(stage, {}, old_runs))
    start(stage, version(stage, {"nightly": "0 3 * * *"}, [])).stop()
    tick = service.fire("reports", NIGHTLY)
    service.until_called("release")
    service.until_ended(service.send("reports", "healthy", headers=tick.fields["headers"]))
    start(stage, version(stage, {"nightly": "0 3 * * *"}, new_runs))
    service.until_ended(tick)
    assert (old_runs, new_runs, tick.attempts) == (["healthy"], ["nightly"], 1)


def test_a_tick_that_no_worker_wants_ends_its_cron_even_without_the_right_to_list(stage, service, clock):
    service.fail("list_timers", refusal(403, "forbidden"), times=1000)
    runs = []
    start(stage, version(stage, {"nightly": "0 3 * * *"}, runs)).stop()
    start(stage, version(stage, {}, runs))
    tick = service.fire("reports", NIGHTLY)
    service.until_called("release")
    assert crons_in(service)
    clock.advance(301)
    service.until_ended(tick)
    assert (crons_in(service), runs, tick.state) == ({}, [], "done")


def test_a_worker_does_not_start_with_a_cron_that_could_never_run(stage, service):
    service.fail("set_timer", refusal(400, "invalid-argument", "timeZone is not known"))
    with pytest.raises(ValueError, match="the cron nightly is wrong.*timeZone is not known"):
        stage.work(version(stage, {"nightly": "0 3 * * *"}, [])).join()
    app = version(stage, {}, [])
    app.queue("unhandled").cron("nightly", "@daily")
    with pytest.raises(ValueError, match="unhandled has no handler"):
        stage.work(app).join()
    assert service.sent("receive") == []


def test_refuses_a_wrong_cron_at_its_definition():
    app = cairn.App(cairn.Psycopg("dbname=unused"))
    reports = app.queue("reports", str)
    reports.cron("taken", "*/15 0-23/12 1,31 JAN-DEC MON#2", "")
    for name, cron, body, text in [
        ("a", "0 3 * *", "", "needs five fields"),
        ("a", "daily", "", "needs five fields"),
        ("a", "0 24 * * *", "", "the hour of the cron a must be from 0 to 23"),
        ("a", "0 3 0 * *", "", "the day of the month"),
        ("a", "@daily", 17, "body must be str"),
        ("a", "@daily", "x" * 20_000, "at most 16384 bytes"),
        ("taken", "@daily", "", "has a cron taken already"),
    ]:
        with pytest.raises((TypeError, ValueError), match=text):
            reports.cron(name, cron, body)
    with pytest.raises(TypeError, match="missing a required argument: 'order'"):
        app.tasks()(lambda tx, order: None, cron="@daily")


def test_a_cron_is_set_again_if_only_its_time_zone_or_its_body_has_changed(stage, service, clock):
    for time_zone, body in [("UTC", "a"), ("Europe/Berlin", "a"), ("Europe/Berlin", "b")]:
        app = cairn.App(stage.lib.database)
        reports = app.queue("reports", str)
        reports.handler(lambda job, tx: None)
        reports.cron("nightly", "0 3 * * *", body, time_zone=time_zone)
        start(stage, app).stop()
        timer = service.timers["reports", NIGHTLY]
        assert (timer["timeZone"], timer["message"]["body"]) == (time_zone, f'"{body}"')


def test_an_old_worker_that_keeps_running_leaves_the_crons_of_a_new_one_alone(stage, service, clock):
    start(stage, version(stage, {"old": "0 3 * * *"}, []))
    start(stage, version(stage, {"old": "0 3 * * *", "new": "0 4 * * *"}, [])).stop()
    before = len(service.calls)

    def rounds():
        return sum(call.step == "list_timers" and "cursor" not in call.query for call in service.calls[before:])

    until_with_minutes(clock, lambda: rounds() >= 2)
    assert crons_in(service) == {"old": "0 3 * * *", "new": "0 4 * * *"}


@on("django")
def test_with_django_the_default_zone_is_that_of_the_settings(stage, service):
    from django.test import override_settings

    task = stage.app.tasks()
    task(lambda: None, name="local", cron="0 3 * * *")
    task(lambda: None, name="named", cron="0 3 * * *", time_zone="UTC")
    with override_settings(TIME_ZONE="America/New_York"):
        start(stage, stage.app).stop()
    assert [timer["timeZone"] for timer in service.timers.values()] == ["America/New_York", "UTC"]


def test_an_interval_is_a_cron_in_seconds(stage, service):
    task = stage.app.tasks()
    task(lambda tx: None, name="poll", every_seconds=30)
    inbox = stage.app.queue("inbox", str)
    inbox.handler(lambda job, tx: None)
    inbox.cron("inbox", body="all", every_seconds=90)
    for wrong in [{"every_seconds": 0}, {"every_seconds": "30"}, {"every_seconds": 30, "cron": "@daily"}]:
        with pytest.raises((TypeError, ValueError), match="every_seconds"):
            task(lambda tx: None, name="wrong", **wrong)
    start(stage, stage.app)
    assert crons_in(service) == {"poll": "@every 30s", "inbox": "@every 90s"}
