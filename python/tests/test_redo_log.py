"""The commit records of a database that keeps a redo log."""

import pytest
from support.stage import LIBRARIES, on

from cairn._health import CHECK_EVERY_SECONDS

EVERYWHERE = (*LIBRARIES, "sqlalchemy on mariadb", "django on mariadb")
ON = "alter table {}cairn_transactions add jobs text, add sent text"
# The first example of the page for other languages, and its digest.
MARKED = {"messageId": "order-7", "headers": {"cairn-job": "Zk3xw1Qe9aBc"}}
DIGEST = "8469aa40afb791a8e906"


def logs(stage, prefix=""):
    return stage.db.query(f"select jobs, sent from {prefix}cairn_transactions where outcome = 'committed'")


@on(*EVERYWHERE)
def test_names_the_job_as_it_has_arrived_and_commits_while_the_log_is_turned_off(stage, service):
    stage.db.query(ON.format(""))

    def write(job, tx=None):
        job.headers.clear()
        if job.body == "second":
            stage.db.query("alter table cairn_transactions drop jobs, drop sent")
        stage.lib.write(tx, job.body)

    stage.app.queue("orders", str).handler()(write)
    stage.work()
    service.until_ended(service.send("orders", "first", **MARKED))
    assert logs(stage) == [(DIGEST, None)]
    second = service.send("orders", "second")
    service.until_ended(second)
    assert (stage.db.items(), second.attempts) == (["first", "second"], 1)


@pytest.mark.parametrize("name", ["psycopg", "sqlalchemy", "sqlalchemy on mariadb"])
def test_a_running_worker_notices_the_log_in_its_own_schema(new_stage, name, service, clock):
    schema = "it's 100% `my`: own"
    stage = new_stage(name, schema=schema)
    prefix = f'"{schema}".' if stage.db.is_postgres else f"`{schema.replace('`', '``')}`."
    stage.app.queue("orders").handler()(lambda job, tx: None)
    stage.work()
    service.until_ended(service.send("orders", "before"))
    stage.db.query(ON.format(prefix))
    clock.advance(CHECK_EVERY_SECONDS + 1)
    # The worker's call may have been waiting since before the check was due.
    service.until_ended(service.send("orders", "meanwhile"))
    service.until_ended(service.send("orders", "after", **MARKED))
    assert {(None, None), (DIGEST, None)} <= set(logs(stage, prefix))


def test_a_last_step_is_logged_at_the_time_of_its_record(stage, service):
    stage.db.query(ON.format(""))

    def last_step(tx):
        stage.lib.execute(tx, "insert into items select clock_timestamp()")

    stage.app.queue("orders").handler(transaction=False)(lambda job: last_step)
    stage.work()
    service.until_ended(service.send("orders", "a", **MARKED))
    assert stage.db.query("select jobs, decided_at > item::timestamptz from cairn_transactions, items") == [
        (DIGEST, True)
    ]
