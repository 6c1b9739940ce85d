"""A send commits with its transaction, with the options that it was given, or fails with a clear error."""

import asyncio
import datetime
import decimal
import uuid
from contextlib import suppress

import pytest
from support import need
from support.stage import LIBRARIES, on

import cairn


def async_url(stage, driver):
    need(driver), need("greenlet")
    return stage.db.url.replace(":", f"+{driver}:", 1)


def bodies_in(stage):
    return [body for _, body, _ in stage.outbox()]


@on(*LIBRARIES, "sqlalchemy on mariadb", "django on mariadb")
def test_a_send_has_the_fate_of_its_transaction_and_of_its_savepoint(stage):
    orders, text = stage.app.queue("orders"), "Müller € 😀 \\ :a %s"
    with suppress(LookupError), stage.lib.begin() as tx:
        stage.lib.send(orders, tx, "never")
        raise LookupError
    with stage.lib.begin() as tx:
        stage.lib.send(orders, tx, text)
        with suppress(LookupError), stage.lib.savepoint(tx):
            stage.lib.send(orders, tx, "never")
            raise LookupError
        stage.lib.send(orders, tx, b"\0\xff")
        assert stage.outbox() == []
    assert stage.outbox() == [("orders", text, {}), ("orders", b"\0\xff", {})]


def test_each_option_reaches_the_outbox_even_if_it_is_zero_or_empty(stage, clock):
    now = datetime.datetime.fromtimestamp(clock.time(), datetime.timezone.utc)
    soon = now + datetime.timedelta(seconds=59.25)
    text = "😀" * 255
    rows = [
        ({"priority": 0}, {"priority": 0}),
        ({"priority": 9, "ttl_seconds": 0.5}, {"priority": 9, "ttlSeconds": 1}),
        ({"delay_seconds": 0}, {"delaySeconds": 0}),
        ({"delay_seconds": 599.1}, {"delaySeconds": 600}),
        ({"key": 0, "group": 0}, {"key": "0", "group": "0"}),
        ({"tenant": 0, "max_per_tenant": 1000}, {"tenant": "0", "maxPerTenant": 1000}),
        ({"deduplication_id": 0, "group": text}, {"deduplicationId": "0", "group": text}),
        ({"message_id": uuid.UUID(int=1), "reply_to": None}, {"messageId": str(uuid.UUID(int=1))}),
        ({"headers": {"a": 0, "b": False, "c": "", "d": None}}, {"headers": {"a": 0, "b": False, "c": ""}}),
        ({"at": soon}, {"delaySeconds": 60, f"at={round(soon.timestamp() * 1000)}": None}),
        ({"at": now}, {}),
    ]
    orders = stage.app.queue("orders", priorities=3)
    with stage.lib.begin() as tx:
        for options, _ in rows:
            stage.lib.send(orders, tx, 1, **options)
    assert [options for *_, options in stage.outbox()] == [options for _, options in rows]


def test_what_the_relay_would_set_aside_is_refused_before_the_commit(stage):
    later = datetime.datetime.now(datetime.timezone.utc)
    mistakes = [
        ({"delay": 5}, "a message has no option 'delay': use one of at, delay_seconds"),
        ({"delay_seconds": 1, "delaySeconds": 1}, "two spellings"),
        ({"at": datetime.datetime(2030, 1, 1)}, "at must be a datetime with a time zone"),
        ({"at": datetime.datetime.fromtimestamp(1_800_000, datetime.timezone.utc)}, "a time in 1970"),
        ({"at": later + datetime.timedelta(days=3700)}, "ten years"),
        ({"at": later, "delay_seconds": 0}, "both at and delay_seconds"),
        ({"key": "a", "deduplication_id": "b"}, "a message with a key can't"),
        ({"key": "a", "delivery_mode": "transient"}, "a message with a key can't"),
        ({"tenant": "a", "group": "g"}, "can't have a group"),
        ({"tenant": "a", "group": "g", "key": "g"}, "can't have a group"),
        ({"max_per_tenant": 1}, "needs a tenant"),
        ({"ttl_seconds": 0}, "ttl_seconds must be an integer from 1"),
        ({"content_type": "text/plain"}, "must be bytes"),
        *(({"priority": value}, "priority must be an integer") for value in (10, -1, 1.5, True, "5")),
        *(({"key": value}, "key must be a string") for value in ("", "x" * 256, "\ud800", 1.5, ["a"])),
        *(({"headers": value}, "headers must be a dict") for value in ({"a": {}}, ["a"], {"a": "é" * 8189})),
    ]
    orders = stage.app.queue("orders")
    with stage.lib.begin() as tx:
        for options, text in mistakes:
            with pytest.raises((TypeError, ValueError), match=text):
                stage.lib.send(orders, tx, 1, **options)
        for body, text in [("x" * 2**20, "a body may have"), (decimal.Decimal("NaN"), "can't hold the number")]:
            with pytest.raises(ValueError, match=text):
                stage.lib.send(orders, tx, body)
    assert stage.outbox() == []


