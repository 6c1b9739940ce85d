"""Programs that send jobs or wait for them. A test calls one function, and reads what it prints."""

import asyncio
import dataclasses
import datetime
import decimal
import enum
import json
import logging
import os
import sys
import threading
import uuid
from contextlib import suppress
from typing import Dict, List, Literal, Optional, Set, Tuple, TypedDict, Union

import jobs
import libraries as db

import cairn

app = cairn.App(db.database)


class Size(enum.Enum):
    LARGE = "L"


class Line(TypedDict):
    item: str
    count: int


@dataclasses.dataclass
class Order:
    id: int
    name: str
    file: bytes
    at: datetime.datetime
    day: datetime.date
    price: decimal.Decimal
    token: uuid.UUID
    size: Size
    lines: List[Line]
    place: Tuple[float, float]
    stock: Dict[int, bool]
    kind: Literal["new", "used"] = "new"
    parent: Optional["Order"] = None


ORDER = Order(
    *(2**64 + 1, "Müller € 😀 \0 \\ :a %s", b"\0\xff"),
    *(datetime.datetime(2030, 1, 2, 3, 4, 5, 6000, datetime.timezone.utc), datetime.date(2030, 1, 2)),
    *(decimal.Decimal("0.10"), uuid.UUID(int=1), Size.LARGE, [{"item": "tea", "count": 2}], (0.5, 1.0), {7: True}),
)
typed = app.queue("typed", Order)
files = app.queue("files", bytes)


def send_bodies():
    with db.begin() as tx:
        db.send(typed, tx, ORDER)
        db.send(files, tx, bytes(range(256)))


def read_bodies():
    stop, both = threading.Event(), threading.Barrier(2)

    def compare(job, tx=None):
        os.write(1, f"equal: {job.body in (ORDER, bytes(range(256)))}\n".encode())
        both.wait()
        stop.set()

    typed.handler(compare)
    files.handler(compare)
    app.run(stop=stop)


def use_pydantic():
    import pydantic

    class Invoice(pydantic.BaseModel):
        due: datetime.date
        total_cents: int = pydantic.Field(alias="totalCents", gt=0)

    stop, invoices = threading.Event(), app.queue("orders", Invoice)
    sent = Invoice(due="2030-01-02", totalCents=5)

    @invoices.handler
    def compare(job, tx=None):
        print(f"equal: {job.body == sent} {job.delivery['body']}")
        stop.set()

    with db.begin() as tx:
        db.send(invoices, tx, sent)
    app.run(stop=stop)


def send_changing_models():
    import pydantic

    class Deposit(pydantic.BaseModel):
        cents: int

    class Withdrawal(pydantic.BaseModel):
        cents: int

    class Gift(Deposit):
        pass

    class Entry(pydantic.BaseModel):
        change: Union[Deposit, Withdrawal]
        hidden: int = pydantic.Field(0, exclude=True)
        renamed: int = pydantic.Field(0, serialization_alias="otherName")

    entries, deposit = app.queue("entries", Entry), Deposit(cents=1)
    bodies = [Entry(change=deposit), Entry(change=deposit), Entry(change=deposit), Entry(change=deposit, hidden=1)]
    bodies[1].change, bodies[2].change = Gift(cents=1), Withdrawal(cents=1)
    with db.begin() as tx:
        for body in [*bodies, Entry(change=deposit, renamed=1)]:
            try:
                db.send(entries, tx, body)
                print("sent")
            except TypeError as error:
                print(str(error).split(":")[0])


def consume_through_failures():
    """The first attempt loses its connection to a second database, and the logging of that error fails, too."""
    stop = threading.Event()

    def handle(body, delivery):
        is_first = delivery["deliveryCount"] == 1
        db.execute(db.connections["other"], "select pg_terminate_backend(pg_backend_pid())" if is_first else "select 1")
        print(f"handled in attempt {delivery['deliveryCount']}")
        stop.set()

    cairn.log.addFilter(lambda record: record.missing_field)
    cairn.consume("orders", handle, stop=stop)


