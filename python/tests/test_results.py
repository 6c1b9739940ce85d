"""A job's row in the table of results: its state, progress and value by its id, and its cancel."""

import asyncio
import contextlib
import itertools
import json
import threading
from datetime import datetime, timezone

import pytest
from support import need, until
from support.server import refusal
from support.stage import on

import cairn
from cairn import _results
from cairn.testing import run_jobs, sent_jobs

ALL = ("psycopg", "sqlalchemy", "django", "sqlalchemy on mariadb", "django on mariadb")
MYSQL = pytest.param("sqlalchemy on mysql", marks=pytest.mark.nightly)


@pytest.fixture(autouse=True)
def _quick_looks(monkeypatch):
    monkeypatch.setattr(_results, "_LOOK_EVERY_SECONDS", 0.02)


def tasks_of(stage, **options):
    with stage.lib.begin() as tx:
        cairn.create_outbox(tx or stage.lib.connections["default"])
    return stage.app.tasks(keep_results=True, **options)


def define(stage, task, run, **options):
    """`run` takes the transaction, which is None with Django, and the item."""
    has_tx = stage.lib.database._passes_transaction and options.get("transaction", True)
    function = (lambda tx, item: run(tx, item)) if has_tx else (lambda item: run(None, item))
    return task(function, **{"name": "pick", **options})


def finish(stage, service):
    stage.relay()
    stage.work()
    service.until_ended("default")


@on(*ALL)
def test_a_row_follows_its_job_and_a_cancel_stops_only_that_job(stage, service):
    go, started = threading.Event(), []

    def run(tx, item):
        started.append(item)
        stage.lib.write(tx, item)
        job = cairn.current_job()
        job.report_progress({"item": item})
        (job.interrupted if item == "running" else go).wait()
        if item == "bad":
            raise ValueError("no stock")
        return {"number": 2**60, "item": "чай"}

    app, pick = stage.app, define(stage, tasks_of(stage, concurrency=2), run, max_deliveries=2)
    good, running, waiting, bad = map(pick.send_now, ("good", "running", "waiting", "bad"))
    assert app.result(good) == cairn.Result(good, "pick", "waiting", 0, None, None, None)
    assert app.cancel(waiting) == "cancelled"
    stage.relay()
    stage.work()
    until(lambda: app.result(good).progress == {"item": "good"} and "running" in started)
    assert (app.result(good).state, app.cancel(running)) == ("running", "cancelled")
    until(lambda: service.jobs[1].state == "done")
    go.set()
    service.until_ended("default")
    until(lambda: app.result(bad).state == "failed")

    value = {"number": 2**60, "item": "чай"}
    assert app.result(good) == cairn.Result(good, "pick", "done", 1, {"item": "good"}, value, None)
    assert (app.result(bad).attempts, app.result(bad).reason) == (2, "ValueError('no stock')")
    assert [app.result(one).state for one in (running, waiting)] == ["cancelled"] * 2
    assert (stage.db.items(), sorted(started)) == (["good"], ["bad", "bad", "good", "running"])
    assert [app.cancel(one) for one in (good, bad, waiting, "é\0")] == ["too-late", "too-late", "cancelled", "none"]
    assert app.result("'; --") is None
    assert (app.result(None), app.cancel(None)) == (None, "none")


@on("psycopg", "sqlalchemy on mariadb")
def test_a_cancel_that_the_worker_has_not_seen_still_stops_the_commit(stage, service, monkeypatch):
    monkeypatch.setattr(_results.ResultRow, "look", lambda *_: None)

    def run(tx, item):
        stage.lib.execute(tx, "select count(*) from items")
        stage.lib.write(tx, item)
        if item == "victim":
            stage.in_thread(lambda _: stage.app.cancel(ids[0])).join()

    ids = list(map(define(stage, tasks_of(stage), run).send_now, ("victim", "healthy")))
    finish(stage, service)
    assert ([stage.app.result(one).state for one in ids], stage.db.items()) == (["cancelled", "done"], ["healthy"])


def test_a_result_commits_only_with_its_rows_even_with_progress_under_a_snapshot(new_stage, service):
    stage = new_stage("sqlalchemy", isolation_level="REPEATABLE READ")
    seen = []

    def run(tx, item):
        stage.lib.write(tx, item)
        job = cairn.current_job()
        job.report_progress(job.attempt)
        until(lambda: stage.app.result(job.id).progress == job.attempt)
        return job.attempt

    job = define(stage, tasks_of(stage), run, max_deliveries=2).send_now("tea")
    service.intercept(
        "prepare", lambda *_: seen.append(stage.app.result(job).state) or refusal(400, "invalid-argument")
    )
    finish(stage, service)
    assert (seen, stage.app.result(job).value, stage.db.items()) == (["running"], 2, ["tea"])


