"""The same few operations for each library. LIBRARY chooses one, and DATABASE_URL its database."""

import json
import os
import sys
from contextlib import contextmanager
from importlib import import_module
from importlib.util import find_spec
from urllib.parse import urlsplit

import cairn

library, url, schema = os.environ["LIBRARY"], os.environ["DATABASE_URL"], os.environ["SCHEMA"] or None
is_postgres = url.startswith("postgres")

# The mysqlclient of conda-forge lacks the plugin for MariaDB's passwords.
if os.environ["IS_MARIADB"] == "true" and sys.prefix != "/usr" and find_spec("pymysql"):
    import_module("pymysql").install_as_MySQLdb()

if library.startswith("django"):
    import django
    from django.conf import settings
    from django.db import connection, connections, transaction

    parts = urlsplit(url)
    default = {
        "ENGINE": f"django.db.backends.{'postgresql' if is_postgres else 'mysql'}",
        **{"HOST": parts.hostname, "PORT": parts.port, "USER": parts.username, "PASSWORD": parts.password},
        "NAME": parts.path[1:],
    }
    options = {"pool": {"min_size": 1, "max_size": 2}} if library == "django-pool" else {}
    settings.configure(
        DATABASES={"default": {**default, "OPTIONS": options}, "other": default},
        CAIRN_SCHEMA=schema,
        INSTALLED_APPS=["cairn"],
        **json.loads(os.environ.get("SETTINGS", "{}")),
    )
    django.setup()
    database = cairn.Django()

    def begin():
        return transaction.atomic()

    def savepoint(tx):
        return transaction.atomic()

    def execute(tx, sql):
        (tx or connection).cursor().execute(sql)

    def driver_of(tx):
        return connection.connection

    @contextmanager
    def other_connection():
        yield connections["other"]

    def commit(tx):
        transaction.commit()

    def roll_back(tx):
        transaction.set_rollback(True)

    def close(tx):
        connection.close()

else:

    def commit(tx):
        tx.commit()

    def roll_back(tx):
        tx.rollback()

    def close(tx):
        tx.close()


class Traced:
    """A proxy for a driver's connection, as tracing libraries make."""

    def __init__(self, connection):
        self.__dict__["connection"] = connection

    def __getattr__(self, name):
        return getattr(self.connection, name)


if library in ("sqlalchemy", "pymysql"):
    from sqlalchemy import Column, String, create_engine, event, text
    from sqlalchemy.orm import declarative_base, scoped_session, sessionmaker

    of_postgres = "postgresql+psycopg" if find_spec("psycopg") else "postgresql+psycopg2"
    driver = of_postgres if is_postgres else "mysql+pymysql" if library == "pymysql" else "mysql"
    engine = create_engine(driver + url[url.index(":") :], **json.loads(os.environ.get("ENGINE", "{}")))
    if os.environ.get("TRACED"):
        event.listen(engine, "do_connect", lambda dialect, _, args, options: Traced(dialect.connect(*args, **options)))
    sessions = sessionmaker(engine)
    global_session = scoped_session(sessions)
    sources = {
        "scoped": global_session,
        "hidden": lambda: global_session(),
        "shared": scoped_session(sessions, scopefunc=lambda: "no request"),
    }
    database = cairn.SQLAlchemy(sources.get(os.environ.get("SESSIONS"), sessions), schema)
    begin = other_connection = sessions.begin

    class Note(declarative_base()):
        __tablename__ = "notes"
        note = Column(String, primary_key=True)

    def savepoint(tx):
        return tx.begin_nested()

    def execute(tx, sql):
        tx.execute(text(sql))

    def driver_of(tx):
        return tx.connection().connection


if library.startswith("psycopg"):
    import psycopg
    from psycopg_pool import ConnectionPool

    # Cairn must cope with a pool's own rows, and with its autocommit.
    pool = ConnectionPool(
        url, min_size=1, max_size=10, kwargs={"row_factory": psycopg.rows.dict_row, "autocommit": True}, open=False
    )
    if library == "psycopg":
        pool.open()
    database = cairn.Psycopg(pool if library == "psycopg" else url, schema)
    other_connection = pool.connection

    def begin():
        return psycopg.connect(url)

    def savepoint(tx):
        return tx.transaction()

    def execute(tx, sql):
        tx.execute(sql)

    def driver_of(tx):
        return tx


def write(tx, item):
    execute(tx, "insert into items values ('{}')".format(item.replace("'", "''")))


def send(queue, tx, body, **options):
    queue.send(*([] if library.startswith("django") else [tx]), body, **options)
