"""A worker that can't work says why, and ends if only a restart can help."""

import contextlib
import contextvars
import signal
import sys
import threading
import types
import uuid

import pytest
from support import until
from support.stage import on

import cairn
from cairn import _pulse, _worker


def test_says_that_threads_hang_and_ends_only_when_all_have_for_a_minute(stage, service, clock, until_logged):
    orders, started = stage.app.queue("orders", max_deliveries=1), []

    @orders.handler(concurrency=2, timeout_seconds=5)
    def handle(job, tx):
        started.append(job.body)
        if job.body == "hangs":
            stage.over.wait()

    def hang():
        count = len(started)
        job = service.send("orders", "hangs")
        until(lambda: len(started) > count)
        clock.advance(6)
        service.until_ended(job)

    worker = stage.work(drain_seconds=0)
    for _ in range(3):
        hang()
    until_logged("orders lacks 1 of its 2 threads")
    clock.advance(61)
    until_logged("orders lacks 1 of its 2 threads", 2)
    service.until_ended(service.send("orders", "healthy"))
    hang()
    until(lambda: not worker.thread.is_alive() or clock.advance(1))
    with pytest.raises(RuntimeError, match="handlers of orders hang"):
        worker.join()


def test_ends_if_all_handlers_without_a_transaction_hang_and_starts_none_beside_them(stage, service, clock):
    orders, started = stage.app.queue("orders", max_deliveries=1), []
    options = {"timeout_seconds": 5, "lease_seconds": 40_000, "transaction": False}
    orders.handler(**options)(lambda job: (started.append(job.body), stage.over.wait()))
    for item in "ab":
        service.send("orders", item)
    worker = stage.work(drain_seconds=0)
    until(lambda: started)
    until(lambda: worker.stop_event.is_set() or clock.advance(1))
    with pytest.raises(RuntimeError, match="handlers of orders hang"):
        worker.join()
    assert started == ["a"]
    assert "more than 5 s" in service.failed("orders")["a"]


def test_goes_on_if_a_handler_that_hung_returns(stage, service, clock, until_logged):
    started, back = [], threading.Event()
    orders = stage.app.queue("orders", max_deliveries=2)
    orders.handler(timeout_seconds=5)(lambda job, tx: (started.append(job), back.wait()))
    job = service.send("orders", "a")
    worker = stage.work()
    for count in (1, 2):
        until(lambda: service.end_delays() or len(started) == count)  # noqa: B023
        clock.advance(6)
    until_logged("lacks 1 of its 1 threads")
    back.set()
    service.until_ended(job, service.send("orders", "b"))
    clock.advance(120)
    service.until_ended(service.send("orders", "c"))
    worker.stop()


def test_has_a_thread_again_for_each_handler_that_returns(stage, service, clock, until_logged):
    started, back = [], threading.Event()
    orders = stage.app.queue("orders", max_deliveries=1)

    @orders.handler(concurrency=2, timeout_seconds=5)
    def handle(job, tx):
        started.append(job.body)
        if job.body != "healthy":
            (back if job.body == "returns" else stage.over).wait()

    stage.work(drain_seconds=0)
    for count, bodies in [(2, ["hangs", "returns"]), (4, ["hangs", "hangs"])]:
        jobs = [service.send("orders", body) for body in bodies]
        until(lambda: len(started) == count)  # noqa: B023
        clock.advance(6)
        service.until_ended(*jobs)
    until_logged("orders lacks")
    back.set()
    service.until_ended(service.send("orders", "healthy"))


@on("django")
def test_ends_if_the_callbacks_of_all_commits_hang(stage, service, clock, until_logged):
    from django.db import transaction

    hanging = threading.Event()
    hang = lambda: (hanging.set(), stage.over.wait())  # noqa: E731
    stage.app.queue("orders").handler(timeout_seconds=5)(lambda job: transaction.on_commit(hang))
    service.send("orders", "a")
    worker = stage.work(drain_seconds=0)
    until(hanging.is_set)
    until(lambda: not worker.thread.is_alive() or clock.advance(1))
    until_logged("lacks 1 of its 1 threads")
    with pytest.raises(RuntimeError, match="handlers of orders hang"):
        worker.join()


