"""`cairn-worker --processes`, whose processes may crash, hang and freeze without a cost to other jobs."""

import os
import re
import signal
import sys
from pathlib import Path

import pytest
from support import need, until
from support.stage import on

import cairn

JOBS = """
    import asyncio, ctypes, multiprocessing, os, subprocess, sys, time

    def do(what):
        print(f"{what} in {os.getpid()}.")
        if what == "crash":
            ctypes.string_at(0)
        elif what == "exit":
            os._exit(0)
        elif what in ("freeze", "hang"):
            print(f"program in {subprocess.Popen(['sleep', '600']).pid}.")
            # A call through PyDLL keeps the GIL.
            while True:
                (ctypes.PyDLL if what == "freeze" else ctypes.CDLL)(None).sleep(600)
        elif what == "wait":
            while not os.path.exists("go"):
                time.sleep(0.01)
        elif what == "token":
            print(os.environ["CAIRN_TOKEN"], app._service._token)
        elif what == "pool":
            with multiprocessing.Pool(1) as pool:
                print(multiprocessing.get_start_method(), pool.map(abs, [-17]))

    task = app.tasks(concurrency=8, lease_seconds=int(os.environ.get("LEASE", 600)), retry_on=())
    task(do, name="plain", transaction=False)
    task(do, name="limited", transaction=False, timeout_seconds=0.2, keep_results=True)

    @task(name="strict", timeout_seconds=0.2)
    def strict(tx=None, what=""):
        lib.write(tx, what)
        do(what)

    @task(name="stepped", transaction=False, timeout_seconds=0.2)
    def stepped(what):
        return lambda tx=None: strict(tx, what)

    @task(name="awaiting", timeout_seconds=0.2)
    async def awaiting(what):
        do(what)
        await asyncio.sleep(600)

    task(strict.__wrapped__, name="guarded")
    cairn._worker.DRAIN_SECONDS = cairn._attempt._OPEN_SECONDS = 0

    app.queue("mails").handler(transaction=False, lease_seconds=600)(lambda job: do(job.body))
    if os.path.exists("broken") and multiprocessing.parent_process():
        sys.exit("the application is broken")
"""


def start(stage, line, **env):
    env = {"PYTHONUNBUFFERED": "1", "TMPDIR": str(stage.folder), **env}
    return stage.start(JOBS, "-m", "cairn", "jobs", "--processes", *line.split(), **env)


def send(service, task, what):
    return service.send("default", {"task": task, "kwargs": {"what": what}})


def pids_of(worker, what):
    worker.until_said(f"{what} in ")
    return [int(pid) for pid in re.findall(rf"{what} in (\d+)\.", worker.output)]


def until_gone(*pids):
    """An orphan may stay a zombie."""

    def is_gone(pid):
        try:
            return ") Z " in Path(f"/proc/{pid}/stat").read_text()
        except OSError:
            return True

    until(lambda: all(map(is_gone, pids)))


@pytest.mark.nightly
def test_a_crash_costs_no_other_job_anything(stage, service):
    slow = send(service, "plain", "wait")
    worker = start(stage, "2")
    worker.until_said("wait in")
    crash, *others = send(service, "plain", "crash"), send(service, "plain", "tea"), service.send("mails", "milk")
    service.until_ended(crash, *others)
    (stage.folder / "go").touch()
    service.until_ended(slow)
    assert (crash.state, crash.attempts, "has ended with the signal 11" in crash.reason) == ("failed", 1, True)
    assert [(job.state, job.attempts) for job in (slow, *others)] == [("done", 1)] * 3
    assert [len(pids_of(worker, what)) for what in ("wait", "tea", "milk")] == [1, 1, 1]
    worker.signal()
    assert worker.wait() == 0


@pytest.mark.nightly
def test_a_process_takes_its_queues_in_turn_and_never_has_two_jobs(stage, service):
    first = send(service, "plain", "wait")
    worker = start(stage, "1")
    worker.until_said("wait in")
    jobs = [*(send(service, "plain", "tea") for _ in range(3)), *(service.send("mails", "milk") for _ in range(3))]
    until(lambda: is_healthy(stage))
    assert {job.state for job in jobs} == {"waiting"}
    (stage.folder / "go").touch()
    service.until_ended(first, *jobs)
    assert "tea" in re.findall("(tea|milk) in", worker.output)[:2]
    assert {(body["waitSeconds"], body.get("maxMessages")) for body in service.sent("receive")} == {(0, None)}
    assert service.sent("release") == []


