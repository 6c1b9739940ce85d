"""`async def` functions, and apps that have only async sessions."""

import asyncio
import concurrent.futures
import contextvars
import math
import sys
import threading
from types import SimpleNamespace

import pytest
from support import need, until
from support.stage import on

import cairn
from cairn import _event_loop, _worker
from cairn._address import address_of
from cairn._consumer import Consumer
from cairn._errors import warn_once
from cairn._event_loop import loop_for
from cairn.testing import run_jobs

ASYNC_SESSIONS = ("sqlalchemy-asyncpg", "sqlalchemy-psycopg_async")


def call(service, name, **kwargs):
    return service.send("default", {"task": name, "kwargs": kwargs})


@on("psycopg", "django")
def test_jobs_run_together_on_one_loop_and_each_has_its_own_job_and_error(stage, service):
    task, seen, all_here = stage.app.tasks(concurrency=40, max_deliveries=2), {}, asyncio.Event()

    @task(name="meet", max_deliveries=1)
    async def meet(number: int):
        seen[number] = asyncio.get_running_loop()
        if len(seen) == 40:
            all_here.set()
        await all_here.wait()
        assert cairn.current_job().body["kwargs"] == {"number": number}
        if number == 1:
            sys.exit(3)
        if number == 2:
            raise asyncio.CancelledError

    jobs = [call(service, "meet", number=number) for number in range(41)]
    stage.work()
    service.until_ended("default")
    assert [job.body["kwargs"]["number"] for job in jobs if job.state != "done"] == [1, 2]
    assert len(set(seen.values())) == 1
    assert service.branches == {}


def test_a_poll_takes_jobs_for_a_share_of_many_idle_threads(stage, service):
    stage.app.queue("orders").handler(concurrency=32, transaction=False)(lambda job: stage.over.wait())
    stage.work()
    until(lambda: service.end_waits() or any(one.get("maxMessages") == 4 for one in service.sent("receive")))
    with service.lock:
        jobs = [service.send("orders", number) for number in range(40)]
    until(lambda: len(service.bodies("orders", "leased")) == 32)
    stage.over.set()
    service.until_ended("orders")
    assert {job.attempts for job in jobs} == {1}


@pytest.mark.parametrize("is_answer_lost", [False, True])
def test_jobs_that_end_together_share_a_call_and_each_learns_its_outcome(
    stage, service, clock, caplog, monkeypatch, is_answer_lost
):
    ends, runs, consumers = [threading.Event() for _ in range(20)], [], []
    start = Consumer.start
    monkeypatch.setattr(Consumer, "start", lambda self: (consumers.append(self), start(self)))

    @stage.app.queue("orders").handler(concurrency=20, transaction=False)
    def handle(job):
        runs.append(job.body)
        (ends[job.body] if job.body < 20 else stage.over).wait()

    jobs = [service.send("orders", number) for number in range(40)]
    stage.work()
    until(lambda: len(runs) == 20)
    # Each of the first eight has a call at once.
    slow = service.hang("receive", times=8)
    for number in range(8):
        ends[number].set()
        slow.until_struck(number + 1)
    jobs[13].state = "cancelled"
    if is_answer_lost:
        service.lose_answer("receive", when=lambda call: len(call.body.get("accept", [])) > 1)
    for end in ends:
        end.set()
    until(lambda: len(consumers[0]._next_accept[0]) == 12)
    slow.end()

    assert service.until_called("release").body["deliveryIds"] == [jobs[13].delivery_id]
    until(lambda: len(service.sent("accept")) == 12 if is_answer_lost else len(runs) == 40)
    assert sorted(len(one["accept"]) for one in service.sent("receive") if "accept" in one) == [1] * 8 + [12]
    assert [job.body for job in jobs[:20] if job.state != "done"] == [13]
    if not is_answer_lost:
        assert service.sent("accept") == []
        assert "may run again" not in caplog.text
    stage.over.set()
    if is_answer_lost:
        until(lambda: len(service.bodies("orders")) == 12)
        service.end_leases()
    service.until_ended("orders")
    assert sorted(runs) == list(range(40))


