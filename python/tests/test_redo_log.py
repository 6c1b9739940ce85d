"""What a worker's commit records say for the redo log."""

from urllib.parse import parse_qsl

import pytest
from support.databases import DATABASE_ID
from support.server import refusal
from support.stage import LIBRARIES, on

from cairn._evidence import Evidence

EVERYWHERE = (*LIBRARIES, "sqlalchemy on mariadb", "django on mariadb")
IDENTITY = "8469aa40afb791a8e906"


def logs(stage, prefix=""):
    return stage.db.query(f"select jobs, sent from {prefix}cairn_transactions where outcome = 'committed'")


@on(*EVERYWHERE)
def test_names_the_job_as_it_has_arrived(stage, service):
    def write(job, tx=None):
        job.headers.clear()
        stage.lib.write(tx, job.body)

    stage.app.queue("orders", str).handler()(write)
    stage.work()
    service.until_ended(service.send("orders", "first", identity=IDENTITY))
    assert logs(stage) == [(IDENTITY, None)]


@pytest.mark.parametrize("name", ["psycopg", "sqlalchemy", "sqlalchemy on mariadb"])
def test_a_worker_waits_for_the_columns_of_the_log(new_stage, name, service, until_logged):
    schema = "it's 100% `my`: own"
    stage = new_stage(name, schema=schema)
    prefix = f'"{schema}".' if stage.db.is_postgres else f"`{schema.replace('`', '``')}`."
    stage.app.queue("orders").handler()(lambda job, tx: None)
    stage.db.query(f"alter table {prefix}cairn_transactions drop jobs")
    stage.work()
    job = service.send("orders", "a", identity=IDENTITY)
    until_logged("upgrade the relay")
    stage.db.query(f"alter table {prefix}cairn_transactions add jobs text")
    service.until_ended(job)
    assert (logs(stage, prefix), job.attempts) == ([(IDENTITY, None)], 1)


def test_a_last_step_is_logged_at_the_time_of_its_record(stage, service):
    def last_step(tx):
        stage.lib.execute(tx, "insert into items select clock_timestamp()")

    stage.app.queue("orders").handler(transaction=False)(lambda job: last_step)
    stage.work()
    service.until_ended(service.send("orders", "a", identity=IDENTITY))
    assert stage.db.query("select jobs, decided_at > item::timestamptz from cairn_transactions, items") == [
        (IDENTITY, True)
    ]


@on("psycopg", "sqlalchemy on mariadb")
def test_a_prepare_says_what_the_database_has_seen_of_the_store(stage, service):
    newest = DATABASE_ID + "aa" * 12
    stage.db.query("update cairn_databases set epoch = 7")
    for gtrid, outcome, day in [(DATABASE_ID + "bb", "committed", 1), (newest, "committed", 2), ("cc", "committed", 3)]:
        stage.db.query(f"insert into cairn_transactions values ('{gtrid}', '{outcome}', '2020-01-0{day}', '', null)")
    stage.app.queue("orders").handler()(lambda job, tx: None)
    stage.work()
    service.until_ended(service.send("orders", "a"))
    service.fail("prepare", refusal(503, "unavailable", "this server must first compare its store with your database"))
    job = service.send("orders", "b")
    service.until_ended(job)

    first, asked, repeated = (dict(parse_qsl(call.headers["Cairn-Evidence"])) for call in service.calls_of("prepare"))
    assert (first["database"], first["epoch"], first["gtrid"]) == (DATABASE_ID, "7", newest)
    assert asked["gtrid"] in service.calls_of("prepare")[0].path
    # The earlier records go only to a server that asks, so no other evidence may count as fresh.
    assert "earlier" not in first and int(first["readMsAgo"]) > 10**12 > int(repeated["readMsAgo"])
    earlier = [one.split(".") for one in repeated["earlier"].split("_")]
    assert [DATABASE_ID + digits for digits, _ in earlier] == [newest, DATABASE_ID + "bb"]
    assert int(earlier[1][1]) - int(earlier[0][1]) == pytest.approx(86_400_000, abs=2)
    assert ("final" in asked, repeated["final"], job.attempts) == (False, "true", 1)


@on("psycopg")
def test_the_evidence_is_read_without_a_scan_of_all_records(stage, service):
    gtrid = f"'{DATABASE_ID}' || left(md5(i::text), 24)"
    rows = f"select {gtrid}, 'committed', now() - i * interval '1 s', '' from generate_series(1, 20000) as i"
    stage.db.query(f"insert into cairn_transactions {rows}")
    stage.db.query("create index if not exists by_age on cairn_transactions (decided_at)")
    stage.db.query("analyze cairn_transactions")
    scans = "select pg_stat_get_xact_tuples_returned('cairn.cairn_transactions'::regclass)"
    with stage.lib.database._transaction("cairn.") as db:
        (before,) = db.execute(scans, {})
        Evidence(None, None).read(db, service.store_id, DATABASE_ID)
        assert db.execute(scans, {})[0] == before
