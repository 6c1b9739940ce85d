"""`cairn.testing`, as an application's tests use it."""

import datetime
import textwrap
import uuid
from contextlib import contextmanager
from dataclasses import dataclass
from decimal import Decimal

import pytest
from support import need
from support.stage import LIBRARIES, on

import cairn
from cairn.testing import run_jobs, sent_jobs


@dataclass
class Order:
    item: str
    price: Decimal = Decimal(1)


class Shop:
    """An app, and a test's transaction, which is rolled back at its end."""

    def __init__(self, lib, tx):
        self.lib, self.tx, self.app = lib, tx, cairn.App(lib.database)

    def queue(self, name, handle, body=str, **options):
        queue = self.app.queue(name, body)
        queue.handler(**options)(lambda job, tx=None: handle(job, tx))
        return queue

    def send(self, queue, body, **options):
        self.lib.send(queue, self.tx, body, **options)

    def run(self, **options):
        return [job.body for job in run_jobs(self.app, self.tx, **options)]

    def sent(self):
        return [job.body for job in sent_jobs(self.app, self.tx)]

    def count(self, item):
        return self.lib.execute(self.tx, f"select count(*) from items where item = '{item}'")[0]


class EndOfTest(Exception):
    pass


@contextmanager
def sqlite(path):
    need("sqlalchemy")
    from support.libraries import SQLAlchemy

    lib = SQLAlchemy.__new__(SQLAlchemy)
    lib._sqlalchemy = need("sqlalchemy")
    lib.engine = lib._sqlalchemy.create_engine(f"sqlite:///{path}")
    lib.sessions = need("sqlalchemy.orm").sessionmaker(lib.engine)
    lib.database = cairn.SQLAlchemy(lib.sessions, schema="cairn")
    cairn.create_outbox(lib.engine, "cairn")
    with lib.begin() as tx:
        lib.execute(tx, "create table items (item text)")
    yield lib
    lib.close()


@pytest.fixture(params=[*LIBRARIES, "sqlalchemy on mariadb", "sqlite"])
def shop(request, tmp_path):
    with sqlite(tmp_path / "db") as lib:
        lib = lib if request.param == "sqlite" else request.getfixturevalue("new_stage")(request.param).lib
        with pytest.raises(EndOfTest), lib.begin() as tx:
            lib.write(tx, "of the test")
            yield Shop(lib, tx)
            raise EndOfTest
        with lib.begin() as tx:
            assert lib.execute(tx, "select count(*) from items")[0] == 0, "something has committed"


def test_runs_the_jobs_and_their_followers_with_converted_bodies(shop):
    def place(job, tx):
        shop.lib.write(tx, job.body.item)
        shop.lib.send(labels, tx, b"\xff\x00")
        return job.body.price * 2, job.key, job.headers, job.attempt

    orders, labels = shop.queue("orders", place, Order), shop.queue("labels", lambda job, tx: job.body, bytes)
    shop.send(orders, Order("tea", Decimal("2.5")), key=17, headers={"a": "b"})
    shop.send(shop.app.queue("elsewhere"), {"no": "handler"})

    first, second = sent_jobs(shop.app, shop.tx)
    assert (first.queue, first.body, first.task) == ("orders", Order("tea", Decimal("2.5")), None)
    assert (first.options, second.queue) == ({"key": "17", "headers": {"a": "b"}}, "elsewhere")
    assert [job.value for job in run_jobs(shop.app, shop.tx)] == [(5, "17", {"a": "b"}, 1), b"\xff\x00"]
    assert (shop.count("tea"), shop.sent(), shop.run()) == (1, [{"no": "handler"}], [])


def test_a_handlers_error_is_raised_and_undoes_only_its_own_work(shop):
    def place(job, tx):
        shop.lib.write(tx, job.body)
        if job.body == "bad":
            shop.lib.send(orders, tx, "never")
            shop.lib.execute(tx, "select * from missing")

    orders = shop.queue("orders", place)
    for item in "tea", "bad", "jam":
        shop.send(orders, item)
    with pytest.raises(Exception, match="missing") as raised:
        shop.run()
    assert "outbox" not in str(raised.value)
    assert shop.run() == ["jam"]
    assert [shop.count(item) for item in ("of the test", "tea", "bad", "jam")] == [1, 1, 0, 1]