@on("psycopg", "django")
def test_a_time_limit_a_cancel_and_a_drain_stop_the_coroutine_and_wait_for_its_clean_up(stage, service, clock):
    orders, started, ended = stage.app.queue("orders", max_deliveries=1), [], {}

    @orders.handler(concurrency=4, timeout_seconds=20)
    async def handle(job):
        started.append(job.body)
        try:
            await asyncio.sleep(0 if job.body == "healthy" else 3600)
        except asyncio.CancelledError:
            await asyncio.sleep(0)
            ended[job.body] = jobs[job.body].state
            if job.body != "stubborn":
                raise

    jobs = {item: service.send("orders", item, key=item) for item in ("cancelled", "slow", "stubborn")}
    worker = stage.work(drain_seconds=0)
    until(lambda: len(started) == 3)
    assert orders.cancel("cancelled") == "cancelled"
    clock.advance(11)
    until(lambda: "cancelled" in ended)
    clock.advance(11)
    service.until_ended(service.send("orders", "healthy"), "orders")
    assert ended == {"cancelled": "cancelled", "slow": "leased", "stubborn": "leased"}
    assert all("more than 20 s" in jobs[item].reason for item in ("slow", "stubborn"))
    assert f"at handle ({__file__}:" in jobs["slow"].reason
    jobs["drained"] = service.send("orders", "drained")
    until(lambda: "drained" in started)
    worker.stop()
    until(lambda: "drained" in ended)
    assert (jobs["drained"].state, jobs["drained"].attempts) == ("waiting", 0)


@pytest.mark.parametrize("stops", [False, pytest.param(True, marks=pytest.mark.nightly)], ids=["returns", "stops"])
@on("psycopg", pytest.param("django", marks=pytest.mark.nightly))
def test_a_blocked_loop_is_logged_fails_the_check_and_costs_its_victims_no_attempt(
    stage, service, clock, until_logged, monkeypatch, stops
):
    orders, started, problems = stage.app.queue("orders", max_deliveries=1), [], [""]
    limit, is_watched = None if stops else 20, threading.Event()

    @orders.handler(concurrency=2, timeout_seconds=limit, lease_seconds=40_000)
    async def handle(job):
        started.append(job)
        if job.body == "culprit":
            stage.over.wait()
        await asyncio.sleep(3600 if job in started[:2] else 0)

    # The heartbeat uses the real time. Here, it is overdue as soon as the culprit has begun.
    def wait(beats, seconds):
        is_watched.set()
        until(lambda: beats[0].done() or (len(started) == 2 and not stage.over.is_set()), seconds=math.inf)
        return concurrent.futures.wait(beats, 0)

    monkeypatch.setattr(_event_loop, "wait", wait)
    monkeypatch.setattr(_event_loop, "_BEAT_SECONDS", 0.01)
    victim = service.send("orders", "victim")
    worker = stage.in_thread(lambda stop: _worker.run([orders], None, stop, None, problems.append))
    until(lambda: started and is_watched.is_set())
    culprit = service.send("orders", "culprit")
    until_logged("stage.over.wait()")
    until(lambda: problems[-1].startswith("a call blocks the event loop"))
    if stops:
        worker.stop_event.set()
        until(lambda: victim.state == "waiting" or clock.advance(0.5))
        assert victim.attempts == 0
        return
    clock.advance(21)
    until(lambda: all(job._lease.interruption for job in started))
    stage.over.set()
    service.until_ended("orders")
    # Before Python 3.12, the worker can't tell the culprit from its victims.
    assert (victim.state, culprit.state) == ("done", "failed" if sys.version_info >= (3, 12) else "done")
    until(lambda: clock.advance(0.1) or problems[-1] == "")