def test_a_job_without_a_transaction_has_a_result_and_needs_no_branch(stage, service):
    values = {"plain": [1], "huge": "x" * 2**20, "odd": object()}
    pick = define(stage, tasks_of(stage), lambda tx, item: values[item], transaction=False)
    ids = list(map(pick.send_now, values))
    finish(stage, service)
    plain, huge, odd = map(stage.app.result, ids)
    assert (plain.state, plain.value, service.sent("prepare")) == ("done", [1], [])
    assert (huge.state, odd.state) == ("done", "done")
    assert "more than 1048576 bytes" in huge.reason and "can't be encoded" in odd.reason


@on("psycopg", "sqlalchemy on mariadb")
def test_the_sizes_of_a_body_and_a_result_count_utf_8(stage):
    text, tasks = "页" * 200_000 + "\ud800", tasks_of(stage)
    echo = tasks(lambda tx, text: text, name="echo")
    job = echo.send_now(text)
    with pytest.raises(ValueError, match="a body may have 1048576 bytes"):
        echo.send_now(2 * text)
    [(_, body, options)] = stage.outbox()
    assert (json.loads(body)["kwargs"], len(body) < 2**20) == ({"text": text}, True)
    assert (options["bodyEncoding"], options["contentType"]) == ("utf8", "application/json")
    with stage.lib.begin() as tx:
        run_jobs(stage.app, tx)
    assert stage.app.result(job).value == text


def test_a_job_that_ends_in_a_long_outage_gets_its_result_afterwards(new_stage, service, clock, monkeypatch):
    monkeypatch.setattr(_results, "_TRIES", 2)
    stage = new_stage("psycopg-url", has_gate=True)
    pick = define(stage, tasks_of(stage), lambda tx, item: stage.gate.go_down() or item, transaction=False)
    job = pick.send_now("tea")
    stage.relay()
    stage.work()
    until(lambda: not stage.gate.is_open)
    clock.until_pauses(100)
    stage.gate.is_open = True
    service.until_ended("default")
    assert stage.app.result(job) == cairn.Result(job, "pick", "done", 1, None, "tea", None)


def test_a_job_waits_again_after_a_failure_and_after_a_drain(stage, service):
    def run(tx, item):
        if cairn.current_job().attempt == 1:
            raise OSError("down")
        stage.over.wait()

    job = define(stage, tasks_of(stage), run, retry_delay_seconds=600).send_now("tea")
    stage.relay()
    worker = stage.work(drain_seconds=0)
    until(lambda: stage.app.result(job) == cairn.Result(job, "pick", "waiting", 1, None, None, "OSError('down')"))
    service.end_delays()
    until(lambda: stage.app.result(job).state == "running")
    worker.stop()
    assert stage.app.result(job).state == "waiting"


@on(*ALL, MYSQL)
def test_an_id_is_refused_until_its_job_is_done_or_has_failed(stage, service):
    def run(tx, item):
        stage.lib.write(tx, item)
        assert item != "bad"

    app, pick = stage.app, define(stage, tasks_of(stage), run, max_deliveries=1)
    items = ("good", "bad", "cancelled")
    ids = [pick.options(message_id=item).send_now(item) for item in items]
    assert app.cancel("cancelled") == "cancelled"
    with stage.lib.begin() as tx:
        for one in ids:
            with pytest.raises(ValueError, match=f"the message_id '{one}' belongs to a job"):
                pick.options(message_id=one).send(*[tx][: tx is not None], "second")
        stage.lib.write(tx, "caller")
    finish(stage, service)
    until(lambda: [app.result(one).state for one in ids] == ["done", "failed", "cancelled"])

    for one in ids[:2]:
        pick.options(message_id=one).send_now(f"{one} again")
    assert app.result("bad") == cairn.Result("bad", "pick", "waiting", 0, None, None, None)
    stage.relay()
    service.until_ended("default")
    assert sorted(stage.db.items()) == ["bad again", "caller", "good", "good again"]


@on("psycopg-url", "sqlalchemy on mariadb", "django on mariadb", MYSQL)
def test_only_one_of_several_senders_gets_an_id(stage):
    pick, sent, start = define(stage, tasks_of(stage), stage.lib.write), [], threading.Barrier(4)
    # With Django, this is a send outside any block.
    send = "send_now" if stage.lib.database._passes_transaction else "send"

    def send_all(_):
        for number in range(10):
            start.wait(60)
            with contextlib.suppress(ValueError):
                sent.append(getattr(pick.options(message_id=number), send)("tea"))

    for thread in [stage.in_thread(send_all) for _ in range(4)]:
        thread.join()
    assert sorted(sent) == [str(number) for number in range(10)]
    assert stage.db.query(f"select count(*) from {stage._prefix}cairn_outbox") == [(10,)]


