"""The same few operations for each library. LIBRARY chooses one, and DATABASE_URL its database."""

import json
import os
import sys
from importlib import import_module
from importlib.util import find_spec
from urllib.parse import urlsplit

import cairn

library, url = os.environ["LIBRARY"], os.environ["DATABASE_URL"]
is_postgres = url.startswith("postgres")

# The mysqlclient of conda-forge lacks the plugin for MariaDB's passwords.
if os.environ["IS_MARIADB"] == "true" and sys.prefix != "/usr" and find_spec("pymysql"):
    import_module("pymysql").install_as_MySQLdb()

if library == "django":
    import django
    from django.conf import settings
    from django.db import connection, transaction

    parts = urlsplit(url)
    default = {
        "ENGINE": f"django.db.backends.{'postgresql' if is_postgres else 'mysql'}",
        **{"HOST": parts.hostname, "PORT": parts.port, "USER": parts.username, "PASSWORD": parts.password},
        "NAME": parts.path[1:],
    }
    settings.configure(
        DATABASES={"default": default},
        INSTALLED_APPS=["cairn"],
        **json.loads(os.environ.get("SETTINGS", "{}")),
    )
    django.setup()
    database = cairn.Django()

    def begin():
        return transaction.atomic()

    def execute(tx, sql):
        (tx or connection).cursor().execute(sql)


if library == "psycopg":
    import psycopg
    from psycopg_pool import ConnectionPool

    # Cairn must cope with a pool's own rows, and with its autocommit.
    pool = ConnectionPool(
        url, min_size=1, max_size=10, kwargs={"row_factory": psycopg.rows.dict_row, "autocommit": True}, open=True
    )
    database = cairn.Psycopg(pool)

    def begin():
        return psycopg.connect(url)

    def execute(tx, sql):
        tx.execute(sql)


def write(tx, item):
    execute(tx, "insert into items values ('{}')".format(item.replace("'", "''")))


def send(queue, tx, body, **options):
    queue.send(*([] if library == "django" else [tx]), body, **options)