@pytest.mark.parametrize("shop", ["sqlite"], indirect=True)
def test_delayed_jobs_wait_and_an_endless_job_needs_a_limit(shop, monkeypatch):
    monkeypatch.setattr(cairn.testing, "_MOST_FOLLOWERS", 5)
    ticks = shop.queue("ticks", lambda job, tx: ticks.send(tx, job.body + 1, delay_seconds=60), int)
    at = datetime.datetime.now(datetime.timezone.utc).replace(microsecond=0) + datetime.timedelta(days=1)
    shop.send(ticks, 0, at=at)
    assert (shop.run(), sent_jobs(shop.app, shop.tx)[0].options["at"]) == ([], at)
    assert shop.run(delayed=True, limit=8) == list(range(8))
    with pytest.raises(RuntimeError, match="ticks still follows.*give run_jobs.. a limit"):
        shop.run(delayed=True)


@pytest.mark.parametrize("shop", ["sqlite"], indirect=True)
def test_a_functions_job_has_its_name_and_its_arguments(shop):
    def charge(tx, order: uuid.UUID, price: Decimal):
        return price * 2, cairn.current_job().attempt

    order, function = uuid.uuid4(), shop.app.tasks()(charge)
    function.send(shop.tx, order, price=Decimal(25))
    assert [(job.task, job.kwargs) for job in sent_jobs(shop.app, shop.tx)] == [
        (function.name, {"order": order, "price": 25})
    ]
    assert run_jobs(shop.app, shop.tx)[0].value == (50, 1)


def test_a_test_without_a_transaction_commits_each_job_so_that_other_sessions_can_write(tmp_path):
    def export(job, _):
        with lib.begin() as own:
            lib.write(own, "own")
        return lambda tx: lib.write(tx, "last step")

    with sqlite(tmp_path / "db") as lib, lib.sessions() as session:
        shop = Shop(lib, session)
        exports = shop.queue("exports", export, transaction=False)
        exports.send_now("a")
        exports.send_now("b")
        assert shop.run() == ["a", "b"]
        session.rollback()
        assert (shop.count("own"), shop.count("last step"), shop.sent()) == (2, 2, [])


def test_what_a_worker_refuses_fails_the_test_and_so_does_a_wrong_call(tmp_path):
    with sqlite(tmp_path / "db") as lib, lib.sessions() as session:
        shop = Shop(lib, session)
        shop.queue("commits", lambda job, tx: tx.commit()).send_now("a")
        shop.queue("generators", lambda job, tx: (one for one in ())).send_now("a")
        with pytest.raises(RuntimeError, match="must not commit"):
            shop.run()
        with pytest.raises(TypeError, match="returned a generator"):
            shop.run()
        with pytest.raises(TypeError, match=r"give the test's Session, as in run_jobs\(app, tx\), not Engine"):
            run_jobs(shop.app, lib.engine)
        with pytest.raises(TypeError, match="must be an App"):
            run_jobs(session)
        lib.execute(session, "drop table cairn_outbox")
        with pytest.raises(Exception, match="create_outbox"):
            shop.sent()