@pytest.mark.parametrize(
    ("transaction", "seconds", "text"),
    [(True, 10, "has kept its transaction open for 10 s"), (False, 900, "has run message m1 for 15 minutes")],
)
def test_the_log_and_the_check_warn_of_a_handler_that_may_hang(
    stage, service, clock, caplog, capsys, monkeypatch, tmp_path, transaction, seconds, text
):
    def check():
        with contextlib.suppress(SystemExit):
            _pulse.check([], [])
        return capsys.readouterr().out

    def run(stop):
        with _pulse.pulse([], ["orders"]) as report:
            _worker.run([orders], None, stop, 0, report)

    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setattr(_pulse, "_FRESH_SECONDS", 3600)
    orders, started = stage.app.queue("orders"), threading.Event()
    orders.handler(transaction=transaction, lease_seconds=40_000)(lambda *_: (started.set(), stage.over.wait()))
    service.send("orders", "a")
    stage.in_thread(run)
    until(started.is_set)
    clock.advance(seconds - 1)
    clock.until_pauses(10)
    until(lambda: check() == "the worker is healthy\n")
    clock.advance(2)
    until(lambda: check().startswith(f"the worker is healthy\nwarning: a handler of orders {text}"))
    assert caplog.text.count(text) == 1


@on("psycopg")
def test_says_that_its_database_is_silent(stage, service, clock, until_logged):
    stage.app.queue("orders").handler(lambda job, tx: None)
    with stage.lib.begin() as tx:
        tx.execute("lock table cairn.cairn_databases")
        stage.work()
        service.until_called("status")
        for count in (1, 2):
            clock.advance(31)
            until_logged("orders has waited for its database", count)
    service.until_ended(service.send("orders", "a"))


def test_names_the_lease_and_pythons_lock_if_a_lease_ends_unrenewed(stage, service, until_logged):
    stage.app.queue("orders").handler(lambda job, tx: job.attempt == 1 and service.end_leases())
    service.send("orders", "a")
    stage.work()
    until_logged("(the GIL): raise lease_seconds")
    service.until_ended("orders")


@pytest.mark.parametrize("queues", [["orders"], ["orders", "mails"]])
@on("psycopg")
def test_idle_threads_give_up_their_connections_at_a_limit(stage, service, queues):
    role = f"limited_{uuid.uuid4().hex}"
    stage.db.query(f"create role {role} login connection limit 1 in role pg_read_all_data, pg_write_all_data")
    app = cairn.App(cairn.Psycopg(f"{stage.db.url}?user={role}"))
    for name in queues:
        app.queue(name, max_deliveries=1).handler(concurrency=2)(lambda job, tx: stage.lib.write(tx, job.body))
    stage.work(app)
    for item, name in zip("ab", queues * 2):
        job = service.send(name, item)
        # This ends the long polls.
        until(lambda: job.state == "done" or service.end_waits())  # noqa: B023
    assert stage.db.items() == ["a", "b"]


@on("psycopg")
def test_after_a_refused_connection_an_idle_thread_frees_that_of_its_check(stage, service, caplog):
    role = f"limited_{uuid.uuid4().hex}"
    stage.db.query(f"create role {role} login connection limit 0 in role pg_read_all_data, pg_write_all_data")
    app = cairn.App(cairn.Psycopg(f"{stage.db.url}?user={role}"))
    app.queue("orders").handler(lambda job, tx: None)
    stage.work(app)
    until(lambda: "cannot consume from orders" in caplog.text)
    stage.db.query(f"alter role {role} connection limit 1")
    until(lambda: service.sent("receive"))
    until(lambda: not stage.db.query(f"select 1 from pg_stat_activity where usename = '{role}'"))


def test_a_job_that_may_have_killed_a_worker_runs_beside_no_last_attempt_of_any_queue(stage, service):
    running, overlaps = set(), []

    def handle(job, tx):
        running.add(job.body)
        if job.body != "fresh":
            # By then, the other queues have asked for jobs again.
            polls = len(service.sent("receive"))
            until(lambda: len(service.sent("receive")) > polls + 3 or service.end_waits())
            overlaps.append(running - {job.body, "fresh"})
        running.discard(job.body)

    for name in ("orders", "mails", "reports"):
        stage.app.queue(name, max_deliveries=2).handler(concurrency=2, lease_seconds=2)(handle)
        service.send(name, name, attempts=1).has_lost_lease = True
    stage.work()
    service.until_ended(service.send("orders", "fresh"))
    until(lambda: all(job.state == "done" for job in service.jobs) or service.end_waits())
    assert overlaps == [set()] * 3


WAITS = """
import sys
orders = app.queue("orders")
@orders.handler
def handle(job, tx):
    print("begins")
    sys.stdin.readline()
    lib.write(tx, job.body)
"""


