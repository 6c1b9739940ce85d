"""The jobs that a worker finishes without a transaction, in the redo log."""

from support import until
from support.stage import LIBRARIES, on

from cairn import Reject


def records(stage):
    rows = stage.db.query("select jobs from cairn_transactions where outcome = 'finished' order by decided_at")
    return [jobs.split() for (jobs,) in rows]


@on(*LIBRARIES, "sqlalchemy on mariadb")
def test_a_backlog_shares_a_record_which_the_stop_writes(stage, service, monkeypatch):
    monkeypatch.setattr("cairn._finished._WAIT_SECONDS", 60)
    service.keeps_log = True

    @stage.app.queue("mails").handler(transaction=False)
    def handle(job):
        if job.body == "wrong":
            raise Reject("no such address")

    for body in ("a", "wrong", "b"):
        service.send("mails", body, identity=body)
    worker = stage.work()
    service.until_ended("mails")
    worker.stop()
    assert records(stage) == [["a", "b"]]


def test_jobs_go_on_while_their_record_fails_and_it_follows_later(stage, service, monkeypatch, until_logged):
    monkeypatch.setattr("cairn._finished._WAIT_SECONDS", 0.05)
    service.keeps_log = True
    stage.db.query("alter table cairn_transactions add constraint refusal check (outcome <> 'finished')")
    stage.app.queue("mails").handler(transaction=False)(lambda job: None)
    stage.work()
    service.send("mails", "a", identity="a")
    until_logged("cannot add finished jobs to the redo log")
    service.until_ended(service.send("mails", "b", identity="b"))
    stage.db.query("alter table cairn_transactions drop constraint refusal")
    until(lambda: records(stage) == [["a", "b"]])


def test_a_database_with_the_store_gets_no_record(stage, service):
    stage.app.queue("mails").handler(transaction=False)(lambda job: None)
    worker = stage.work()
    service.until_ended(service.send("mails", "a"))
    worker.stop()
    assert records(stage) == []
