"""Throwaway servers of PostgreSQL, MariaDB and MySQL, and a database for each test."""

from __future__ import annotations

import glob
import itertools
import os
import shutil
import socket
import subprocess
import tempfile
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from . import missing, need, until

DATABASE_ID = "0123456789abcdef"

_TABLES = {
    "postgres": [
        "cairn_transactions (gtrid text primary key, outcome text not null, decided_at timestamptz default now(),"
        " jobs text, sent text)",
        "cairn_databases (store_id text primary key, id text not null, turn bigint not null default 0, home text,"
        " epoch bigint not null default 0)",
        "cairn_outbox (id bigint generated always as identity primary key, queue text, exchange text, routing_key text,"
        " body text, bytes bytea, options json, created_at timestamptz default clock_timestamp(), set_aside text)",
        "cairn_outbox_lock (id int primary key default 1, store_id text not null, last_gtrid text)",
    ],
    "mariadb": [
        "cairn_transactions (gtrid varbinary(128) primary key, outcome varchar(16) not null, decided_at datetime(6),"
        " jobs longtext, sent longtext)",
        "cairn_databases (store_id varbinary(255) primary key, id varbinary(64) not null, turn bigint not null,"
        " home blob, epoch bigint not null default 0)",
        "cairn_outbox (id bigint auto_increment primary key, queue text, exchange text, routing_key text,"
        " body longtext, bytes longblob, options longtext, created_at datetime(6), set_aside text)",
        "cairn_outbox_lock (id int primary key default 1, store_id varbinary(255) not null, last_gtrid varbinary(128))",
    ],
}

# However this process ends, the pipe to this shell closes, and the shell ends the server and deletes its data.
_GUARD = """({start}) </dev/null >log 2>&1 &
read -r _
while kill -{signal} $! 2>/dev/null; do sleep 0.02; done
rm -rf "$PWD"
"""
_NOBODY = 65_534


class Database:
    """It has the relay's tables, and `items (item)` for the rows of handlers."""

    def __init__(self, server: DatabaseServer, name: str) -> None:
        self.server, self.name, self.kind = server, name, server.kind
        self.is_postgres = self.kind == "postgres"
        self.url = f"{'postgresql://postgres' if self.is_postgres else 'mysql://root'}@127.0.0.1:{server.port}/{name}"
        self._connection = self.connect()
        if self.is_postgres:
            # Only the test's own statements find Cairn's tables without their schema.
            self.query("set search_path = public, cairn")

    def connect(self) -> Any:
        """A driver's connection with autocommit."""
        return self.server.connect(self.name)

    def query(self, sql: str, *values: Any) -> list[tuple[Any, ...]]:
        return _query(self._connection, sql, *values)

    def create_tables(self, store_id: str, schema: str = "") -> None:
        """As a relay does at its first start. `schema` has its quotes."""
        prefix = f"{schema}." if schema else ""
        for table in _TABLES["postgres" if self.is_postgres else "mariadb"]:
            self.query(f"create table {prefix}{table}")
        self.query(f"insert into {prefix}cairn_databases values ('{store_id}', '{DATABASE_ID}', 1, null, 0)")

    def items(self) -> list[str]:
        return sorted(item for (item,) in self.query("select item from items"))

    def end_connections(self) -> None:
        """Ends all but the one of `query`."""
        if self.is_postgres:
            others = "from pg_stat_activity where datname = current_database() and pid <> pg_backend_pid()"
            until(lambda: not self.query(f"select pg_terminate_backend(pid) {others}"))
            return
        sql = "select id from information_schema.processlist where db = database() and id <> connection_id()"
        for (number,) in self.query(sql):
            with suppress(Exception):
                self.query(f"kill {number}")

    def close(self) -> None:
        self.end_connections()
        self._connection.close()


class DatabaseServer:
    kind: str

    def _start(self, start: str, signal: str, user: int | None = None) -> None:
        self._folder = Path(tempfile.mkdtemp(prefix=f"cairn-{self.kind}-"))
        self._names = (f"test_{number}" for number in itertools.count(1))
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            self.port = probe.getsockname()[1]
        if user is not None:
            os.chown(self._folder, user, user)
        self._guard = subprocess.Popen(
            ["/bin/sh", "-c", _GUARD.format(start=start, signal=signal)],
            cwd=self._folder,
            env={**os.environ, "LC_ALL": "C", "PORT": str(self.port)},
            stdin=subprocess.PIPE,
            start_new_session=True,
            preexec_fn=None if user is None else lambda: (os.setgid(user), os.setuid(user)),
        )
        log = self._folder / "log"
        # Only this line shows that the server on that port is ours.
        until(
            lambda: log.exists() and any(line in log.read_text() for line in _READY),
            log.read_text,
            seconds=60,
        )
        self._admin = self.connect(None)

    def connect(self, name: str | None) -> Any:
        raise NotImplementedError

    def new_database(self) -> Database:
        raise NotImplementedError

    def query(self, sql: str, *values: Any) -> list[tuple[Any, ...]]:
        """Runs a statement outside the tests' databases."""
        return _query(self._admin, sql, *values)

    def stop(self) -> None:
        self._admin.close()
        self._guard.communicate(b"\n")