def test_a_priority_that_its_queue_would_ignore_is_refused(stage, service):
    lanes = stage.app.queue("lanes", priorities=3)
    ping = stage.app.tasks("new")(lambda tx: None, name="ping")
    with pytest.raises(ValueError, match="queue new without priorities"):
        ping.options(priority=9).send_now()
    with pytest.raises(ValueError, match="must be 4 to 6 for a job with a group"):
        lanes.send_now(1, priority=9, group="g", key="g")
    assert stage.outbox() == []
    lanes.send_now(2, priority=9, key="k")
    lanes.send_now(3, priority=6, group="g")
    ping.options(priority=4).send_now()
    assert len(stage.outbox()) == 3


def test_a_priority_is_sent_if_another_program_may_have_given_the_queue_its_lanes(stage, service):
    stage.app.queue("theirs").send_now(1, priority=9)
    stage.app.tasks("shared", declare=False)(lambda tx: None, name="ping").options(priority=9).send_now()
    assert len(stage.outbox()) == 2
    assert service.calls == []


def test_a_send_without_a_transaction_is_refused(new_stage):
    stage = new_stage("psycopg", kwargs={"autocommit": True})
    orders = stage.app.queue("orders")
    with pytest.raises(TypeError, match="a send takes your transaction and a body"):
        orders.send(1)
    with pytest.raises(TypeError, match=r"send\(\) needs your transaction's Connection"):
        orders.send(stage.lib.pool, 1)
    with stage.lib.pool.connection() as tx:
        with pytest.raises(TypeError, match=r"asend\(\) needs your transaction's AsyncConnection"):
            asyncio.run(orders.asend(tx, 1))
        with pytest.raises(RuntimeError, match="this job would commit without your rows"):
            orders.send(tx, 1)
    assert stage.outbox() == []


def test_a_send_through_an_engine_with_autocommit_is_refused(new_stage):
    stage = new_stage("sqlalchemy", isolation_level="AUTOCOMMIT")
    with stage.lib.begin() as tx, pytest.raises(RuntimeError, match="without AUTOCOMMIT"):
        stage.app.queue("orders").send(tx, 1)
    assert stage.outbox() == []


@on("django")
def test_a_send_is_refused_if_the_transaction_is_in_another_database_of_django(stage):
    from django.db import transaction

    with transaction.atomic("other"), pytest.raises(RuntimeError, match="would commit at once"):
        stage.app.queue("orders").send(1)
    assert stage.outbox() == []


def test_a_wrong_queue_or_handler_is_refused_with_a_clear_error():
    async def later(job, tx):
        pass

    app, empty = cairn.App(cairn.Psycopg("unused")), cairn.App(cairn.Psycopg("unused"))
    orders, anything = app.queue("orders"), app.queue("anything")
    orders.handler(lambda job, tx: None)
    for mistake, text in [
        (lambda: app.queue("other", retries=3), "a queue has no setting 'retries'"),
        (lambda: app.queue("orders"), "this app has the queue orders already"),
        (lambda: app.queue("a b"), "queue must be 1 to 127 characters"),
        (lambda: app.queue(".."), "queue must be 1 to 127 characters"),
        (lambda: anything.handler(later), "must take .job.:"),
        (lambda: anything.handler(lambda job: None), r"the handler of anything must take \(job, tx\)"),
        (lambda: orders.handler(lambda job, tx: None), "the queue orders has a handler already"),
        (lambda: anything.handler(concurrency=0), "concurrency must be an integer from 1 to 500"),
        (lambda: anything.handler(timeout_seconds=0), "timeout_seconds must be a number above 0"),
        (empty.run, "the app has no handler"),
    ]:
        with pytest.raises((TypeError, ValueError), match=text):
            mistake()