SETTINGS = """
    import json, os
    INSTALLED_APPS = ["cairn", "shop"]
    DATABASES = {"default": json.loads(os.environ["DATABASE"])}
    TASKS = {"default": {"BACKEND": "cairn.tasks.Backend", "QUEUES": []}}
    CAIRN_SCHEMA = "of_cairn"
    if "mysql" in os.environ["DATABASE"]:
        import pymysql
        pymysql.install_as_MySQLdb()
"""
TESTS = """
    from unittest import mock
    import cairn
    from cairn.testing import run_jobs, sent_jobs
    from django.core.management import call_command
    from django.db import Error, models, transaction
    from django.tasks import signals, task
    from django.test import TestCase, TransactionTestCase, override_settings

    app = cairn.App(cairn.Django())
    labels = app.queue("labels", bytes)
    labels.handler(lambda job: pick.enqueue(len(job.body)).status)
    seen = []
    OPTIONS = {
        "tasks": {"shop.tests.pick": {"max_deliveries": 2}},
        "crons": {"nightly": {"task": "shop.tests.pick", "cron": "@daily", "args": [1]}},
    }

    @app.tasks("packs")
    def pack():
        pass

    @task(queue_name="picks")
    def pick(order, fails=False):
        transaction.on_commit(lambda: seen.append(order))
        if fails:
            raise ValueError("no paper")

    class Parcel(models.Model):
        class Meta:
            managed = False

    @app.tasks("parcels", transaction=False)
    def ship(has_table):
        pack.send_now()
        raise ValueError("no van") if has_table else Parcel().save()

    class Orders(TestCase):
        def test_a_failure_without_a_transaction(self):
            ship.send(False)
            self.assertRaises(Error, run_jobs, app)
            self.assertEqual(sent_jobs(app), [])
            ship.send(True)
            self.assertRaises(ValueError, run_jobs, app)
            self.assertEqual([job.task for job in sent_jobs(app)], [pack.name])

        @override_settings(TASKS={"default": {"BACKEND": "cairn.tasks.Backend", "QUEUES": [], "OPTIONS": OPTIONS}})
        def test_a_mocked_task(self):
            real = pick
            with mock.patch(real.module_path) as mocked:
                real.enqueue(1, fails=True)
                run_jobs()
            mocked.call.assert_called_once_with(1, fails=True)
            with mock.patch(real.module_path, "any stand-in"):
                self.assertEqual(run_jobs(), [])

        def test_tasks(self):
            signals.task_finished.connect(finish := lambda task_result, **_: seen.append(task_result.status))
            self.addCleanup(signals.task_finished.disconnect, finish)
            transaction.on_commit(lambda: seen.append("of the test"))
            pick.enqueue(1, fails=True)
            labels.send(b"\\xff\\x00")
            job = sent_jobs()[0]
            self.assertEqual((job.task, job.args, job.kwargs), (pick.module_path, [1], {"fails": True}))
            self.assertRaisesMessage(ValueError, "no paper", run_jobs)
            self.assertEqual(run_jobs(), [])
            self.assertEqual([job.queue for job in run_jobs(app)], ["labels", "picks"])
            self.assertEqual(seen, [2, "SUCCESSFUL"])

        @override_settings(TASKS={"default": {"BACKEND": "cairn.tasks.Backend", "QUEUES": ["picks"]}})
        def test_a_forgotten_app(self):
            pack.send()
            self.assertRaisesMessage(RuntimeError, "pack can't run: name its app", run_jobs)

        def test_migrations(self):
            call_command("makemigrations", check=True, dry_run=True, verbosity=0)

    class Leaks(TransactionTestCase):
        def test_first(self):
            self.assertEqual(sent_jobs(), [])
            pick.enqueue(1)

        test_second = test_first

    class LeaksWithoutSignal(Leaks):
        serialized_rollback = True
"""


@pytest.mark.parametrize(
    "kind", ["sqlite", *(pytest.param(kind, marks=pytest.mark.nightly) for kind in ("postgres", "mariadb"))]
)
def test_a_project_of_django_tests_its_tasks_in_a_fresh_database(servers, python, tmp_path, kind):
    need("django.tasks")
    database = '{"ENGINE": "django.db.backends.sqlite3"}'
    if kind != "sqlite":
        engine, user = ("postgresql", "postgres") if kind == "postgres" else ("mysql", "root")
        address = f'"HOST": "127.0.0.1", "PORT": {servers(kind).port}, "USER": "{user}", "NAME": "shop"'
        database = f'{{"ENGINE": "django.db.backends.{engine}", {address}}}'
    (tmp_path / "shop").mkdir()
    for name, source in {"settings": SETTINGS, "shop/__init__": "", "shop/tests": TESTS}.items():
        (tmp_path / f"{name}.py").write_text(textwrap.dedent(source))
    tests = python("-m", "django", "test", "--noinput", DJANGO_SETTINGS_MODULE="settings", DATABASE=database)
    assert "Ran 9 tests" in "".join(tests.lines())


@on("sqlalchemy")
def test_a_test_that_has_run_its_jobs_gets_no_warning_of_a_lost_send(stage, caplog):
    task = stage.app.tasks()
    follow = task(lambda tx: None, name="follow")
    with stage.lib.sessions() as tx:
        task(lambda tx: follow.send(tx), name="first").send(tx)
        assert [job.task for job in run_jobs(stage.app, tx)] == ["first", "follow"]
    assert "is lost" not in caplog.text
