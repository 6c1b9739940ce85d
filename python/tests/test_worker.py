"""A worker's ordinary day."""

from support import until
from support.stage import LIBRARIES, on


@on(*LIBRARIES, "psycopg-url", "django-pool", "sqlalchemy on mariadb", "django on mariadb")
def test_commits_a_jobs_row_and_its_send_once(stage, service):
    orders, receipts = stage.app.queue("orders", str), stage.app.queue("receipts", str)

    @orders.handler
    def handle(job, tx=None):
        stage.lib.write(tx, job.body)
        stage.lib.send(receipts, tx, job.body)
        if job.attempt == 1 and job.body == "b":
            raise ValueError("no paper")

    with stage.lib.begin() as tx:
        for item in "abc":
            stage.lib.send(orders, tx, item)
    stage.relay()
    stage.work()
    service.until_ended("orders")
    assert stage.db.items() == ["a", "b", "c"]
    assert sorted(stage.outbox()) == [("receipts", item, {}) for item in "abc"]


def test_renews_a_lease_after_a_third_of_it(stage, service, clock):
    started = []
    stage.app.queue("orders").handler(lambda job, tx: (started.append(job), stage.over.wait()))
    service.send("orders", "a")
    stage.work()
    until(lambda: started)
    clock.advance(10)
    assert service.until_called("extend").body["leaseSeconds"] == 30


def test_the_command_ends_at_sigterm(stage, service):
    service.send("orders", "a")
    worker = stage.start('app.queue("orders").handler(lambda job, tx: lib.write(tx, job.body))', "-m", "cairn", "jobs")
    service.until_ended("orders")
    worker.signal()
    assert worker.wait() == 0
    assert stage.db.items() == ["a"]
