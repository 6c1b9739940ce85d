"""The application of the tests of `--serve`. CONNECTION has libpq's settings, which each library gets in its way."""

import json
import os
import time

import cairn

library, schema = os.environ["LIBRARY"], os.environ.get("SCHEMA") or None
given = json.loads(os.environ["CONNECTION"])

if library == "django":
    import django
    from django.conf import settings
    from django.db import connection, transaction

    names = {"NAME": "dbname", "USER": "user", "PASSWORD": "password", "HOST": "host", "PORT": "port"}
    default = {name: given.pop(setting, "") for name, setting in names.items()}
    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **default, "OPTIONS": given}})
    django.setup()
    database, begin = cairn.Django(schema=schema), transaction.atomic
elif library.startswith("sqlalchemy"):
    from sqlalchemy import create_engine, text
    from sqlalchemy.orm import sessionmaker

    sessions = sessionmaker(create_engine(library.replace("sqlalchemy-", "postgresql+") + "://", connect_args=given))
    database, begin = cairn.SQLAlchemy(sessions, schema), sessions.begin
else:
    import psycopg
    from psycopg_pool import ConnectionPool

    string = psycopg.conninfo.make_conninfo(**given)
    pool = ConnectionPool(kwargs=given, min_size=1, max_size=9, open=True) if library == "psycopg-pool" else None
    database = cairn.Psycopg(pool or string, schema)

    def begin():
        return psycopg.connect(string)


app = cairn.App(database)
orders = app.queue("orders", str)
# No command names this App, and no worker handles its queue.
unhandled = cairn.App(database).queue("unhandled", str)


@orders.handler(concurrency=4, lease_seconds=int(os.environ.get("LEASE_SECONDS", 30)), keep_results=True)
def handle(job, tx=None):
    item = job.body
    if item == "slow":
        print("the slow job runs", flush=True)
        while not os.path.exists("go"):
            time.sleep(0.01)
    if item == "fork" and os.fork() == 0:
        # It keeps the worker's pipe to the service open, but not the test's pipes.
        os.closerange(0, 3)
        while os.path.exists("served.py"):
            time.sleep(0.05)
        os._exit(0)
    if item == "ask":
        unhandled.declare()
        item = f"{orders.outcome('tea').value}, {orders.cancel('nothing')}, {unhandled.cancel('nothing')}"
    time.sleep(float(os.environ.get("SECONDS_EACH", 0)))
    sql = f"insert into public.items values ('{item}')"
    if library == "django":
        connection.cursor().execute(sql)
    else:
        tx.execute(text(sql) if library.startswith("sqlalchemy") else sql)
    return f"{item} is done"


def send(*items):
    with begin() as tx:
        for item in items:
            orders.send(*([] if library == "django" else [tx]), item, key=item)