_READY = ("ready to accept connections", "ready for connections")


class Postgres(DatabaseServer):
    kind = "postgres"

    def __init__(self) -> None:
        self._driver = need("psycopg2" if find_spec("psycopg2") and not find_spec("psycopg") else "psycopg")
        folders = os.environ.get("POSTGRES_BIN") or os.pathsep.join(
            [os.environ["PATH"], *glob.glob("/usr/lib/postgresql/*/bin")]
        )
        programs = Path(shutil.which("initdb", path=folders) or missing("PostgreSQL")).resolve().parent
        self._start(
            f"'{programs}/initdb' --pgdata data --username=postgres --auth=trust --encoding=UTF8 --locale=C --no-sync"
            f" && exec '{programs}/postgres' -D data -p $PORT -c listen_addresses=127.0.0.1 -c unix_socket_directories="
            " -c fsync=off -c full_page_writes=off -c autovacuum=off -c max_connections=200",
            "QUIT",
            # PostgreSQL refuses to run as root.
            _NOBODY if os.getuid() == 0 else None,
        )
        self._name = "unused"
        self.query("create database unused")

    def connect(self, name: str | None) -> Any:
        connection = self._driver.connect(host="127.0.0.1", port=self.port, user="postgres", dbname=name or "postgres")
        connection.autocommit = True
        return connection

    def new_database(self) -> Database:
        """Emptying the last one is faster than creating one. Its new name keeps the threads of earlier tests out."""
        former, self._name = self._name, next(self._names)
        self.query(f"alter database {former} allow_connections false")
        until(
            lambda: not self.query("select pg_terminate_backend(pid) from pg_stat_activity where datname = %s", former)
        )
        self.query(f"alter database {former} rename to {self._name}")
        self.query(f"alter database {self._name} reset all")
        self.query(f"alter database {self._name} allow_connections true connection limit -1")
        database = Database(self, self._name)
        schemas = "select quote_ident(nspname) from pg_namespace where nspname !~ '^(pg_|information_schema)'"
        for (schema,) in database.query(schemas):
            database.query(f"drop schema {schema} cascade")
        database.query("create schema public")
        return database


class MariaDB(DatabaseServer):
    kind = "mariadb"

    def __init__(self) -> None:
        self._driver = need("pymysql")
        flags = (
            f"--no-defaults {'--user=root' if os.getuid() == 0 else ''} --datadir=$PWD/data --tmpdir=$PWD"
            " --innodb-buffer-pool-size=64M --innodb-flush-log-at-trx-commit=0 --innodb-file-per-table=0"
        )
        self._start(f"{self._commands(flags)} --socket=$PWD/socket --bind-address=127.0.0.1 --port=$PORT", "KILL")

    def _commands(self, flags: str) -> str:
        server = shutil.which("mariadbd", path=f"{os.environ['PATH']}{os.pathsep}/usr/sbin") or missing("MariaDB")
        flags += " --innodb-log-file-size=16M --character-set-server=utf8mb4 --debug-no-sync"
        setup = f"mariadb-install-db {flags} --auth-root-authentication-method=normal --skip-test-db"
        return f"{setup} && exec '{server}' {flags}"

    def connect(self, name: str | None) -> Any:
        return self._driver.connect(host="127.0.0.1", port=self.port, user="root", database=name, autocommit=True)

    def new_database(self) -> Database:
        name = next(self._names)
        self.query(f"create database {name}")
        return Database(self, name)


class MySQL(MariaDB):
    """It takes seconds to start, so its tests are nightly."""

    kind = "mysql"

    def _commands(self, flags: str) -> str:
        server = shutil.which("mysqld", path=os.environ.get("MYSQL_BIN", "")) or missing("MySQL (set MYSQL_BIN)")
        flags += " --innodb-redo-log-capacity=32M --mysqlx=OFF --skip-log-bin"
        return f"'{server}' {flags} --initialize-insecure >/dev/null 2>&1 && exec '{server}' {flags}"


def _query(connection: Any, sql: str, *values: Any) -> list[tuple[Any, ...]]:
    with connection.cursor() as cursor:
        cursor.execute(sql, values or None)
        return list(cursor.fetchall()) if cursor.description else []