def test_a_process_that_was_suspended_reports_no_blocked_loop(monkeypatch, caplog):
    beats, loop = [], SimpleNamespace(call_later=None, call_soon_threadsafe=lambda *_: None)

    # After a suspension, the wait that has spanned it ends first, and the loop then catches up.
    def wait(waiting, seconds):
        if beats and waiting != beats:
            raise SystemExit
        if beats:
            beats[0].set_result(None)
        beats[:] = waiting
        return concurrent.futures.wait(waiting, 0)

    real = _event_loop.wait
    me = threading.get_ident()
    monkeypatch.setattr(_event_loop, "wait", lambda *args: (wait if threading.get_ident() == me else real)(*args))
    monkeypatch.setattr(_event_loop, "blockers", [])
    with pytest.raises(SystemExit):
        _event_loop._watch(loop, me)
    assert (caplog.text, _event_loop.blockers) == ("", [])


@on("psycopg", "django", *ASYNC_SESSIONS)
def test_a_last_step_commits_once_and_not_on_the_loop(stage, service):
    @stage.app.tasks()(name="label")
    async def label():
        loop_thread = threading.current_thread()

        def store(tx=None):
            stage.lib.write(tx, f"on the loop: {threading.current_thread() is loop_thread}")
            if cairn.current_job().attempt == 1:
                raise ValueError("no paper")

        return store

    job = call(service, "label")
    stage.work()
    service.until_ended(job)
    assert (stage.db.items(), job.attempts) == (["on the loop: False"], 2)


@on("psycopg")
@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
def test_an_async_last_step_fails_its_job_and_says_what_to_do(stage, service):
    async def store(tx):
        stage.lib.write(tx, "never")

    @stage.app.tasks(max_deliveries=1)(name="label")
    async def label():
        return store

    job = call(service, "label")
    stage.work()
    service.until_ended(job)
    assert "define a last step with a plain def" in job.reason
    assert stage.db.items() == []


@on(*ASYNC_SESSIONS)
def test_jobs_share_the_apps_only_engine_and_send_through_it(stage, service):
    task, text = stage.app.tasks(concurrency=4, max_deliveries=1), need("sqlalchemy").text
    follow = task(lambda tx, item: None, name="follow")

    @task(name="pick")
    async def pick(item: str):
        async with stage.lib.async_sessions.begin() as tx:
            await tx.execute(text("insert into items values (:item)"), {"item": item})
            await follow.asend(tx, item)
        await follow.asend_now(item)
        follow.send_now(item)

    for item in "abcdef":
        call(service, "pick", item=item)
    stage.work()
    service.until_ended("default")
    assert (service.failed("default"), stage.db.items(), len(stage.outbox())) == ({}, list("abcdef"), 18)
    with stage.app._database._transaction("") as db:
        address, _ = address_of(db)
    assert (address["port"], address["user"], address["ssl"]) == (stage.db.server.port, "postgres", False)


@on("django")
def test_the_orm_of_django_uses_the_thread_of_each_job(stage, service):
    from asgiref.sync import sync_to_async

    both = threading.Barrier(2)

    @stage.app.queue("orders").handler(concurrency=2)
    async def handle(job):
        await sync_to_async(lambda: (both.wait(), stage.lib.write(None, job.body)))()

    for item in "ab":
        service.send("orders", item)
    stage.work()
    service.until_ended("orders")
    assert stage.db.items() == ["a", "b"]


@on("django")
def test_jobs_of_django_share_the_loop_although_asgiref_ignores_its_former_attribute(stage, service, monkeypatch):
    from asgiref.sync import AsyncToSync

    # From 3.12 on, asgiref reads only its thread-local.
    def call_without_attribute(self, original=AsyncToSync.__call__):
        self.main_event_loop = None
        return original(self)

    monkeypatch.setattr(AsyncToSync, "__call__", call_without_attribute)
    loops = []

    @stage.app.queue("orders").handler
    async def handle(job):
        loops.append(asyncio.get_running_loop())

    stage.work()
    service.until_ended(service.send("orders", 1), service.send("orders", 2))
    assert loops == [loop_for("jobs")] * 2


