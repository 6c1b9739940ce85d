"""What a worker's commit records say for the redo log."""

import pytest
from support.stage import LIBRARIES, on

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
