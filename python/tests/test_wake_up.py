"""Which sends on PostgreSQL notify the relay."""

import asyncio

import pytest
from support import need, until
from support.databases import Postgres
from support.stage import on

import cairn
from cairn import _wake_up


@pytest.fixture(autouse=True)
def _quiet(monkeypatch, clock):
    monkeypatch.setattr(_wake_up, "_recent", (0.0, 0.0))


def listen(db):
    """Returns a function that counts the notifications since its last call. They arrive in the order of the commits."""
    listener, received = db.connect(), []
    if hasattr(listener, "add_notify_handler"):
        listener.add_notify_handler(received.append)
    else:
        listener.notifies = received
    listener.cursor().execute("listen cairn_outbox")

    def has_all():
        listener.cursor().execute("select 1")
        return received and received[-1].payload == "end"

    def count():
        db.query("notify cairn_outbox, 'end'")
        until(has_all)
        number = len(received) - 1
        received.clear()
        return number

    return count


def send(stage, times=1):
    for _ in range(times):
        with stage.lib.begin() as tx:
            stage.lib.send(cairn.App(stage.lib.database).queue("orders", str), tx, "tea")


@on()
def test_a_quiet_sender_notifies_and_a_busy_one_does_after_a_pause(stage, clock):
    notifications = listen(stage.db)
    send(stage)
    assert notifications() == 1
    send(stage, 20)
    assert notifications() == 4
    clock.advance(0.5)
    send(stage)
    assert (notifications(), len(stage.outbox())) == (1, 22)


def test_an_async_send_notifies(stage):
    notifications = listen(stage.db)

    async def asend():
        async with await need("psycopg").AsyncConnection.connect(stage.db.url) as tx:
            await stage.app.queue("orders", str).asend(tx, "tea")

    asyncio.run(asend())
    assert notifications() == 1


def test_a_send_notifies_after_another_has_rolled_back(stage):
    notifications = listen(stage.db)
    with pytest.raises(ValueError), stage.lib.begin() as tx:
        stage.app.queue("orders", str).send(tx, "tea")
        raise ValueError
    assert notifications() == 0
    send(stage)
    assert notifications() == 1


def test_a_send_neither_waits_nor_notifies_while_another_has_the_turn(stage):
    notifications = listen(stage.db)
    stage.db.query("select pg_advisory_lock(1129467393, tenth) from generate_series(0, 9) as tenth")
    send(stage)
    assert (notifications(), len(stage.outbox())) == (0, 1)


@on("psycopg")
def test_a_role_that_may_only_insert_notifies(stage):
    notifications = listen(stage.db)
    role = f"sender_{stage.db.name}"
    stage.db.query(f"create role {role}; grant usage on schema cairn to {role}; grant insert on cairn_outbox to {role}")
    stage.db.query("alter table cairn_outbox enable row level security")
    stage.db.query("create policy sends on cairn_outbox for insert with check (true)")
    with stage.lib.begin() as tx:
        tx.execute(f"set local role {role}")
        stage.app.queue("orders", str).send(tx, "tea")
    assert notifications() == 1


def test_a_send_does_not_notify_while_the_servers_queue_of_notifications_is_filling_up(stage):
    # Before PostgreSQL 17, that queue has 8 GB. So this function stands in for the server's.
    stage.db.query("create function public.pg_notification_queue_usage() returns float return 0.9")
    notifications = listen(stage.db)
    with stage.lib.begin() as tx:
        stage.lib.execute(tx, "set local search_path = public, pg_catalog")
        stage.app.queue("orders", str).send(tx, "tea")
    assert (notifications(), len(stage.outbox())) == (0, 1)


class TwoPhasePostgres(Postgres):
    def _start(self, start, *args, **options):
        super()._start(f"{start} -c max_prepared_transactions=1", *args, **options)


def test_a_transaction_with_a_send_can_be_prepared(request):
    server = TwoPhasePostgres()
    request.addfinalizer(server.stop)
    db = server.new_database()
    db.query("create schema cairn")
    db.create_tables("store", "cairn")
    with need("psycopg").connect(db.url) as tx:
        tx.tpc_begin("order")
        cairn.App(cairn.Psycopg(db.url)).queue("orders", str).send(tx, "tea")
        tx.tpc_prepare()
        tx.tpc_commit()
    assert db.query("select body from cairn_outbox") == [('"tea"',)]
    db.close()
