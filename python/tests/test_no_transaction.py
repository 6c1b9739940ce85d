"""Handlers with `transaction=False`, and their last steps."""

import functools
import threading
from types import SimpleNamespace

import pytest
from support import until
from support.server import refusal
from support.stage import LIBRARIES, on

import cairn
from cairn._contents import watch_contents


def records(stage):
    return stage.db.query("select outcome from cairn_transactions")


@on()
def test_keeps_what_a_failed_attempt_has_committed_and_needs_no_record(stage, service):
    orders, receipts = stage.app.queue("orders", str), stage.app.queue("receipts", str)

    @orders.handler(transaction=False)
    def handle(job):
        with stage.lib.begin() as tx:
            stage.lib.write(tx, f"{job.body} {job.attempt}")
            stage.lib.send(receipts, tx, job.body)
        if job.body == "b" and job.attempt == 1:
            raise ValueError("no paper")

    for item in "abc":
        service.send("orders", item)
    stage.work()
    service.until_ended("orders")
    assert stage.db.items() == ["a 1", "b 1", "b 2", "c 1"]
    assert len(stage.outbox()) == 4
    assert (records(stage), service.branches) == ([], {})


@pytest.mark.parametrize(("fields", "calls_for_each"), [({}, 1), ({"key": "k"}, 2)])
def test_a_backlog_costs_one_call_for_each_job_or_two_with_a_result(stage, service, clock, fields, calls_for_each):
    stage.app.queue("orders").handler(transaction=False)(lambda job: job.body == 9 and stage.over.wait())
    jobs = [service.send("orders", number, **fields) for number in range(10)]
    stage.work()
    until(lambda: jobs[9].state == "leased")
    assert [job.state for job in jobs[:9]] == ["done"] * 9
    assert len(service.sent("receive")) + len(service.sent("accept")) == 1 + 9 * calls_for_each


@on()
def test_a_last_step_commits_once_with_its_result(stage, service):
    orders = stage.app.queue("orders", str)

    def finish(item, tx=None):
        stage.lib.write(tx, item)
        if cairn.current_job().attempt == 1:
            raise ValueError("no paper")
        return item.upper()

    orders.handler(transaction=False, keep_results=True)(lambda job: functools.partial(finish, job.body))
    job = service.send("orders", "a", key="k")
    stage.work()
    service.until_ended(job)
    assert (stage.db.items(), records(stage), job.attempts) == (["a"], [("committed",)], 2)
    assert orders.outcome("k").value == "A"


def test_holds_no_transaction_and_keeps_its_result(stage, service):
    orders = stage.app.queue("orders")
    busy = "select count(*) from pg_stat_activity where datname = current_database() and state like 'idle in%%'"
    orders.handler(transaction=False, keep_results=True)(lambda job: {"open": stage.db.query(busy)[0][0]})
    service.send("orders", "a", key="k")
    stage.work()
    assert orders.outcome("k", 60).value == {"open": 0}


def test_after_a_cancel_or_the_time_limit_no_last_step_runs(stage, service, clock, until_logged):
    orders = stage.app.queue("orders", str, max_deliveries=1)
    started = []

    @orders.handler(transaction=False, concurrency=3, timeout_seconds=20, lease_seconds=30)
    def handle(job):
        started.append(job.body)
        if job.body != "healthy":
            job.interrupted.wait()
        return lambda tx: stage.lib.write(tx, job.body)

    for item in ("cancelled", "slow"):
        service.send("orders", item, key=item)
    stage.work()
    until(lambda: len(started) == 2)
    assert orders.cancel("cancelled") == "cancelled"
    clock.advance(11)
    until_logged("was cancelled")
    clock.advance(11)
    service.until_ended(service.send("orders", "healthy"), "orders")
    assert stage.db.items() == ["healthy"]
    assert "more than 20 s" in service.failed("orders")["slow"]