@on("sqlalchemy on mariadb", MYSQL)
def test_a_send_that_has_not_committed_holds_up_neither_a_worker_nor_another_sender(
    stage, service, monkeypatch, caplog
):
    pick = define(stage, tasks_of(stage), stage.lib.write)
    pick.send_now("tea")
    stage.relay()
    # The next attempt deletes expired rows, and so locks the oldest of the others.
    pick.send_now("rice")
    monkeypatch.setattr(_results, "_attempts", itertools.count())
    with stage.lib.begin() as tx:
        pick.send(tx, "milk")
        stage.work()
        service.until_ended("default")
        pick.send_now("sugar")
    assert (stage.db.items(), len(stage.outbox()), "cannot delete" in caplog.text) == (["tea"], 3, False)


@on("psycopg", "sqlalchemy on mariadb")
def test_a_cancel_that_would_leave_a_group_waiting_is_refused(stage, monkeypatch):
    app, pick, now = stage.app, define(stage, tasks_of(stage), stage.lib.write), _results._now
    options = ({"group": "g", "delay_seconds": 600}, {"group": "g"}, {"delay_seconds": 600})
    both, *others = (pick.options(**one).send_now("tea") for one in options)
    with pytest.raises(ValueError, match="would still hold up its group"):
        app.cancel(both)
    assert (app.result(both).state, list(map(app.cancel, others))) == ("waiting", ["cancelled"] * 2)
    monkeypatch.setattr(_results, "_now", lambda later_seconds=0: now(later_seconds + 600))
    assert app.cancel(both) == "cancelled"


def test_a_call_raises_if_it_can_not_work_by_id(stage, service):
    task = tasks_of(stage)
    kept, plain = (
        define(stage, task, stage.lib.write),
        define(stage, task, stage.lib.write, name="a", keep_results=False),
    )
    for send in (kept.options(key=1), kept.options(deduplication_id=1), plain):
        for call in (stage.app.result, stage.app.cancel):
            with pytest.raises(ValueError, match="can't be found by its id"):
                call(send.send_now("tea"))
    job = kept.send_now("tea")
    stage.relay()
    for call in (kept.cancel, lambda key: kept.outcome(key, 0)):
        with pytest.raises(ValueError, match="is a job's id, and not its key"):
            call(job)
    assert (kept.cancel(2), stage.app.result(job).state) == ("none", "waiting")


@on("psycopg", "sqlalchemy on mariadb")
def test_a_job_that_expires_has_failed_even_after_an_attempt(stage, service, monkeypatch):
    def states_after(seconds):
        with monkeypatch.context() as patch:
            patch.setattr(_results, "_now", lambda later_seconds=0: now(later_seconds + seconds))
            return [app.result(one).state for one in (tried, delayed, of_queue)]

    app, now = stage.app, _results._now
    task = tasks_of(stage, message_ttl_seconds=3000, retry_delay_seconds=9000)
    pick = define(stage, task, lambda tx, item: 1 / 0)
    tried = pick.options(ttl_seconds=1000).send_now("tea")
    stage.relay()
    service.jobs[0].fields["enqueuedAt"] = datetime.now(timezone.utc).isoformat()
    worker = stage.work()
    until(lambda: app.result(tried).reason)
    worker.stop()
    delayed, of_queue = pick.options(ttl_seconds=1000, delay_seconds=1000).send_now("tea"), pick.send_now("tea")
    assert states_after(500) == ["waiting", "waiting", "waiting"]
    assert states_after(1500) == ["failed", "waiting", "waiting"]
    assert states_after(2500) == ["failed", "failed", "waiting"]
    monkeypatch.setattr(_results, "_now", lambda later_seconds=0: now(later_seconds + 3500))
    assert app.result(of_queue) == cairn.Result(of_queue, "pick", "failed", 0, None, None, "the job has expired")
    assert app.cancel(of_queue) == "too-late"


def test_other_jobs_need_no_table(stage, service):
    task = stage.app.tasks()
    plain = define(stage, task, stage.lib.write, name="plain")
    kept = define(stage, task, stage.lib.write, keep_results=True)
    ids = [plain.send_now("a"), kept.options(key=1).send_now("b"), kept.options(deduplication_id=1).send_now("c")]
    with pytest.raises(Exception, match="table of results is missing"):
        kept.send_now("d")
    finish(stage, service)
    assert (stage.db.items(), [job.fields["messageId"] for job in service.jobs]) == (["a", "b", "c"], ids)


