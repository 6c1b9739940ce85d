"""`cairn-worker`, as a process."""

import os
import signal
import time

import pytest
from support import until
from support.server import refusal

JOBS = """
import cairn
app = cairn.App(cairn.Psycopg("unused"))
orders, receipts = app.queue("orders"), app.queue("receipts")
orders.handler(lambda job, tx: None)
"""


@pytest.mark.parametrize(
    ("args", "text"),
    [
        (["missing:app"], "there is no module missing"),
        (["jobs:orders"], "jobs has no cairn.App named orders"),
        (["jobs:app", "--queues", "orders,receipts"], "receipts has no handler"),
        (["jobs"], "invalid-argument"),
    ],
)
def test_the_command_says_what_is_wrong_and_exits_with_1(python, service, tmp_path, args, text):
    (tmp_path / "jobs.py").write_text(JOBS)
    service.fail("declare", refusal(400, "invalid-argument"))
    command = python("-m", "cairn", *args)
    assert command.wait() == 1
    assert text in command.output
    assert "Traceback" not in command.output


def test_after_sigterm_and_its_drain_the_command_gives_back_a_running_job_and_exits_with_0(stage, service):
    source = """
        import time

        orders = app.queue("orders", max_deliveries=1)
        @orders.handler(lease_seconds=600)
        def handle(job, tx):
            lib.write(tx, job.body)
            if job.body == "hang":
                print("hanging")
                time.sleep(600)
    """
    jobs = [service.send("orders", body) for body in ("tea", "hang", "milk")]
    worker = stage.start(source, "-m", "cairn", "jobs", "--drain-seconds", "0.1")
    worker.until_said("hanging")
    worker.signal()
    assert worker.wait() == 0
    assert [(job.state, job.attempts) for job in jobs] == [("done", 1), ("waiting", 0), ("waiting", 0)]
    assert stage.db.items() == ["tea"]


def test_a_suspect_runs_beside_no_last_attempt_of_another_app_of_the_command(stage, service):
    source = """
        import sys

        other = cairn.App(lib.database)
        app.queue("orders", max_deliveries=2).handler(lambda job, tx: (print("waiting"), sys.stdin.readline()))
        other.queue("mails", max_deliveries=2).handler(concurrency=2, lease_seconds=2)(lambda job, tx: None)
    """
    last = service.send("orders", "last", attempts=1)
    worker = stage.start(source, "-m", "cairn", "jobs:app", "jobs:other")
    worker.until_said("waiting")
    suspect = service.send("mails", "suspect", attempts=1, alone=True)
    until(lambda: suspect.state != "waiting")
    service.until_ended(service.send("mails", "healthy"))
    assert suspect.state == "leased"
    worker.process.stdin.write("\n")
    worker.process.stdin.flush()
    service.until_ended(last, suspect)
    assert (last.state, suspect.state) == ("done", "done")


def test_the_check_says_whether_the_worker_beside_it_can_take_jobs(stage, service, python, tmp_path):
    def says(code, text):
        check = python("-m", "cairn", "--check", TMPDIR=str(tmp_path))
        return check.wait() == code and text in check.output

    assert says(1, "no worker has reported")
    service.fail("receive", refusal(503, "unavailable"), times=1000)
    worker = stage.start(
        "app.queue('orders').handler(lambda job, tx: None)", "-m", "cairn", "jobs", TMPDIR=str(tmp_path)
    )
    worker.until_said("cannot consume")
    until(lambda: says(1, "unavailable"))
    service.end_faults()
    service.until_ended(service.send("orders", "tea"))
    until(lambda: says(0, "healthy"))
    # It leaves its file behind, as a frozen worker does.
    worker.kill()
    os.utime(next(tmp_path.glob("cairn-worker-*")), (0, time.time() - 31))
    assert says(1, "no worker has reported")


TWO_APPS = """
    import time

    other = cairn.App(lib.database)
    app.queue("mails").handler(lambda job, tx: (print("working"), time.sleep(job.body)))
    app.queue("reports").handler(lambda job, tx: None)
    other.queue("bills").handler(lambda job, tx: None)
"""

# Django's command loads no App for a check, so it needs no database.
DJANGO = """
import sys, django.conf, django.core.management
django.conf.settings.configure(INSTALLED_APPS=["cairn"])
django.core.management.execute_from_command_line(["manage.py", "cairn_worker", *sys.argv[1:]])
"""


def age_pulse(folder, queue):
    (path,) = (path for path in folder.glob("cairn-worker-*") if queue in path.read_text())
    os.utime(path, (0, time.time() - 31))


@pytest.mark.parametrize("command", [("-m", "cairn"), ("-c", DJANGO)], ids=["cairn-worker", "manage.py"])
def test_the_check_judges_the_workers_that_it_names(stage, python, tmp_path, command):
    if DJANGO in command:
        pytest.importorskip("django")

    def says(line):
        check = python(*command, "--check", *line.split(), TMPDIR=str(tmp_path))
        assert (check.wait() == 0) == ("is healthy" in check.output)
        return check.output

    def start(line):
        worker = stage.start(TWO_APPS, "-m", "cairn", *line.split(), TMPDIR=str(tmp_path))
        worker.until_said("the worker handles")
        return worker

    mails, *_ = map(start, ["jobs --queues mails", "jobs:app --queues reports", "jobs:other"])
    until(lambda: "healthy" in says("jobs:app jobs:other --queues mails,reports,bills"))
    assert "no worker of shop:app has" in says("shop")
    assert "no worker of" in says("jobs:other --queues mails")

    mails.signal(signal.SIGSTOP)
    os.waitpid(mails.process.pid, os.WUNTRACED)
    age_pulse(tmp_path, "mails")
    for line in ("", "jobs", "jobs:app --queues mails", "--queues mails,reports"):
        assert "has not reported for 30 s" in says(line)
    for line in ("jobs:other", "jobs --queues reports"):
        assert "healthy" in says(line)

    # Its file stays, and must not count against the others, or against its successor.
    mails.kill()
    assert "no worker of mails has" in says("jobs --queues mails,reports")
    assert "healthy" in says("")
    start("jobs --queues mails")
    until(lambda: "healthy" in says("jobs --queues mails"))


def test_a_worker_that_drains_for_long_does_not_count_as_frozen(stage, service, python, tmp_path):
    def start(*args):
        return stage.start(TWO_APPS, "-m", "cairn", "jobs", "--queues", *args, TMPDIR=str(tmp_path))

    service.send("mails", 600)
    old = start("mails", "--drain-seconds", "600")
    old.until_said("working")
    old.signal()
    old.until_said("the worker stops")
    age_pulse(tmp_path, "mails")
    start("reports")
    until(lambda: python("-m", "cairn", "--check", "jobs", TMPDIR=str(tmp_path)).wait() == 0)
