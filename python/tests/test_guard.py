"""The guard costs a correct handler nothing: no snapshot, no query, no refusal, and no clash with a tracer."""

import dataclasses
import traceback
from contextlib import suppress

import pytest
from support import need
from support.stage import LIBRARIES, on

from cairn._statements import ending_in, statements_of


def handle(stage, handler, *bodies):
    """Gives each job one attempt, and returns the reasons of those that have failed."""
    stage.app.queue("orders", max_deliveries=1).handler(lambda job, tx=None: handler(job.body, tx))
    for body in bodies or ["tea"]:
        stage.service.send("orders", body)
    stage.work()
    stage.service.until_ended("orders")
    return stage.service.failed("orders")


@on()
def test_a_handler_that_waits_holds_no_snapshot(stage):
    need("psycopg")
    held = []

    def look(body, tx):
        (pid,) = stage.lib.execute(tx, "select pg_backend_pid()")
        held.extend(stage.db.query(f"select state, backend_xmin from pg_stat_activity where pid = {pid}"))

    assert handle(stage, look) == {}
    assert held == [("idle in transaction", None)]


@on("sqlalchemy-psycopg2")
def test_postgresql_refuses_a_commit_that_goes_directly_to_psycopg2(stage):
    def commit(body, tx):
        stage.lib.write(tx, body)
        tx.connection().connection.commit()

    assert "must not commit" in handle(stage, commit)["tea"]
    assert stage.db.items() == []


@on("sqlalchemy", "sqlalchemy-psycopg2", "sqlalchemy on mariadb")
def test_a_flush_and_a_listener_of_the_commit_cost_no_query(stage):
    from sqlalchemy import Column, String, event, orm

    class Item(orm.declarative_base()):
        __tablename__ = "items"
        item = Column(String, primary_key=True)

    statements = []

    def add(body, tx):
        tx.add(Item(item=body))
        event.listen(tx, "before_commit", lambda _: tx.add(Item(item="audit")))
        event.listen(tx.connection(), "before_cursor_execute", lambda *args: statements.append(args[2].split()[0]))

    assert handle(stage, add) == {}
    assert sorted(stage.db.items()) == ["audit", "tea"]
    # The last two end the guard's mark, and write the commit record.
    assert statements in (["INSERT", "INSERT", end, "insert"] for end in ("release", "close"))


@on("sqlalchemy")
def test_a_result_may_load_its_attributes_through_the_session(stage):
    @dataclasses.dataclass(init=False)
    class Total:
        cents: int

        def __init__(self, tx):
            self.tx = tx

        def __getattr__(self, name):
            return stage.lib.execute(self.tx, "select 250")[0]

    stage.app.queue("orders").handler(keep_results=True)(lambda job, tx: Total(tx))
    job = stage.service.send("orders", "tea", key="tea")
    stage.work()
    stage.service.until_ended(job)
    assert job.result["value"] == '{"cents": 250}'


@on("sqlalchemy")
def test_a_sessions_listeners_hear_of_a_rollback_after_its_commit_has_begun(stage):
    from sqlalchemy import event

    heard = []

    def refuse_record(body, tx):
        stage.lib.execute(tx, "alter table cairn.cairn_transactions add check (outcome <> 'committed') not valid")
        for name in ("before_commit", "after_commit", "after_rollback"):
            event.listen(tx, name, lambda _, name=name: heard.append(name))

    assert "violates check" in handle(stage, refuse_record)["tea"]
    assert heard == ["before_commit", "after_rollback"]


@on("sqlalchemy on mariadb")
def test_a_session_may_commit_in_two_phases(stage):
    stage.lib.sessions.configure(twophase=True)
    assert handle(stage, lambda body, tx: stage.lib.write(tx, body)) == {}
    assert stage.db.items() == ["tea"]