@pytest.mark.nightly
@pytest.mark.parametrize("what", ["hang", "freeze"])
@pytest.mark.parametrize("task", ["limited", "strict", "stepped"])
def test_a_time_limit_ends_the_process_and_its_programs(stage, service, task, what):
    hanging, following = send(service, task, what), send(service, "plain", "tea")
    worker = start(stage, "1 --queues default")
    service.until_ended(hanging, following)
    assert (hanging.state, hanging.attempts, "more than 0.2 s" in hanging.reason) == ("failed", 1, True)
    assert (following.state, following.attempts, stage.db.items()) == ("done", 1, [])
    until_gone(*pids_of(worker, what), *pids_of(worker, "program"))


@pytest.mark.nightly
def test_a_handler_that_heeds_its_time_limit_fails_like_any_other(stage, service):
    jobs = send(service, "awaiting", "tea"), send(service, "plain", "milk")
    start(stage, "1 --queues default")
    service.until_ended(*jobs)
    assert [(job.state, job.attempts) for job in jobs] == [("failed", 1), ("done", 1)]
    assert "more than 0.2 s" in jobs[0].reason


@pytest.mark.nightly
@on("psycopg", "sqlalchemy on mariadb")
def test_the_row_of_a_job_says_that_its_process_has_ended(stage, service):
    with stage.lib.begin() as tx:
        cairn.create_outbox(tx)
    job_id = stage.app.tasks(transaction=False, keep_results=True)(lambda what: None, name="limited").send_now("exit")
    stage.relay()
    start(stage, "1")
    until(lambda: stage.app.result(job_id).state == "failed")
    assert "has ended with the code 0" in str(stage.app.result(job_id))


@pytest.mark.nightly
def test_a_job_is_retried_after_a_kill_from_outside(stage, service):
    job = send(service, "plain", "wait")
    worker = start(stage, "1")
    os.kill(pids_of(worker, "wait")[0], signal.SIGKILL)
    worker.until_said("wait in", 2)
    (stage.folder / "go").touch()
    service.until_ended(job)
    assert (job.state, job.attempts) == ("done", 2)


@pytest.mark.nightly
def test_a_frozen_handler_keeps_its_lease_and_returns_after_the_drain(stage, service):
    frozen, slow = send(service, "plain", "freeze"), send(service, "plain", "wait")
    worker = start(stage, "2 --drain-seconds 3", LEASE="6")
    worker.until_said("program in")
    worker.until_said("wait in")
    renewals = len(service.sent("extend"))
    until(lambda: len({body["deliveryIds"][0] for body in service.sent("extend")[renewals:]}) == 2)
    worker.signal()
    worker.until_said("the worker stops")
    (stage.folder / "go").touch()
    assert worker.wait() == 0
    assert [(job.state, job.attempts) for job in (frozen, slow)] == [("waiting", 0), ("done", 1)]
    until_gone(*pids_of(worker, "program"))


@pytest.mark.nightly
def test_by_default_a_drain_ends_a_frozen_transaction_and_lets_other_handlers_finish(stage, service):
    slow = send(service, "plain", "wait")
    worker = start(stage, "2")
    worker.until_said("wait in")
    frozen = send(service, "guarded", "freeze")
    worker.until_said("program in")
    worker.signal()
    until(lambda: frozen.state == "waiting")
    assert (slow.state, frozen.attempts, stage.db.items()) == ("leased", 0, [])
    (stage.folder / "go").touch()
    assert (worker.wait(), slow.state, slow.attempts) == (0, "done", 1)


@pytest.mark.nightly
def test_the_check_shows_the_warning_of_one_process_among_healthy_ones(stage, service):
    send(service, "guarded", "wait")
    start(stage, "2").until_said("wait in")
    service.until_ended(send(service, "plain", "tea"))
    # The report from before the other process had started must not count.
    [path] = stage.folder.glob("cairn-worker-pulse-*")
    written_at = path.stat().st_mtime_ns
    until(lambda: path.stat().st_mtime_ns > written_at)
    until(lambda: "has kept its transaction open" in path.read_text())


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere, a frozen process outlives its supervisor")
def test_a_supervisor_that_is_killed_leaves_no_orphan(stage, service):
    send(service, "plain", "freeze")
    worker = start(stage, "1")
    pids = [*pids_of(worker, "freeze"), *pids_of(worker, "program")]
    worker.signal(signal.SIGKILL)
    until_gone(*pids)