def model_of_items():
    from sqlalchemy import Column, Text, orm

    class Item(orm.declarative_base()):
        __tablename__ = "items"
        item = Column(Text, primary_key=True)

    return Item


@on("sqlalchemy")
def test_a_session_takes_its_locks_before_a_send_with_a_group_or_a_key_so_that_jobs_follow_their_commits(stage):
    from sqlalchemy import event, text

    orders, item_of, counts = stage.app.queue("orders"), model_of_items(), []
    with stage.lib.sessions(autoflush=False) as tx:
        event.listen(tx, "after_flush", lambda session, _: orders.send(session, "flushed", group="a"))
        for item, options in [("tea", {}), ("milk", {"group": "a"}), ("beer", {"key": "a"})]:
            tx.add(item_of(item=item))
            orders.send(tx, item, **options)
            counts.append(tx.connection().scalar(text("select count(*) from items")))
        tx.rollback()
    assert counts == [0, 2, 3]


@on("sqlalchemy")
def test_concurrent_sends_in_one_async_session_pass_neither_its_flush_nor_its_rollback(stage):
    """Each gather fails, and its other sends go on while its savepoint is rolled back."""
    url, orders, errors = async_url(stage, "psycopg"), stage.app.queue("orders", str), []
    from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

    async def gather(tx, items, *changes):
        try:
            async with tx.begin_nested():
                await tx.connection()
                tx.add_all(changes)
                sends = [asyncio.ensure_future(orders.asend(tx, item, group="a")) for item in items]
                await asyncio.gather(*sends)
        except Exception as error:
            errors.append(str(error))
        await asyncio.wait(sends)

    async def send():
        engine = create_async_engine(url)
        async with async_sessionmaker(engine).begin() as tx:
            await gather(tx, ["a", "b", "c", 17])
            await gather(tx, ["d", "e", "f"], model_of_items()(item="never"))
            await orders.asend(tx, "tea", group="a")
        await engine.dispose()

    asyncio.run(send())
    assert ["str" in errors[0], "await each" in errors[1]] == [True, True]
    assert bodies_in(stage) == ["tea"]


@pytest.mark.nightly
@on("sqlalchemy")
def test_a_send_of_sqlalchemy_1_4_is_refused_outside_a_transaction_where_each_statement_commits(stage):
    if not need("sqlalchemy").__version__.startswith("1.4"):
        pytest.skip("only SQLAlchemy 1.4 has such sessions and connections")
    orders = stage.app.queue("orders")
    for tx in (stage.lib.sessions(autocommit=True), stage.lib.engine.connect()):
        with pytest.raises(RuntimeError):
            orders.send(tx, "never")
        with tx.begin():
            orders.send(tx, "tea")
    assert bodies_in(stage) == ["tea", "tea"]


@pytest.mark.nightly
@on("sqlalchemy on mariadb")
def test_a_send_through_aiomysql_is_refused_with_autocommit_which_older_adapters_of_sqlalchemy_hide(stage):
    pytest.importorskip("aiomysql", reason="only Debian's Python has aiomysql and such an adapter")
    url, orders = async_url(stage, "aiomysql"), stage.app.queue("orders")
    from sqlalchemy.ext.asyncio import create_async_engine

    async def send(item, **options):
        engine = create_async_engine(url, **options)
        with suppress(RuntimeError):
            async with engine.begin() as tx:
                await orders.asend(tx, item)
        await engine.dispose()

    asyncio.run(send("never", isolation_level="AUTOCOMMIT"))
    asyncio.run(send("tea"))
    assert bodies_in(stage) == ["tea"]


@on("django")
def test_a_send_from_on_commit_which_a_crash_would_lose_causes_one_warning_for_each_function(stage, caplog):
    from django.db import transaction

    orders = stage.app.queue("orders")
    pick = stage.app.tasks("default")(lambda order: None, name="shop.pick")
    orders.send("outside")
    with transaction.atomic():
        orders.send("inside")
        for _ in range(2):
            transaction.on_commit(lambda: orders.send("after"))
            transaction.on_commit(lambda: pick.send(17))
        assert caplog.messages == []
    names = [text.partition(" is sent from on_commit")[0] for text in caplog.messages]
    assert names == ["a job of orders", "a job of shop.pick"]


