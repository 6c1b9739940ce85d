"""Whatever a handler does, its rows and its sends commit once, or not at all. `careless_handlers.py` has them."""

import re
import sys
from importlib.machinery import PathFinder
from importlib.util import find_spec

import pytest
from support import missing, need
from support.shop import Shop
from support.stage import LIBRARIES, on

import cairn

DONE = None
ENDED = "(?i:has ended or failed|has ended:|closed transaction|can't execute queries|connection is closed|forbidden)"
COMMITTED = f"must not commit|{ENDED}"
OTHER = "another connection"
LOST = "ended without a commit"

IN_MYSQL = {
    "driver_autocommit": ENDED,
    "sql # done\ncommit": "must not run COMMIT",
    "sql --\n-- Empty it\n--\ntruncate notes": "must not run TRUNCATE",
    "sql /*! commit */": "must not run COMMIT",
    "sql /*!40000 alter table notes disable keys */": "must not run ALTER",
    "sql analyze local table notes": "must not run ANALYZE",
    "sql check tables notes": "must not run CHECK",
    "sql start/**/transaction": "must not run START",
    "sql set @a = 0, autocommit = 1": "must not run SET",
    "sql set local autocommit = on": "must not run SET",
    "sql do 1; commit": "must not run COMMIT",
    "sql set statement max_statement_time = 1 for truncate notes": "must not run TRUNCATE",
    "other_sql load data infile 'missing' into table items": "another connection",
    "sql update notes statement set statement .note = 'thanks for it; start' where false": DONE,
    "sql set autocommit = 0": DONE,
    "sql do '; commit', \"; commit\" /* ; commit */ -- ; commit": DONE,
}

IN_POSTGRES = {
    "sql begin; explain analyze delete from notes; rollback": "must not run ROLLBACK",
    "sql select '\\'; commit": "must not run COMMIT",
    "sql select '; end', E'\\'; end', $a$ $$; end $a$ as \"; end\" -- ; end": DONE,
    'other_sql copy "items" from stdin': "another connection",
    "sql do $$ begin null; end $$": DONE,
    "sql create function one() returns int begin atomic select 1; end": DONE,
    "sql create function two() returns int begin atomic select 2; end; rollback": "must not run ROLLBACK",
    "other_sql with one as (select 1) -- Book it\ninsert into items values ('never')": "another connection",
    "other_sql with a as (select 1) merge into items using a on true when matched then delete": "another connection",
}


def ends_of(library, is_postgres):
    """What each handler's dead letter says."""
    is_django, has_sessions = library.startswith("django"), library.startswith("sqlalchemy")
    has_psycopg2 = is_postgres and (library.endswith("psycopg2") or not find_spec("psycopg"))
    ends = {
        "savepoints": DONE,
        "caught_error": ENDED if is_postgres else DONE,
        "commit": "must not commit|forbidden",
        "caught_commit": "must not run COMMIT",
        "caught commit": "must not commit|forbidden",
        "caught plain_rollback": ENDED,
        "sql_commit": "must not run COMMIT",
        "driver_commit": COMMITTED,
        **({"isolation_level": "must not turn autocommit on"} if has_psycopg2 else {"driver_loop": COMMITTED}),
        "rollback": ENDED,
        "sql_rollback": "must not run ROLLBACK",
        "driver_rollback": ENDED,
        "ddl": DONE if is_postgres else "must not run CREATE",
        "close": ENDED,
        "other_write": OTHER,
        "caught_write": OTHER,
        "other_sql select 1; insert into items values ('never')": OTHER,
        "other_sql select '; insert'": DONE,
        "other_read": DONE,
        "coroutine": "not be async",
        "generator": "no generator",
        "function": "returned a method",
        "exit": r"^SystemExit\(3\)",
        "fork": DONE,
        "pool": DONE,
        **(IN_POSTGRES if is_postgres else IN_MYSQL),
    }
    if not has_sessions:
        ends.update(other_bytes=OTHER, **({"other_composed": OTHER} if is_postgres else {}))
    if is_postgres:
        ends.update(deferred="foreign key", **({} if is_django else {"thread": DONE, "late_error": LOST}))
    if is_django:
        ends.update(on_commit=DONE, lost_at_end="no paper", open_block="inside a block of atomic")
    else:
        ends.update(other_send=OTHER)
    if library == "psycopg":
        ends.update({"caught commit_in_savepoint": "must not commit", "other_stream": OTHER})
        ends.update(raised_rollback="^Rollback", open_block="OutOfOrder")
    if has_sessions:
        ends.update(ends_of_sessions(is_postgres))
    # They would commit what an earlier handler has left in a connection.
    return {**ends, "tea": DONE, "coffee": DONE, "milk": DONE}


def ends_of_sessions(is_postgres):
    return {
        "connection_commit": "must not commit",
        # A Connection of SQLAlchemy 1.4 has no commit().
        **({"connection_loop": COMMITTED} if hasattr(need("sqlalchemy.engine").Connection, "commit") else {}),
        "late_close": "transaction is closed",
        "listener_error": ENDED if is_postgres else DONE,
        "listener_deadlock": ENDED,
        "listener_driver": ENDED,
        "listener_write": OTHER,
        "listeners": DONE,
        "listener_rollback": ENDED,
        "second_flush": ENDED,
        "flush_commit": "must not commit",
        "late_flush": ENDED,
        "engine_listener": LOST,
        "other_session": "another session",
        "other_session_closed": "another session",
        "other_session_late": "another session",
        "other_change never": "another session",
        "other_change never closed": "another session",
        "other_change allowed": DONE,
        "bound_session": DONE,
        "other_session_failed": "no paper",
        "flushes": DONE,
    }


