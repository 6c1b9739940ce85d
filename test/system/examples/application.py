"""An application of either library: `application.py LIBRARY COMMAND [ARGUMENT]`. Its rows are in shop_order.

The tests of upgrades also run it with the module of 0.8.0.
"""

import datetime
import decimal
import enum
import json
import os
import sys
import threading
import uuid
from contextlib import contextmanager, suppress

import cairn

library, command, *arguments = sys.argv[1:]

if library == "django":
    from django.db import connection, transaction

    import shop

    consume = cairn.consume

    @contextmanager
    def begin():
        with transaction.atomic():
            yield None

    def savepoint(session):
        return transaction.atomic()

    def write(session, item):
        shop.Order.objects.create(item=item)

    def send(session, *args, **options):
        cairn.send(*args, **options)

    def execute(session, sql):
        connection.cursor().execute(sql)

else:
    from sqlalchemy import Column, Integer, String, create_engine, text
    from sqlalchemy.orm import declarative_base, sessionmaker

    class Order(declarative_base()):
        __tablename__ = "shop_order"
        id = Column(Integer, primary_key=True)
        item = Column(String)

    url = os.environ["DATABASE_URL"].replace("postgres:", "postgresql+psycopg2:", 1)
    engine = create_engine(url, **json.loads(os.environ.get("ENGINE", "{}")))
    sessions = sessionmaker(engine)
    messages = cairn.SQLAlchemy(sessions, schema=os.environ.get("CAIRN_SCHEMA"))
    consume, send, begin = messages.consume, messages.send, sessions.begin

    def savepoint(session):
        return session.begin_nested()

    def write(session, item):
        session.add(Order(item=item))

    def execute(session, sql):
        session.execute(text(sql))


class Queue(str, enum.Enum):
    ORDERS = "orders"


class Impatient(threading.Event):
    def wait(self, timeout):
        return super().wait(0.02)


def handler(body, delivery, session=None):
    """Writes a row and sends a receipt. The body says what else happens in the first delivery."""
    write(session, body)
    send(session, "receipts", body)
    if delivery["deliveryCount"] > 1:
        return
    if body == "raise":
        raise ValueError("no paper") from OSError("https://u:secret@printer.example/secret is empty\nsecret")
    if body == "savepoint":
        with suppress(LookupError), savepoint(session):
            write(session, "never")
            send(session, "receipts", "never")
            raise LookupError()
        with savepoint(session):
            execute(session, "select 1")
    # This is what MySQL does after a deadlock.
    if body == "silent rollback":
        execute(session, "rollback")
        if os.environ["DATABASE_URL"].startswith("mysql"):
            send(session, "receipts", "never")
    if body == "rollback":
        session.rollback() if session else transaction.set_rollback(True)
    if body == "commit":
        (session or transaction).commit()
    if body == "coroutine":
        return later()


async def later(*args):
    pass


def attempt(name, work, *args, **options):
    try:
        work(*args, **options)
        print(f"{name}: done")
    except (TypeError, ValueError, RuntimeError) as error:
        print(f"{name}: {type(error).__name__}: {error}")


if command == "consume":
    consume(Queue.ORDERS, handler, lease_seconds=int(arguments[0]), stop=Impatient())
elif command == "send":
    key = uuid.UUID(int=1)
    at = datetime.datetime(2030, 1, 2, 3, 4, 5, 6, datetime.timezone.utc)
    with begin() as session:
        write(session, "tea")
        body = {"id": key, "price": decimal.Decimal("0.10"), "at": at, "day": at.date(), "name": "Müller € 😀 :a %s"}
        send(session, Queue.ORDERS, body, group=7, message_id=key, headers={"at": at, "no": None}, reply_to=None)
        send(session, "later", 1, delay_seconds=599.5, ttl_seconds=60, key=7, tenant=3)
        send(session, "later", 2, delaySeconds=600, deduplicationId="two")
    with suppress(LookupError), begin() as session:
        write(session, "unicorn")
        send(session, "orders", "unicorn")
        raise LookupError()
elif command == "try":
    with begin() as session:
        for name, (queue, options) in json.loads(arguments[0]).items():
            attempt(name, send, session, queue, name, **options)
        attempt("a set", send, session, "orders", {1})
        attempt("NaN", send, session, "orders", decimal.Decimal("NaN"))
        attempt("a large body", send, session, "orders", "x" * 2**20)
    attempt("an engine", send, engine, "orders", "never")
    attempt("an async handler", consume, "orders", later)
    attempt("no lease", consume, "orders", handler, lease_seconds=0)
    with engine.begin() as connection:
        attempt("a connection", send, connection, "orders", "a connection")
        attempt("sessions of a connection", cairn.SQLAlchemy(sessionmaker(connection)).consume, "orders", handler)