@pytest.mark.parametrize("library", LIBRARIES)
def test_an_async_send_commits_with_its_transaction_into_the_relays_schema_whatever_its_name(new_stage, library):
    stage = new_stage(library, schema='5% "off" :name')
    orders = stage.app.queue("orders", str)

    async def with_sqlalchemy():
        url = async_url(stage, "asyncpg")
        from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

        engine = create_async_engine(url)
        await send_both(async_sessionmaker(engine).begin)
        await engine.dispose()

    async def with_psycopg():
        async with await need("psycopg").AsyncConnection.connect(stage.db.url) as connection:
            await send_both(connection.transaction)

    async def with_django():
        await orders.asend("tea")
        await need("asgiref.sync").sync_to_async(stage.lib.connections.close_all)()

    async def send_both(begin):
        with suppress(LookupError):
            async with begin() as tx:
                await orders.asend(tx, "never")
                raise LookupError
        async with begin() as tx:
            await orders.asend(tx, "tea")

    asyncio.run({"sqlalchemy": with_sqlalchemy, "psycopg": with_psycopg, "django": with_django}[library]())
    stage.relay()
    orders.handler(lambda job, tx=None: stage.lib.write(tx, job.body))
    stage.work()
    stage.service.until_ended("orders")
    assert stage.db.items() == ["tea"]


def test_a_handlers_span_has_its_senders_as_its_parent(stage, monkeypatch):
    trace, provider, spans = need("opentelemetry.trace"), need("opentelemetry.sdk.trace").TracerProvider(), []
    monkeypatch.setattr(trace, "get_tracer", provider.get_tracer)
    orders = stage.app.queue("orders", str)
    orders.handler(lambda job, tx: spans.append(trace.get_current_span()))
    with provider.get_tracer("shop").start_as_current_span("order") as sender, stage.lib.begin() as tx:
        orders.send(tx, "tea")
        orders.send(tx, "milk", headers={"traceparent": "its own"})
    assert stage.outbox()[1][2] == {"headers": {"traceparent": "its own"}}
    stage.relay()
    stage.work()
    stage.service.until_ended("orders")
    assert (spans[0].name, spans[0].parent.span_id) == ("process orders", sender.get_span_context().span_id)


def test_an_error_fails_a_handlers_span_but_retry_later_does_not(stage, service, monkeypatch):
    trace, provider, spans = need("opentelemetry.trace"), need("opentelemetry.sdk.trace").TracerProvider(), []
    monkeypatch.setattr(trace, "get_tracer", provider.get_tracer)
    orders = stage.app.queue("orders")

    @orders.handler
    def handle(job, tx):
        spans.append(trace.get_current_span())
        raise cairn.RetryLater(600) if job.body == "later" else cairn.Reject("no")

    service.send("orders", "later"), service.send("orders", "reject")
    stage.work()
    service.until_called("reject")
    assert [span.status.status_code.name for span in spans] == ["UNSET", "ERROR"]


def test_a_failed_span_has_no_parameter_of_sql_and_no_token_of_a_url(stage, service, monkeypatch):
    trace, provider, spans = need("opentelemetry.trace"), need("opentelemetry.sdk.trace").TracerProvider(), []
    monkeypatch.setattr(trace, "get_tracer", provider.get_tracer)

    @stage.app.queue("orders").handler
    def handle(job, tx):
        spans.append(trace.get_current_span())
        cause = OSError(f"no answer from https://shop.example/hook?token={job.body}")
        raise ValueError(f"no milk\n[SQL: select %s]\n[parameters: ('{job.body}',)]") from cause

    service.send("orders", "hunter2")
    stage.work()
    service.until_called("release")
    assert spans[0].status.description == "ValueError: no milk"
    assert "caused by OSError: no answer from https://shop.example" in spans[0].to_json()
    assert "hunter2" not in spans[0].to_json()


@on("sqlalchemy")
@pytest.mark.parametrize("is_scoped", [False, True])
def test_a_send_with_a_group_first_flushes_any_kind_of_session(stage, is_scoped):
    tx = need("sqlalchemy.orm").scoped_session(stage.lib.sessions) if is_scoped else stage.lib.sessions()
    orders = stage.app.queue("orders")
    tx.add(model_of_items()(item="tea"))
    orders.send(tx, "plain")
    assert tx.new
    orders.send(tx, "ordered", group="a")
    assert not tx.new
    tx.commit()


@pytest.mark.parametrize("name", ["send", "consume"])
def test_a_removed_call_names_its_replacement(name):
    with pytest.raises(ImportError, match=r"has been removed: make a queue with cairn\.App"):
        exec(f"from cairn import {name}")