def hold(stage, service, then=lambda job: None, **options):
    """Starts a worker, and returns its job, its runs, and the event for which its handler now waits."""
    runs, go_on = [], threading.Event()

    @stage.app.queue("orders", max_deliveries=3).handler(transaction=False, concurrency=2, **options)
    def handle(job):
        if job.body == "slow":
            runs.append(job.attempt)
            until(lambda: go_on.is_set() or stage.over.is_set())
            return then(job)

    job = service.send("orders", "slow")
    worker = stage.work(drain_seconds=0)
    until(lambda: runs)
    return SimpleNamespace(job=job, runs=runs, go_on=go_on, worker=worker)


def pass_time(service, clock, seconds, lease_seconds):
    """Each step waits for the renewal of the lease."""
    for _ in range(0, seconds, lease_seconds // 2):
        count = len(service.sent("extend"))
        clock.advance(lease_seconds // 2)
        until(lambda: len(service.sent("extend")) > count and service.jobs[0].due_at >= service.now() + lease_seconds)  # noqa: B023


def test_has_no_time_limit_by_default(stage, service, clock):
    slow = hold(stage, service, lambda job: job.raise_if_interrupted(), lease_seconds=40_000)
    pass_time(service, clock, 2 * 24 * 3600, 40_000)
    slow.go_on.set()
    service.until_ended(slow.job)
    assert (slow.job.state, slow.runs) == ("done", [1])


@pytest.mark.parametrize("has_step", [False, True])
def test_keeps_its_job_after_its_time_limit_and_may_still_succeed(stage, service, clock, until_logged, has_step):
    step = (lambda tx: stage.lib.write(tx, "late")) if has_step else None
    slow = hold(stage, service, lambda job: step, timeout_seconds=5)
    pass_time(service, clock, 120, 30)
    until_logged("stays with its handler until that returns")
    service.until_ended(service.send("orders", "healthy"))
    slow.go_on.set()
    service.until_ended(slow.job)
    assert (slow.job.state, slow.runs, stage.db.items()) == ("done", [1], ["late"] * has_step)


def test_a_handler_that_has_failed_does_not_hang_while_its_job_is_given_back(stage, service, clock, caplog):
    release = service.hang("release")
    slow = hold(stage, service, lambda job: 1 / (job.attempt - 1), timeout_seconds=5)
    slow.go_on.set()
    release.until_struck()
    pass_time(service, clock, 45, 30)
    assert "stays with its handler" not in caplog.text and "lacks 1 of its" not in caplog.text
    release.end()
    until(lambda: service.end_delays() or slow.job.state == "done")


def test_a_handler_that_heeds_its_time_limit_has_not_succeeded(stage, service, clock):
    slow = hold(stage, service, lambda job: job.attempt == 1 and job.interrupted.wait(), timeout_seconds=5)
    slow.go_on.set()
    clock.advance(6)
    service.until_ended(slow.job)
    assert (slow.job.state, slow.runs) == ("done", [1, 2])


@pytest.mark.parametrize(("seconds", "attempts"), [(0, 0), (15, 1)])
def test_a_worker_that_stops_frees_a_job_only_for_after_its_exit(stage, service, clock, seconds, attempts):
    slow = hold(stage, service, timeout_seconds=5)
    pass_time(service, clock, seconds, 30)
    slow.worker.stop()
    assert (slow.job.state, slow.job.attempts, slow.job.due_at) == ("waiting", attempts, service.now() + 5)


def test_a_later_worker_of_the_process_waits_for_a_handler_that_has_outlasted_its_drain(stage, service, clock):
    slow = hold(stage, service)
    slow.worker.stop()
    stage.work()
    until(lambda: service.end_delays() or len(service.sent("release")) > 1 or len(slow.runs) > 1)
    assert slow.runs == [1]
    slow.go_on.set()
    service.until_ended(slow.job)
    assert slow.runs == [1, 1]


def test_by_default_a_worker_that_stops_lets_it_finish_unless_it_is_past_its_limit(stage, service, clock, until_logged):
    task, runs, go_on = stage.app.tasks(concurrency=3, lease_seconds=40_000), [], threading.Event()

    def slow():
        runs.append(cairn.current_job())
        until(lambda: go_on.is_set() or stage.over.is_set())
        return lambda tx: stage.lib.write(tx, "sent")

    task(slow, name="unlimited", transaction=False)
    task(lambda: (runs.append(None), stage.over.wait()), name="limited", transaction=False, timeout_seconds=600)
    task(lambda tx: (runs.append(None), stage.over.wait()), name="guarded")
    unlimited, limited, guarded = (service.send("default", {"task": name}) for name in task._functions)
    worker = stage.work()
    until(lambda: len(runs) == 3)
    worker.stop_event.set()
    until_logged("the worker stops")
    until(lambda: guarded.state == "waiting" or clock.advance(0.5))
    assert (unlimited.state, limited.state, guarded.attempts) == ("leased", "leased", 0)
    clock.advance(3600)
    until(lambda: limited.state == "waiting")
    go_on.set()
    worker.join()
    assert (unlimited.state, limited.attempts, stage.db.items()) == ("done", 1, ["sent"])


def test_a_job_whose_lease_has_ended_waits_for_its_former_run(stage, service, clock):
    slow = hold(stage, service)
    service.end_leases()
    assert service.until_called("release").body["countDelivery"] is False
    assert slow.runs == [1]
    slow.go_on.set()
    service.until_ended(slow.job)


@pytest.mark.parametrize(("limit", "seconds"), [(20, 20), (None, 900)])
def test_a_last_step_has_a_time_limit_of_its_own(stage, service, clock, limit, seconds):
    orders = stage.app.queue("orders", max_deliveries=1)

    @orders.handler(transaction=False, timeout_seconds=limit, lease_seconds=40_000)
    def handle(job):
        clock.advance(seconds - 1)
        return lambda tx: (stage.lib.write(tx, job.body), clock.advance(seconds + (1 if job.body == "late" else -1)))

    for item in ("in time", "late"):
        service.send("orders", item)
    stage.work()
    service.until_ended("orders")
    assert f"more than {seconds} s" in service.failed("orders")["late"]
    assert stage.db.items() == ["in time"]


DEADLOCK = "do $$ begin raise deadlock_detected; end $$"
# The worker repeats no step that changes the variables of its handler, so these steps use globals.
plan = SimpleNamespace()


def failing_step(tx=None):
    plan.stage.lib.write(tx, "stored")
    if plan.faults:
        plan.stage.lib.execute(tx, plan.faults.pop())


def run_steps(stage, service, faults, make_step=lambda job: failing_step):
    """Returns the job, and the attempts in which its handler has run."""
    plan.stage, plan.faults, runs = stage, faults, []
    orders = stage.app.queue("orders", max_deliveries=2)
    orders.handler(transaction=False)(lambda job: runs.append(job.attempt) or make_step(job))
    job = service.send("orders", ["a", "b"])
    stage.work()
    service.until_ended(job)
    return job, runs


@on(*LIBRARIES, "sqlalchemy on mariadb")
def test_after_a_deadlock_or_a_lost_connection_only_the_last_step_runs_again(stage, service, clock):
    faults = ["select pg_terminate_backend(pg_backend_pid())", DEADLOCK]
    if not stage.db.is_postgres:
        faults = ["kill connection_id()", "signal sqlstate '40001' set mysql_errno = 1213"]
    job, runs = run_steps(stage, service, faults)
    assert (job.state, runs, stage.db.items(), faults) == ("done", [1], ["stored"], [])


@pytest.mark.parametrize("faults", [[DEADLOCK] * 4, ["select 1 / 0"]], ids=["four deadlocks", "another error"])
def test_a_last_step_that_fails_for_good_costs_an_attempt(stage, service, clock, faults):
    job, runs = run_steps(stage, service, list(faults))
    assert (job.state, runs, stage.db.items()) == ("done", [1, 2], ["stored"])


def test_a_last_step_waits_until_the_database_is_back(new_stage, service, clock, monkeypatch):
    # A step that has not begun can't have used up an iterator.
    stage, rows = new_stage("psycopg-url", has_gate=True), iter("ab")
    # The database returns when the worker says that the step has failed.
    monkeypatch.setattr(
        cairn.log, "info", lambda text, *_: "last step" in text and setattr(stage.gate, "is_open", True)
    )
    job, runs = run_steps(stage, service, [], lambda job: stage.gate.go_down() or (lambda tx, _=rows: failing_step(tx)))
    assert (job.state, runs, stage.db.items()) == ("done", [1], ["stored"])


@pytest.mark.parametrize("what", ["body", "generator", "object", "nothing"])
def test_a_last_step_that_has_changed_what_its_handler_holds_is_not_repeated_alone(stage, service, clock, what):
    def make_step(job):
        rows = (item for item in "ab") if what == "generator" else ["a", "b"]
        account = SimpleNamespace(total=0)

        def step(tx):
            items = [job.body.pop(), job.body.pop()] if what == "body" else list(rows)
            account.total += 2 * (what == "object")
            plan.stage.lib.write(tx, f"{len(items)} {account.total}")
            failing_step(tx)

        return step

    _, runs = run_steps(stage, service, [DEADLOCK], make_step)
    assert stage.db.items() == ["2 2" if what == "object" else "2 0", "stored"]
    assert runs == ([1] if what == "nothing" else [1, 2])


class Frame:
    """Like a DataFrame, it keeps its items in a private attribute."""

    def __init__(self):
        self._columns = {}

    def __setitem__(self, name, column):
        self._columns[name] = column


class Unbound(Frame):
    """Like a proxy, which passes on every operation, and has no target."""

    __dict__ = property(lambda self: 1 / 0)


@pytest.mark.parametrize(
    ("value", "change"),
    [
        (bytearray(1), lambda value: value.append(1)),
        (Frame(), lambda value: value.__setitem__("price", 2)),
        ({"name": "tea"}, lambda value: value.update(title=value.pop("name"))),
        (Unbound.__new__(Unbound), id),
        ([None] * 200_000, id),
    ],
    ids=["buffer", "frame", "key", "proxy", "large"],
)
def test_a_value_counts_as_changed_if_it_may_hide_a_change(value, change):
    is_unchanged = watch_contents(lambda: value)
    change(value)
    assert not is_unchanged()


def test_repeats_an_accept_that_has_failed(stage, service):
    runs = []
    stage.app.queue("orders").handler(transaction=False)(lambda job: runs.append(job.body))
    service.fail("receive", refusal(503, "unavailable"), when=lambda call: "accept" in call.body)
    service.fail("accept", refusal(503, "unavailable"))
    for item in "ab":
        service.send("orders", item)
    stage.work()
    service.until_ended("orders")
    assert runs == ["a", "b"]


def test_says_that_a_job_may_run_again_and_releases_a_cancelled_one(stage, service, until_logged):
    orders = stage.app.queue("orders")

    @orders.handler(transaction=False)
    def handle(job):
        if job.attempt == 1:
            orders.cancel("k") if job.key else service.end_leases()

    service.send("orders", "a")
    service.send("orders", "b", key="k")
    stage.work()
    until_logged("is done, but may run again")
    service.until_called("release")


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
def test_work_that_nothing_awaits_fails_its_job(stage, service):
    async def later(tx):
        pass

    stage.app.queue("orders", max_deliveries=1).handler(transaction=False)(lambda job: later)
    service.send("orders", "a")
    stage.work()
    service.until_ended("orders")
    assert "not be async" in service.failed("orders")["a"]


def test_refuses_a_wrong_signature_or_option():
    orders = cairn.App(cairn.Psycopg("dbname=unused")).queue("orders")
    with pytest.raises(TypeError, match=r"must take \(job\)"):
        orders.handler(transaction=False)(lambda job, tx: None)
    with pytest.raises(TypeError, match="transaction must be True or False, not 'no'"):
        orders.handler(transaction="no")