@on("psycopg")
def test_a_test_runs_an_async_function_and_its_last_step(stage):
    @stage.app.tasks()
    async def double(number: int):
        await asyncio.sleep(0)
        return lambda tx: 2 * number

    with stage.lib.begin() as tx:
        double.send(tx, 21)
        assert [job.value for job in run_jobs(stage.app, tx)] == [42]


@on("sqlalchemy-asyncpg")
def test_an_async_test_runs_its_jobs_on_its_own_loop(stage):
    @stage.app.tasks()
    async def look():
        return asyncio.get_running_loop()

    async def test():
        async with stage.lib.async_sessions() as tx:
            await look.asend(tx)
            [job] = await tx.run_sync(lambda session: run_jobs(stage.app, session))
        await tx.bind.dispose()
        assert job.value is asyncio.get_running_loop()

    asyncio.run(test())


def test_an_async_function_that_expects_the_transaction_is_refused():
    async def pick(tx, order):
        pass

    app = cairn.App(cairn.Psycopg("unused"))
    for decorate in (app.tasks(), app.queue("orders").handler(transaction=True)):
        with pytest.raises(TypeError, match="an async function can't have the job's transaction"):
            decorate(pick)


def write_elsewhere(stage, item):
    with stage.lib.other_connection() as other:
        stage.lib.write(other, item)


@on("psycopg", "sqlalchemy")
def test_a_write_that_a_handler_waits_for_in_another_thread_is_refused(stage, service):
    orders = stage.app.queue("orders", max_deliveries=1, dead_letter_queue="orders.dead-letters")

    @orders.handler
    def handle(job, tx):
        asyncio.run(orders.asend_now(1) if job.body == "send" else asyncio.to_thread(write_elsewhere, stage, "never"))

    for body in ("send", "write"):
        service.send("orders", body)
    stage.work()
    service.until_ended("orders")
    assert ["another connection" in reason for reason in service.failed("orders").values()] == [True, True]
    assert (stage.db.items(), stage.outbox()) == ([], [])


@on("psycopg", "sqlalchemy")
def test_a_task_that_a_handler_has_started_may_write_during_and_after_its_job(stage, service, caplog):
    requests, written, tasks = asyncio.Queue(), threading.Semaphore(0), []

    async def write_for_others():
        while item := await requests.get():
            await asyncio.to_thread(write_elsewhere, stage, item)
            written.release()

    def request(item):
        loop_for("jobs").call_soon_threadsafe(requests.put_nowait, item)

    @stage.app.queue("orders", max_deliveries=1, dead_letter_queue="orders.dead-letters").handler
    def handle(job, tx):
        tasks.append(asyncio.run_coroutine_threadsafe(write_for_others(), loop_for("jobs")))
        request("during")
        until(lambda: written.acquire(blocking=False) or tasks[0].done())

    warn_once.cache_clear()
    service.send("orders", 1)
    stage.work()
    service.until_ended("orders")
    # One of these gets the job's former connection from the pool.
    for item in ["after"] * 5 + [None]:
        request(item)
    tasks[0].result()
    assert (service.failed("orders"), sorted(stage.db.items())) == ({}, ["after"] * 5 + ["during"])
    assert caplog.text.count("in a task or thread that it has started") == 1


@on("psycopg", "sqlalchemy")
def test_a_task_that_outlives_its_job_may_write_at_least_once(stage, service):
    contexts = []

    def write_on_purpose():
        with cairn.at_least_once():
            write_elsewhere(stage, "after")

    stage.app.queue("orders").handler(lambda job, tx: contexts.append(contextvars.copy_context()))
    worker = stage.work()
    service.until_ended(service.send("orders", 1))
    worker.stop()
    # One of these gets the job's former connection from the pool.
    for _ in range(5):
        contexts[0].run(write_on_purpose)
    assert stage.db.items() == ["after"] * 5