def test_drains_although_its_signal_comes_twice(stage, service):
    service.send("orders", "a")
    worker = stage.start(WAITS + "cairn._worker._SAME_SIGNAL_SECONDS = 600", "-m", "cairn", "jobs")
    worker.until_said("begins")
    worker.signal()
    worker.until_said("the worker stops")
    worker.signal()
    print(file=worker.process.stdin, flush=True)
    assert (worker.wait(), stage.db.items()) == (0, ["a"])


def test_a_later_signal_ends_the_drain(stage, service):
    service.send("orders", "a")
    worker = stage.start(WAITS + "cairn._worker._SAME_SIGNAL_SECONDS = 0", "-m", "cairn", "jobs")
    worker.until_said("begins")
    worker.signal(signal.SIGINT)
    worker.until_said("the worker stops")
    worker.signal(signal.SIGINT)
    assert worker.wait() == -signal.SIGINT


def test_the_command_ends_although_an_executor_of_a_handler_still_works(stage, service):
    source = """
    import concurrent.futures, logging, threading
    logging.getLogger().addHandler(logging.NullHandler())
    cairn._worker._LAST_CALLS_SECONDS = 60

    orders = app.queue("orders")
    @orders.handler
    def handle(job, tx):
        print("begins")
        concurrent.futures.ThreadPoolExecutor().submit(threading.Event().wait).result()
    """
    job = service.send("orders", "a")
    worker = stage.start(source, "-m", "cairn", "jobs", "--drain-seconds", "0")
    worker.until_said("begins")
    worker.signal()
    assert (worker.wait(), job.state, job.attempts) == (0, "waiting", 0)
    assert "gives back a job of orders" in worker.output


def test_the_command_exits_with_an_error_when_all_handlers_hang(stage, service):
    source = """
    import threading
    cairn._consumer._HUNG_SECONDS = 0
    app.queue("orders").handler(timeout_seconds=0.01)(lambda job, tx: threading.Event().wait())
    """
    for item in "ab":
        service.send("orders", item)
    worker = stage.start(source, "-m", "cairn", "jobs")
    assert worker.wait() == 1
    assert "must be restarted: handlers of orders hang" in worker.output


@on()
def test_what_a_job_binds_to_its_context_reaches_its_own_failure_and_no_later_job(stage, service, monkeypatch):
    user, scopes, seen = contextvars.ContextVar("user", default=None), [], []

    @contextlib.contextmanager
    def isolation_scope():
        scopes.append("open")
        yield
        scopes[-1] = "closed"

    def handle(job, tx=None):
        seen.append((user.get(), list(scopes)))
        user.set(job.body)
        if job.body == "alice":
            raise cairn.Reject("no stock")

    monkeypatch.setitem(sys.modules, "sentry_sdk", types.SimpleNamespace(isolation_scope=isolation_scope))
    monkeypatch.setattr(cairn.log, "filters", [lambda record: record.exc_info and seen.append(user.get())])
    stage.app.queue("orders").handler(handle)
    for name in ("alice", "bob"):
        service.send("orders", name)
    stage.work()
    service.until_ended("orders")
    assert seen == [(None, ["open"]), "alice", (None, ["closed", "open"])]


@on("psycopg", "sqlalchemy-psycopg2", "django", "sqlalchemy on mariadb")
def test_the_locks_of_a_handler_that_hangs_end_at_its_time_limit(stage, service, clock):
    stage.db.query("insert into items values ('new')")
    hanging = threading.Event()

    def handle(job, tx=None):
        stage.lib.execute(tx, f"update items set item = 'attempt {job.attempt}'")
        if job.attempt == 1:
            hanging.set()
            stage.over.wait()

    stage.app.queue("orders").handler(timeout_seconds=5)(handle)
    job = service.send("orders", "a")
    stage.work()
    until(hanging.is_set)
    clock.advance(6)
    service.until_ended(job)
    assert stage.db.items() == ["attempt 2"]


def test_ends_if_handlers_that_hang_have_all_connections_of_the_pool(new_stage, service, clock):
    stage, hanging = new_stage("sqlalchemy", pool_size=1, max_overflow=0, pool_timeout=0.01), threading.Event()
    stage.app.queue("orders").handler(timeout_seconds=5)(lambda job, tx: (hanging.set(), stage.over.wait()))
    service.send("orders", "a")
    worker = stage.work(drain_seconds=0)
    until(hanging.is_set)
    until(lambda: not worker.thread.is_alive() or clock.advance(1))
    with pytest.raises(RuntimeError, match="no connection"):
        worker.join()
