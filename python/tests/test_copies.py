"""A worker takes jobs only while its database has a relay for this store, and is not a copy."""

import json

import pytest
from support import until
from support.databases import DATABASE_ID
from support.shop import Shop
from support.stage import on

pytestmark = pytest.mark.usefixtures("clock")

SESSION = f"db-{DATABASE_ID}"


def expect_no_receive(service):
    """Waits for two more rounds of checks."""
    before = len(service.calls)
    until(lambda: len(service.calls) > before + 2)
    assert {call.step for call in service.calls[before:]}.isdisjoint(["receive", "next"])


@pytest.mark.parametrize("sql", ["drop table cairn_databases", "delete from cairn_databases"])
def test_a_worker_says_that_the_relay_has_never_run_and_begins_when_it_does(stage, service, until_logged, sql):
    stage.db.query("create table cairn.kept as select * from cairn_databases")
    stage.db.query(sql)
    shop = Shop(stage)
    shop.send("tea")
    stage.work()
    until_logged("the relay has never run for this database")
    until_logged("start `cairn relay`")
    assert service.calls_of("receive") == []
    stage.db.query("drop table if exists cairn_databases; alter table kept rename to cairn_databases")
    shop.expect_handled("tea")


@on("django", "sqlalchemy on mariadb")
def test_a_worker_takes_no_job_on_a_copy_of_the_database_or_from_another_store(stage, service, clock, until_logged):
    shop = Shop(stage, max_deliveries=1)
    shop.send("tea")
    service.sessions[SESSION] = 2
    stage.work()
    until_logged("another copy of this database")
    expect_no_receive(service)
    assert shop.attempts == []

    stage.db.query("update cairn_databases set turn = 2")
    shop.expect_handled("tea")

    until(lambda: service.calls[-1].step == "receive")
    service.sessions[SESSION] = 3
    clock.advance(11)
    until_logged("another copy of this database", 2)
    expect_no_receive(service)

    service.store_id, service.sessions = "store-2", {}
    until_logged("the service's store has changed")
    expect_no_receive(service)


def home_of(db):
    """As a relay notes it."""
    if db.is_postgres:
        [(table, database_id, server)] = db.query(
            "select 'cairn_databases'::regclass::oid::text, oid::text,"
            " (date_part('epoch', pg_postmaster_start_time()) * 1e6)::bigint::text"
            " from pg_database where datname = current_database()"
        )
    else:
        table, database_id = "", db.name
        [(server,)] = db.query("select concat(@@hostname, ':', @@port, ' ', uuid_short() >> 24)")
    return {"table": table, "databaseId": database_id, "database": db.name, "server": server, "addresses": ["db:1"]}


@on("psycopg", "django", "sqlalchemy on mariadb")
def test_a_worker_takes_no_job_away_from_its_home_but_knows_that_after_a_restart(stage, service, clock, until_logged):
    def note(home):
        stage.db.query("update cairn_databases set home = %s", json.dumps(home))
        clock.advance(11)

    def noted():
        return json.loads(stage.db.query("select home from cairn_databases")[0][0])

    def is_reported(count):
        until_logged("`cairn database adopt --delete-jobs --database URL`", count)

    home, shop = home_of(stage.db), Shop(stage, max_deliveries=1)
    note({**home, "server": "another"})
    shop.send("tea")
    stage.work()
    is_reported(1)
    assert service.calls_of("receive") == []

    note(home)
    shop.expect_handled("tea")
    assert len(noted()["addresses"]) == 2
    note({**noted(), "server": "before the restart"})
    shop.send("milk")
    shop.expect_handled("tea", "milk")

    until(lambda: service.calls[-1].step == "receive")
    note({**noted(), "databaseId": "another", "database": "production"})
    is_reported(2)
    note({"table": "none", "databaseId": "", "database": "", "server": "", "addresses": [], "actual": home})
    until_logged("Give it a service of its own")


@on("psycopg", "sqlalchemy on mariadb")
@pytest.mark.parametrize(("variable", "name"), [("CAIRN_ENVIRONMENT", "production"), ("NODE_ENV", "test")])
def test_a_worker_with_a_name_takes_jobs_only_from_a_database_of_that_name_wherever_it_is(
    stage, service, clock, until_logged, monkeypatch, variable, name
):
    monkeypatch.setenv(variable, name)
    home, shop = home_of(stage.db), Shop(stage, max_deliveries=1)
    stage.db.query("update cairn_databases set home = %s", json.dumps({**home, "name": "staging"}))
    shop.send("tea")
    stage.work()
    until_logged(f'belongs to the environment "staging", not to "{name}"')
    assert service.calls_of("receive") == []

    stage.db.query("update cairn_databases set home = %s", json.dumps({**home, "server": "another", "name": name}))
    shop.expect_handled("tea")


@pytest.mark.parametrize(("variable", "value"), [("CAIRN_IS_ORIGINAL", "1"), ("CAIRN_ENVIRONMENT", "my shop")])
def test_a_wrong_variable_stops_the_start(stage, monkeypatch, variable, value):
    monkeypatch.setenv(variable, value)
    Shop(stage)
    with pytest.raises(ValueError, match=variable):
        stage.app.run()


def test_a_worker_with_a_backlog_notices_a_copy_too(stage, service, clock, until_logged):
    def become_a_copy(job, tx):
        service.sessions[SESSION] = 2
        clock.advance(11)

    shop = Shop(stage, max_deliveries=1)
    shop.send("a"), shop.send("b", become_a_copy), shop.send_all("c", "d")
    stage.work()
    until(lambda: "c 1" in shop.attempts or len(service.calls_of("session")) > 2)
    assert shop.attempts == ["a 1", "b 1"]
    until_logged("another copy of this database")
    stage.db.query("update cairn_databases set turn = 2")
    shop.expect_handled(*"abcd")


def test_a_recovery_between_the_two_reads_of_a_check_is_not_taken_for_a_copy(stage, service, caplog):
    def recover_first(call, proceed):
        stage.db.query("update cairn_databases set turn = 2")
        service.sessions[SESSION] = 2
        return proceed()

    service.intercept("session", recover_first)
    shop = Shop(stage)
    shop.send("tea")
    stage.work()
    shop.expect_handled("tea")
    assert "copy" not in caplog.text


def test_a_check_leaves_no_record_and_a_branch_is_named_after_its_database_and_its_record(stage, service):
    shop = Shop(stage)
    shop.send("tea")
    stage.work()
    shop.expect_handled("tea")
    [(gtrid, outcome)] = stage.db.query("select gtrid, outcome from cairn_transactions")
    assert (gtrid[:-24], outcome) == (DATABASE_ID, "committed")
    assert list(service.branches) == [f"1129467393.{gtrid}."]


@on()
def test_a_jobs_commit_waits_for_the_disk_even_if_its_handler_has_turned_that_off(stage):
    stage.db.query(
        """create function note() returns trigger language plpgsql as $$ begin
            insert into settings values (current_setting('synchronous_commit')); return null;
        end $$;
        create table settings (value text);
        create constraint trigger note after insert on items initially deferred for each row execute function note()"""
    )
    shop = Shop(stage)
    shop.send("tea", lambda job, tx: stage.lib.execute(tx, "set synchronous_commit = off"))
    stage.work()
    shop.expect_handled("tea")
    assert stage.db.query("select value from settings") == [("on",)]