@pytest.mark.nightly
def test_a_handler_starts_processes_as_it_would_without_a_supervisor(stage, service, python):
    job = send(service, "plain", "pool")
    worker = start(stage, "1")
    [usual] = python("-c", "import multiprocessing; print(multiprocessing.get_start_method())").lines()
    worker.until_said(f"{usual} [17]")
    service.until_ended(job)
    assert (job.state, job.attempts) == ("done", 1)


def is_healthy(stage):
    return [path.read_text().split("\n")[1:2] for path in stage.folder.glob("cairn-worker-pulse-*")] == [[""]]


@pytest.mark.nightly
@pytest.mark.parametrize(("line", "text"), [("0", "a number from 1"), ("2", "the application is broken")])
def test_a_worker_whose_processes_cannot_start_exits_with_1(stage, line, text):
    (stage.folder / "broken").touch()
    worker = start(stage, line)
    assert worker.wait() == 1
    assert text in worker.output and "the worker can't start" in worker.output


@pytest.mark.nightly
def test_a_process_that_later_fails_to_start_fails_the_check_until_it_works(stage, service, python):
    worker = start(stage, "1")
    until(lambda: is_healthy(stage))
    (stage.folder / "broken").touch()
    send(service, "plain", "crash")
    worker.until_said("the application is broken", 2)
    check = python("-m", "cairn", "--check", TMPDIR=str(stage.folder))
    assert (check.wait(), "its processes have ended" in check.output) == (1, True)
    (stage.folder / "broken").unlink()
    until(lambda: is_healthy(stage))


SERVER = """
import os, sys, cairn
__version__ = cairn.__version__
def worker_service():
    return [sys.executable, __file__]
if __name__ == "__main__":
    input()
    print(f"service in {os.getpid()}.")
    print('{"listensOn": "%s", "token": "token-%d"}' % (os.environ["SERVICE"], os.getpid()))
    input()
"""


@pytest.mark.nightly
def test_the_processes_share_one_service_and_follow_it_after_its_restart(stage, service):
    (stage.folder / "cairn_jobs_server.py").write_text(SERVER)
    worker = start(stage, "2 --serve", CAIRN_URL="", SERVICE=service.url)
    worker.until_said("the worker handles", 2)
    [first] = pids_of(worker, "service")
    os.kill(first, signal.SIGKILL)
    worker.until_said("service listens", 2)
    second = pids_of(worker, "service")[1]
    until(
        lambda: (
            service.until_ended(send(service, "plain", "token")) or f"token-{second} token-{second}" in worker.output
        )
    )
    worker.signal(signal.SIGINT)
    assert worker.wait() == 0
    until_gone(second)


PROJECT = {
    "settings.py": """
import sys
from urllib.parse import urlsplit
# As with Django 5.2, and without its backport.
sys.modules.update({"django.tasks": None, "django_tasks": None})
at = urlsplit(__import__("os").environ["DATABASE_URL"])
INSTALLED_APPS, ROOT_URLCONF, SECRET_KEY = ["cairn", "billing", "library"], "urls", "none"
DATABASES = {"default": dict(
    ENGINE="django.db.backends.postgresql", NAME=at.path[1:], USER=at.username, HOST=at.hostname, PORT=at.port
)}
sys.path.append("site-packages")
""",
    "shop.py": "import cairn\napp = cairn.App(cairn.Django())\ntask = app.tasks()",
    "urls.py": "from shop import task\nurlpatterns = []\ntask(lambda: None, name='of_a_view')",
    "billing/__init__.py": "",
    "billing/tasks.py": "from shop import task\ntask(lambda: None, name='invoice', cron='@daily')",
    "site-packages/library/__init__.py": "",
    "site-packages/library/tasks.py": "import a_former_queue",
}


@pytest.mark.parametrize("line", ["", pytest.param("--processes 2", marks=pytest.mark.nightly)])
def test_the_command_of_django_imports_the_tasks_of_each_installed_app(stage, service, line):
    need("django")
    for name, source in PROJECT.items():
        (stage.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (stage.folder / name).write_text(source)
    worker = stage.start("", "-m", "django", "cairn_worker", "--settings", "settings", "shop", *line.split())
    worker.until_said("the crons of default are invoice")
    jobs = service.fire("default", "python-cron.invoice"), service.send("default", {"task": "of_a_view"})
    service.until_ended(*jobs)
    assert [(job.state, job.attempts) for job in jobs] == [("done", 1)] * 2
    assert "leaves out library.tasks: No module named 'a_former_queue'" in worker.output