@on("psycopg", "sqlalchemy on mariadb")
def test_rows_expire_a_week_after_their_job_was_due(stage, service, monkeypatch):
    pick, now = define(stage, tasks_of(stage), stage.lib.write), _results._now
    monkeypatch.setattr(_results, "_now", lambda later_seconds=0: now(later_seconds - 8 * 86_400))
    old, delayed = pick.send_now("old"), pick.options(delay_seconds=2 * 86_400, message_id="é 1").send_now("delayed")
    monkeypatch.setattr(_results, "_now", now)
    monkeypatch.setattr(_results, "_attempts", itertools.count())
    assert (stage.app.result(old), stage.app.result(delayed).state) == (None, "waiting")
    stage.db.query(f"delete from {stage._prefix}cairn_outbox")
    pick.send_now("new")
    finish(stage, service)
    assert stage.db.query(f"select count(*) from {stage._prefix}cairn_results") == [(2,)]


@on("psycopg", "sqlalchemy")
def test_a_row_and_a_cancel_are_part_of_the_transaction_and_the_kit_knows_them(stage):
    def run(tx, item):
        cairn.current_job().report_progress(item)
        return 1 / item

    app, pick = stage.app, define(stage, tasks_of(stage), run)
    with pytest.raises(KeyError), stage.lib.begin() as tx:
        good, cancelled, bad = (pick.send(tx, item) for item in (2, 4, 0))
        assert (app.result(good), app.cancel(cancelled, tx)) == (None, "cancelled")
        assert [job.options for job in sent_jobs(app, tx)] == [{}] * 3
        assert [job.value for job in run_jobs(app, tx, limit=1)] == [0.5]
        with pytest.raises(ZeroDivisionError):
            run_jobs(app, tx)
        assert app.result(good, tx) == cairn.Result(good, "pick", "done", 1, 2, 0.5, None)
        assert [app.result(one, tx).state for one in (cancelled, bad)] == ["cancelled", "failed"]
        raise KeyError
    assert app.result(good) is None


@pytest.mark.parametrize("driver", ["psycopg", "asyncpg"])
def test_an_async_send_has_a_row(new_stage, driver):
    need(driver)
    stage = new_stage("psycopg" if driver == "psycopg" else "sqlalchemy")
    pick = define(stage, tasks_of(stage), stage.lib.write).options(message_id="tea-1")

    async def send():
        if driver == "psycopg":
            async with await need("psycopg").AsyncConnection.connect(stage.db.url) as tx:
                return await pick.asend(tx, "tea")
        url = stage.db.url.replace("postgresql:", "postgresql+asyncpg:")
        engine = need("sqlalchemy.ext.asyncio").create_async_engine(url)
        try:
            async with engine.begin() as tx:
                return await pick.asend(tx, "tea")
        finally:
            await engine.dispose()

    job = asyncio.run(send())
    with pytest.raises(ValueError, match="belongs to a job"):
        asyncio.run(send())
    assert asyncio.run(stage.app.aresult(job)).state == "waiting"
    with pytest.raises(TypeError, match="this call (can join only|needs your transaction's AsyncSession)"):
        asyncio.run(stage.app.acancel(job, "no transaction"))
    assert asyncio.run(stage.app.acancel(job)) == "cancelled"


@on("sqlalchemy-asyncpg", "sqlalchemy-psycopg_async")
def test_an_async_read_and_cancel_join_the_transaction_of_a_request(stage):
    pick = define(stage, tasks_of(stage), lambda tx, item: None)

    async def request():
        async with stage.lib.async_sessions() as tx:
            job = await pick.asend(tx, "tea")
            assert (await stage.app.aresult(job, tx)).state == "waiting"
            await tx.commit()
            for end, state in ((tx.rollback, "waiting"), (tx.commit, "cancelled")):
                assert await stage.app.acancel(job, tx) == "cancelled"
                await end()
                assert (await stage.app.aresult(job)).state == state
            with pytest.raises(TypeError, match=r"await asend\(\), aresult\(\) or acancel\(\)"):
                stage.app.cancel(job, tx)
        await tx.bind.dispose()

    asyncio.run(request())


@pytest.mark.parametrize(("of_queue", "of_function"), [({"max_deliveries": 1}, {}), ({}, {"max_deliveries": 1})])
def test_a_stuck_job_has_no_last_attempt_and_waits_until_it_is_cancelled(stage, service, of_queue, of_function):
    last = []

    def run(tx, item):
        last.append(cairn.current_job().is_last_attempt)
        raise ValueError("no stock")

    job_id = define(stage, tasks_of(stage, **of_queue), run, **of_function).send_now("tea")
    stage.relay()
    [job] = service.jobs
    job.fields["group"] = "order"
    stage.work()
    for attempts in (1, 2):
        until(lambda n=attempts: (result := stage.app.result(job_id)).attempts == n and result.state != "running")
        assert stage.app.result(job_id).state == "waiting"
        job.due_at = 0 if attempts == 1 else job.due_at
    assert last == [False, False]
    assert stage.app.cancel(job_id) == "cancelled"