def nightly(*names):
    return [pytest.param(name, marks=pytest.mark.nightly) for name in names]


def notes_after(stage, service, bodies, **env):
    """Runs a worker until these jobs have ended, and returns what they have written into the table of notes."""
    stage.db.query("create table notes (note varchar(100))")
    for body in bodies:
        service.send("orders", body, group="all")
    worker = stage.start("", "-m", "cairn", "careless_handlers", HAS_ODD_POOL="yes", **env)
    service.until_ended("orders")
    # The thread that reads the output may be behind.
    worker.until_said(f"attempt 1 at {list(bodies)[-1]!r}")
    done = sorted(service.bodies("orders", "done"))
    assert stage.db.items() == sorted(body for _, body, _ in stage.outbox()) == done
    return sorted(note for (note,) in stage.db.query("select note from notes")), worker.output


ON_ASYNC = ["sqlalchemy-asyncpg", "sqlalchemy-psycopg_async"]
# Only Debian's mysqlclient can log in to MariaDB.
ON_MYSQL = ["django on mariadb", "sqlalchemy on mysql", "django-mysqldb on mysql", "sqlalchemy-mysqldb on mysql"]
if sys.prefix == "/usr":
    ON_MYSQL += ["django-mysqldb on mariadb", "sqlalchemy-mysqldb on mariadb"]


@pytest.mark.parametrize(
    "name", [*LIBRARIES, "sqlalchemy on mariadb", *nightly("django-pool", "sqlalchemy-psycopg2", *ON_ASYNC, *ON_MYSQL)]
)
def test_a_careless_handler_commits_once_or_never(new_stage, service, name):
    # In this process, PyMySQL may have taken that name. The worker's process needs the real one.
    if "mysqldb" in name and PathFinder.find_spec("MySQLdb") is None:
        missing("MySQLdb")
    stage, library = new_stage(name), name.partition(" on ")[0]
    if stage.db.is_postgres:
        stage.db.query("create table parents (id int primary key)")
        stage.db.query("create table children (id int references parents deferrable initially deferred)")
    ends = ends_of(library, stage.db.is_postgres)

    notes, output = notes_after(stage, service, ends)

    reasons = service.failed("orders")
    assert sorted(reasons) == sorted(body for body, end in ends.items() if end is not DONE)
    assert {body: reason for body, reason in reasons.items() if not re.search(ends[body], reason)} == {}
    assert len(re.findall("^attempt ", output, re.MULTILINE)) == len(ends)
    of_library = {"django": ["on_commit"], "sqlalchemy": ["after_commit", "flushed", "bound"], "psycopg": []}
    assert notes == sorted(["allowed", *of_library[library.partition("-")[0]]])


with_sessions = on("sqlalchemy", *nightly("sqlalchemy on mariadb", "sqlalchemy on mysql"))


@with_sessions
def test_a_listener_of_commits_runs_once_for_each_job_and_not_for_the_workers_own_transactions(stage, service):
    assert notes_after(stage, service, ["audit", "tea"])[0] == ["audit", "audit"]
    assert stage.db.items() == ["audit", "tea"]


@with_sessions
def test_what_an_attempt_leaves_on_a_scoped_session_does_not_reach_the_next_one(stage, service):
    assert notes_after(stage, service, ["hook 1", "hook 2"], IS_SCOPED="yes")[0] == ["hook 1", "hook 2"]
    assert stage.db.items() == ["hook 1", "hook 2"]


@on("sqlalchemy")
@pytest.mark.parametrize("kind", ["hidden", "shared"])
def test_a_worker_refuses_a_scoped_session_that_its_jobs_would_share(stage, kind):
    from sqlalchemy.orm import scoped_session

    usual, shared = scoped_session(stage.lib.sessions), scoped_session(stage.lib.sessions, lambda: "no request")
    app = cairn.App(cairn.SQLAlchemy(shared if kind == "shared" else lambda: usual()))
    app.queue("orders").handler(lambda job, tx: None)
    with pytest.raises(RuntimeError, match="the scoped_session itself"):
        stage.work(app).join()


@on(*LIBRARIES, "sqlalchemy on mariadb", *nightly("django-pool", "django on mariadb", "sqlalchemy on mysql"))
def test_a_handler_that_changes_to_a_tenants_schema_leaves_its_record_and_its_sends_where_the_relay_looks(stage):
    def change_and_send(job, tx):
        stage.lib.execute(tx, "set search_path = tenant" if stage.db.is_postgres else "use tenant")
        stage.lib.send(shop.receipts, tx, "after the change")

    stage.db.query("drop schema if exists tenant")
    stage.db.query("create schema tenant")
    # A migration that runs for each tenant makes such copies.
    for table in ["items", "cairn_transactions", "cairn_outbox"]:
        like = f"(like {table} including all)" if stage.db.is_postgres else f"like {table}"
        stage.db.query(f"create table tenant.{table} {like}")
    shop = Shop(stage)
    job = shop.send("tenant", change_and_send)
    stage.work()
    stage.service.until_ended(job)
    assert (job.state, stage.db.items()) == ("done", ["tenant"])
    assert [body for _, body, _ in stage.outbox()] == ["tenant", "after the change"]
    assert stage.db.query("select outcome from cairn_transactions") == [("committed",)]
    assert stage.db.query("select gtrid from tenant.cairn_transactions") == []