def name_duplicate_key():
    """After a lost answer to its COMMIT, a worker tries to abort until it gets this error."""
    from sqlalchemy import create_engine

    from cairn._database import DUPLICATE_KEY, has_code

    try:
        with create_engine("postgresql+pg8000" + db.url[db.url.index(":") :]).begin() as tx:
            for _ in range(2):
                db.execute(tx, "insert into cairn_transactions (gtrid, outcome) values ('a', 'aborted')")
    except Exception as error:
        print(has_code(error, DUPLICATE_KEY))


def make_mistakes():
    async def later(job, tx):
        pass

    def attempt(name, work, *args, **options):
        try:
            work(*args, **options)
            print(f"{name}: done")
        except (TypeError, ValueError, RuntimeError) as error:
            print(f"{name}: {error}")

    class Gift(Line):
        wrapping: str

    Deposit, Withdrawal = (dataclasses.make_dataclass(name, [("cents", int)]) for name in ("Deposit", "Withdrawal"))
    events = app.queue("events", List[Union[Deposit, Withdrawal, Line, Gift]])
    anything, change = app.queue("anything"), dataclasses.replace
    with db.begin() as tx:
        attempt("a dict", typed.send, tx, {"id": 1})
        attempt("a field", typed.send, tx, change(ORDER, id="17"))
        attempt("a nested field", typed.send, tx, change(ORDER, lines=[{"item": "tea"}]))
        line = {"item": "tea", "count": 1}
        attempt("a union", events.send, tx, [Deposit(1), line, Withdrawal(1)])
        attempt("a union of dicts", events.send, tx, [{**line, "wrapping": "red"}])
        Colour = enum.Enum("Colour", {"LIME": "L"})
        attempt("a union in a set", app.queue("marks", Set[Union[Size, Colour]]).send, tx, {Colour.LIME})
        euros = {"__post_init__": lambda self: setattr(self, "cents", self.cents * 100)}
        Price = dataclasses.make_dataclass("Price", [("cents", int)], namespace=euros)
        attempt("a conversion", app.queue("prices", Price).send, tx, Price(5))
        Count = dataclasses.make_dataclass("Count", [("item", str), ("count", int), ("unit", str)])
        counts = app.queue("counts", Union[Line, Count])
        attempt("a class as a dict", counts.send, tx, Count("tea", 1, "kg"))
        attempt("a dict as a class", events.send, tx, [{"cents": 1}])
        attempt("NaN", typed.send, tx, change(ORDER, place=(float("nan"), 0)))
        attempt("untyped bytes", anything.send, tx, {"file": b"x"})
        attempt("an option", anything.send, tx, 1, delay=5)
        attempt("a naive time", anything.send, tx, 1, at=datetime.datetime(2030, 1, 1))
        attempt("no transaction", anything.send, 1)
        attempt("a pool", anything.send, db.pool, 1)
        attempt("asend", lambda: asyncio.run(anything.asend(tx, 1)))
    with db.pool.connection() as tx:
        attempt("autocommit", anything.send, tx, 1)
    attempt("a setting", app.queue, "other", retries=3)
    attempt("a type", app.queue, "other", threading.Event)
    attempt("a queue twice", app.queue, "typed")
    attempt("an async handler", anything.handler, later)
    attempt("a handler without tx", anything.handler, lambda job: None)
    attempt("a second handler", jobs.orders.handler, lambda job, tx: None)
    attempt("no threads", anything.handler, concurrency=0)
    attempt("no handler", app.run)


def send_async():
    """Commits "tea", and rolls "never" back."""

    async def with_sqlalchemy():
        from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

        engine = create_async_engine("postgresql+asyncpg" + db.url[db.url.index(":") :])
        await send_both(async_sessionmaker(engine).begin)
        await engine.dispose()

    async def with_psycopg():
        async with await db.psycopg.AsyncConnection.connect(db.url) as connection:
            await send_both(connection.transaction)

    async def send_both(begin):
        with suppress(LookupError):
            async with begin() as tx:
                await jobs.orders.asend(tx, "never")
                raise LookupError
        async with begin() as tx:
            await jobs.orders.asend(tx, "tea")

    ways = {"sqlalchemy": with_sqlalchemy, "psycopg": with_psycopg, "django": lambda: jobs.orders.asend("tea")}
    asyncio.run(ways[db.library]())


