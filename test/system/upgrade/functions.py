"""An application with a function and a cron. `send ITEM` sends a job, and `work COUNT` handles so many."""

import os
import sys
import threading
from decimal import Decimal

import psycopg

import cairn

url = os.environ["DATABASE_URL"]
app = cairn.App(cairn.Psycopg(url, schema="public"))
task = app.tasks("functions")
command, argument = sys.argv[1:]
booked: list[str] = []
stop = threading.Event()


@task(name="book")
def book(tx: psycopg.Connection, item: str, price: Decimal) -> None:
    tx.execute("insert into orders values (%s)", [f"{item}: {price * 2}"])
    booked.append(item)
    if len(booked) == int(argument):
        stop.set()


# The day is rare, so that no tick becomes a job.
@task(name="leap", cron="0 3 29 2 *", time_zone="Europe/Berlin")
def leap(tx: psycopg.Connection) -> None:
    pass


if command == "send":
    with psycopg.connect(url) as connection, connection.transaction():
        book.send(connection, argument, price=Decimal("0.25"))
else:
    app.run(stop=stop)