@pytest.fixture
def traced(monkeypatch):
    """Wraps each connection as Datadog and New Relic do. It lists the depth of the stack at each commit."""
    psycopg, depths = need("psycopg"), []

    class Traced(need("wrapt").ObjectProxy):
        def commit(self):
            return self.__wrapped__.commit()

        def rollback(self):
            return self.__wrapped__.rollback()

        def __enter__(self):
            return self

    class Counting(psycopg.Connection):
        def commit(self):
            depths.append(len(traceback.extract_stack()))
            super().commit()

    connect = psycopg.Connection.connect.__func__
    monkeypatch.setattr(psycopg.Connection, "connect", lambda *args, **more: Traced(connect(Counting, *args, **more)))
    monkeypatch.setattr(psycopg, "connect", psycopg.Connection.connect)
    return depths


@pytest.mark.parametrize("library", [*LIBRARIES, "psycopg-url"])
def test_a_tracers_proxy_changes_nothing(traced, new_stage, library):
    stage, pids = new_stage(library), set()
    receipts = stage.app.queue("receipts")

    def write(body, tx):
        stage.lib.write(tx, body)
        stage.lib.send(receipts, tx, body)
        pids.add(stage.lib.execute(tx, "select pg_backend_pid()")[0])
        if body == "careless":
            raw = tx.connection().connection if library == "sqlalchemy" else tx
            with suppress(Exception):
                (raw or stage.lib.connections["default"].connection).commit()

    items = [f"item {number:02}" for number in range(12)]
    failed = handle(stage, write, *items, "careless")
    assert list(failed) == ["careless"]
    assert "must not commit" in failed["careless"]
    assert stage.db.items() == items
    assert len(pids) <= 2
    # Each job once made the stack deeper.
    assert len(set(traced)) < 6


def with_oracles_driver(new_stage, **options):
    # Its extension in C lacks the plugin for MariaDB's passwords.
    return new_stage("sqlalchemy-mysqlconnector on mariadb", connect_args={"use_pure": True}, **options)


def test_the_guard_runs_no_query_between_a_handlers_statements(new_stage):
    stage, counts = with_oracles_driver(new_stage), []

    def count(body, tx):
        counts.extend(int(stage.lib.execute(tx, "show session status like 'Questions'")[1]) for _ in range(2))

    assert handle(stage, count) == {}
    assert counts[1] - counts[0] == 1


def test_a_send_is_refused_with_the_autocommit_of_oracles_driver(new_stage):
    stage = with_oracles_driver(new_stage, isolation_level="AUTOCOMMIT")
    with pytest.raises(RuntimeError, match="without AUTOCOMMIT"), stage.lib.begin() as tx:
        stage.app.queue("orders").send(tx, "tea")


@pytest.mark.parametrize(
    ("sql", "is_mysql", "ending"),
    [
        ("select 1 /* was: /* old */ select 2; commit; */", False, None),
        ("select 1 /* a /* b /* c */ ; end */ ; end */ ; select 2 /***/", False, None),
        ("/* a /* b */ c */ commit", False, "COMMIT"),
        ("/* a */ select 1; commit /* b */", False, "COMMIT"),
        ("/* a /* b */ commit", True, "COMMIT"),
    ],
)
def test_only_the_comments_of_postgresql_nest(sql, is_mysql, ending):
    assert ending_in(statements_of(sql, None, is_mysql), is_mysql) == ending


TEA = "insert into items values ('tea')"
LOCK, UNLOCK = "select pg_advisory_lock(7)", "select pg_advisory_unlock(7)"


@pytest.mark.parametrize(
    ("library", "statements", "fails"),
    [
        ("django", [LOCK, TEA, UNLOCK], True),
        ("django", [LOCK, TEA, "select pg_advisory_lock(8)", UNLOCK], True),
        ("sqlalchemy on mariadb", ["select get_lock('a', 9)", TEA, "select release_lock('a')"], True),
        ("django", [LOCK, "select * from items", UNLOCK, TEA], False),
        ("django", [TEA, LOCK, "select * from items", UNLOCK], False),
        ("django", ["select pg_advisory_xact_lock(7)", TEA, "select 'pg_advisory_unlock(7)'"], False),
    ],
)
def test_refuses_to_release_a_lock_before_its_rows_commit(new_stage, library, statements, fails):
    stage = new_stage(library)
    failed = handle(stage, lambda body, tx: [stage.lib.execute(tx, sql) for sql in statements])
    assert ("releases a lock before its rows commit" in str(failed)) == fails
    assert stage.db.items() == ([] if fails else ["tea"])