def send_after_changes():
    """Prints how many rows the database had got at each send."""
    from sqlalchemy import Column, Text, event, orm, text

    class Item(orm.declarative_base()):
        __tablename__ = "items"
        item = Column(Text, primary_key=True)

    def send_in_flush(session, *_):
        jobs.orders.send(session, "flushed", group="a")

    with db.sessions(autoflush=False) as tx:
        event.listen(tx, "after_flush", send_in_flush)
        for item, options in [("tea", {}), ("milk", {"group": "a"}), ("beer", {"key": "a"})]:
            tx.add(Item(item=item))
            jobs.orders.send(tx, item, **options)
            print(tx.connection().scalar(text("select count(*) from items")))


def send_gathered():
    """Each gather fails, and its other sends go on while its savepoint is rolled back."""
    from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

    async def gather(tx, items, *changes):
        try:
            async with tx.begin_nested():
                await tx.connection()
                tx.add_all(changes)
                await asyncio.gather(*(jobs.orders.asend(tx, item, group="a") for item in items))
        except Exception as error:
            print(error)
        await asyncio.sleep(0.2)

    async def send():
        engine = create_async_engine("postgresql+psycopg" + db.url[db.url.index(":") :])
        async with async_sessionmaker(engine).begin() as tx:
            await gather(tx, ["a", "b", "c", 17])
            await gather(tx, ["d", "e", "f"], db.Note(note="never"))
            await jobs.orders.asend(tx, "tea", group="a")
        await engine.dispose()

    asyncio.run(send())


def send_with_autocommit():
    """Only SQLAlchemy 1.4 has such sessions and connections."""
    for tx in (db.sessions(autocommit=True), db.engine.connect()):
        with suppress(RuntimeError):
            jobs.orders.send(tx, "never")
        with tx.begin():
            jobs.orders.send(tx, "tea")


def send_through_aiomysql():
    from sqlalchemy.ext.asyncio import create_async_engine

    async def send(item, **options):
        engine = create_async_engine("mysql+aiomysql" + db.url[db.url.index(":") :], **options)
        with suppress(RuntimeError):
            async with engine.begin() as tx:
                await jobs.orders.asend(tx, item)
        await engine.dispose()

    asyncio.run(send("never", isolation_level="AUTOCOMMIT"))
    asyncio.run(send("tea"))


def send_on_commit():
    """Prints the warnings."""
    cairn.log.addHandler(logging.StreamHandler(sys.stdout))
    jobs.orders.send("outside")
    with db.begin():
        jobs.orders.send("inside")
        print("committing")
        for _ in range(2):
            db.transaction.on_commit(lambda: jobs.orders.send("after"))


def migrate():
    """Runs the relay's SQL as the guide's migration does."""
    from django.db import migrations

    with db.connection.schema_editor() as editor:
        migrations.RunSQL(os.environ["TABLES"]).database_forwards("shop", editor, None, None)
    with db.begin():
        jobs.orders.send("tea")


def follow_jobs():
    with db.begin() as tx:
        for body in ("answer", "reject", "report"):
            db.send(jobs.orders, tx, body, key=f"{body} /?é")
    print(jobs.orders.outcome("answer /?é", 100))
    print(jobs.orders.outcome("reject /?é", 100))
    while (running := jobs.orders.outcome("report /?é", 0.2)).progress is None:
        pass
    print(running)
    print(jobs.orders.cancel("report /?é"), jobs.orders.cancel("other"), jobs.orders.outcome("other", 0).state)


def trace():
    from opentelemetry import trace
    from opentelemetry.sdk.trace import TracerProvider

    trace.set_tracer_provider(TracerProvider())
    stop, orders = threading.Event(), app.queue("orders", str)

    @orders.handler
    def compare(job, tx):
        span = trace.get_current_span()
        print(span.name, span.parent.span_id == sender.get_span_context().span_id)
        stop.set()

    with trace.get_tracer("shop").start_as_current_span("order") as sender, db.begin() as tx:
        orders.send(tx, "tea")
    app.run(stop=stop)


def sign_calls():
    """`signing.py` is the guide's."""
    from signing import sign

    orders = cairn.App(db.database, sign=sign).queue("orders", max_deliveries=3)
    orders.declare()
    print(json.dumps(orders.outcome("a b/é", 0).state))
