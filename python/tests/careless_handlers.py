"""The worker of `test_careless.py`. Its handler writes a row and sends a receipt, and then does what the first word of
the body names."""

import multiprocessing
import os
import sys
import threading
import time
from contextlib import suppress
from importlib import import_module

from support.libraries import library_of_program

import cairn
from cairn._database import Connection

db = library_of_program()
seen = set()
source = db.database

if hasattr(db, "connections"):
    from django.db import transaction

if hasattr(db, "sessions"):
    from sqlalchemy import Column, String
    from sqlalchemy.orm import declarative_base, scoped_session

    global_session = scoped_session(db.sessions)
    if os.environ.get("IS_SCOPED"):
        source = cairn.SQLAlchemy(global_session)

    class Note(declarative_base()):
        __tablename__ = "notes"
        note = Column(String, primary_key=True)


app = cairn.App(source)
# The jobs share a group, which would otherwise wait for the first that fails.
orders = app.queue("orders", str, max_deliveries=1, dead_letter_queue="orders.dead-letters")
receipts = app.queue("receipts", str)


@orders.handler
def handle(job, tx=None):
    print(f"attempt {job.attempt} at {job.body!r}")
    db.write(tx, job.body)
    db.send(receipts, tx, job.body)
    return getattr(Acts(job, tx), job.body.split()[0], lambda: None)()


def in_thread(work):
    thread = threading.Thread(target=work)
    thread.start()
    thread.join()


def before_commit(work):
    """Acts as a thread that has outlived its handler, between the commit record and the commit."""
    record = Connection.record

    def record_and_work(*args):
        Connection.record = record
        record(*args)
        in_thread(work)

    Connection.record = record_and_work


class Acts:
    def __init__(self, job, tx):
        self.job, self.tx = job, tx

    def fail(self):
        raise ValueError("no paper")

    def later(self):
        if self.job.id not in seen:
            seen.add(self.job.id)
            raise cairn.RetryLater(0.5)

    def hang_up(self):
        is_postgres = os.environ["DATABASE_URL"].startswith("postgres")
        db.execute(self.tx, "select pg_terminate_backend(pg_backend_pid())" if is_postgres else "kill connection_id()")

    def savepoints(self):
        with suppress(Exception), db.savepoint(self.tx):
            db.write(self.tx, "never")
            db.send(receipts, self.tx, "never")
            db.execute(self.tx, "select * from missing")
        with db.savepoint(self.tx):
            db.execute(self.tx, "select 1")

    def caught_error(self):
        with suppress(Exception):
            db.execute(self.tx, "select * from missing")

    def commit(self):
        db.commit(self.tx)

    def caught_commit(self):
        with suppress(Exception):
            db.execute(self.tx, "commit")

    def caught(self):
        """Older code logs each error, and goes on. The rest of the body names what it tries."""
        with suppress(Exception):
            getattr(self, self.job.body.split()[1])()

    def commit_in_savepoint(self):
        with db.savepoint(self.tx):
            db.driver_of(self.tx).commit()

    def plain_rollback(self):
        (self.tx or transaction).rollback()

    def sql_commit(self):
        db.execute(self.tx, "/* done */ COMMIT")

    def sql(self):
        db.execute(self.tx, self.job.body[4:])

    def driver_commit(self):
        with suppress(Exception):
            db.driver_of(self.tx).commit()
        db.write(self.tx, "never")

    def connection_commit(self):
        with suppress(Exception):
            self.tx.connection().get_transaction().commit()
        self.tx.close()

    def driver_loop(self):
        self.commit_each(db.driver_of(self.tx), lambda raw, sql: raw.cursor().execute(sql))

    def connection_loop(self):
        self.commit_each(self.tx.connection(), db.execute)

    def commit_each(self, connection, execute):
        """Older code commits each row, and goes on after an error."""
        for _ in range(2):
            try:
                execute(connection, "insert into items values ('never')")
                connection.commit()
            except Exception:
                connection.rollback()

    def listener_error(self):
        from sqlalchemy import event

        event.listen(self.tx, "before_commit", lambda _: self.caught_error())

    def listener_rollback(self):
        """A listener of the worker's flush catches a deadlock."""
        self.in_flushes(db.driver_of(self.tx).rollback)

    def second_flush(self):
        """The same, in the flush of a row that a listener has added."""
        self.in_flushes(lambda: self.tx.add(Note(note="never 2")), db.driver_of(self.tx).rollback)

    def flush_commit(self):
        self.in_flushes(db.driver_of(self.tx).commit)

    def late_flush(self):
        """After this rollback, psycopg2 would let each statement of the flush commit."""
        db.driver_of(self.tx).cursor().execute("rollback")
        self.in_flushes()

    def in_flushes(self, *steps):
        """Leaves a row for the worker to flush, and takes a step in each flush."""
        from sqlalchemy import event

        steps = iter(steps)
        self.tx.add(Note(note="never"))
        event.listen(self.tx, "after_flush", lambda *_: next(steps, int)())

    def flushes(self):
        self.tx.add(Note(note="flushed"))

    def other_session(self):
        """Helpers that use a global session, which nothing commits."""
        global_session.add(Note(note="never"))

    def other_session_closed(self):
        """Flask does this at the end of a context."""
        self.other_session()
        global_session.remove()

    def other_session_late(self):
        from sqlalchemy import event

        event.listen(self.tx, "before_commit", lambda _: self.other_session())

    def other_change(self):
        """Changes the row that `other_read` has written, to the body's second word."""
        global_session.get(Note, "allowed").note = self.job.body.split()[1]
        if self.job.body.endswith("closed"):
            global_session.remove()

    def bound_session(self):
        with db.sessions(bind=self.tx.connection()) as session:
            session.add(Note(note="bound"))
            session.commit()

    def other_session_failed(self):
        """What it leaves there must not fail the next job."""
        self.other_session()
        self.fail()

    def engine_listener(self):
        from sqlalchemy import event

        event.listen(self.tx.connection(), "commit", lambda connection: connection.connection.rollback())

    def listener_deadlock(self):
        """A listener of the worker's commit catches a deadlock, and goes on."""
        from sqlalchemy import event

        event.listen(self.tx, "before_commit", lambda _: self.driver_rollback())

    def listener_driver(self):
        """Like `listener_deadlock`, but SQLAlchemy sees no statement."""
        from sqlalchemy import event

        event.listen(self.tx, "before_commit", lambda _: db.driver_of(self.tx).rollback())

    def listener_write(self):
        from sqlalchemy import event

        event.listen(self.tx, "before_commit", lambda _: self.caught_write())

    def listeners(self):
        from sqlalchemy import event

        event.listen(self.tx, "before_commit", lambda _: db.execute(self.tx, "select 1"))
        event.listen(self.tx, "after_commit", lambda _: self.note_elsewhere("after_commit"))

    def audit(self):
        """A listener of all sessions notes each commit of this thread."""
        from sqlalchemy import event

        thread = threading.current_thread()

        @event.listens_for(db.sessions, "before_commit")
        def note(session):
            if threading.current_thread() is thread:
                db.execute(session, "insert into notes values ('audit')")

    def hook(self):
        """A listener of this session alone, which the first attempt leaves behind."""
        from sqlalchemy import event

        sql = f"insert into notes values ('{self.job.body}')"
        event.listen(self.tx, "before_commit", lambda session: db.execute(session, sql))
        self.later()

    def note_elsewhere(self, note):
        with db.other_connection() as other:
            db.execute(other, f"insert into notes values ('{note}')")

    def rollback(self):
        db.roll_back(self.tx)
        db.write(self.tx, "never")

    def sql_rollback(self):
        db.execute(self.tx, "rollback")
        db.write(self.tx, "never")

    def driver_rollback(self):
        """This is what MySQL does after a deadlock."""
        raw = db.driver_of(self.tx)
        raw.pgconn.exec_(b"rollback") if hasattr(raw, "pgconn") else raw.rollback()
        db.write(self.tx, "never")

    def driver_autocommit(self):
        """The next job must not get this connection."""
        raw = db.driver_of(self.tx)
        raw.rollback()
        raw.autocommit(True)

    def isolation_level(self):
        """The usual step before a VACUUM. psycopg2 then rolls back, and commits each statement."""
        db.driver_of(self.tx).set_isolation_level(0)
        db.write(self.tx, "never")

    def raised_rollback(self):
        raise import_module("psycopg").Rollback()

    def ddl(self):
        db.execute(self.tx, "create temporary table scratch (id int)")
        db.execute(self.tx, "create table made (id int)")

    def close(self):
        db.disconnect(self.tx)

    def late_close(self):
        before_commit(self.tx.close)

    def late_error(self):
        # A session would refuse the statement itself by then.
        self.tx = self.tx.connection() if hasattr(db, "sessions") else self.tx
        before_commit(self.caught_error)

    def thread(self):
        in_thread(lambda: db.execute(self.tx, "select 1"))

    def open_block(self):
        seen.add(block := db.savepoint(self.tx))
        block.__enter__()

    def other_write(self):
        with db.other_connection() as other:
            db.write(other, "never")

    def other_sql(self):
        with db.other_connection() as other:
            db.execute(other, self.job.body.partition(" ")[2])

    def other_bytes(self):
        """This is what `execute_values` of psycopg2 passes."""
        with db.other_connection() as other:
            other.cursor().execute(b"insert into items values ('never')")

    def other_composed(self):
        driver = type(db.driver_of(self.tx)).__module__.split(".")[0]
        sql = import_module(f"{driver}.sql")
        with db.other_connection() as other:
            db.execute(other, sql.SQL("insert into {} values ('never')").format(sql.Identifier("items")))

    def other_stream(self):
        with db.other_connection() as other:
            list(other.cursor().stream("insert into items values ('never') returning item"))

    def caught_write(self):
        with suppress(Exception):
            self.other_write()

    def other_send(self):
        with db.other_connection() as other:
            db.send(receipts, other, "never")

    def other_read(self):
        with db.other_connection() as other:
            db.execute(other, "with one as (select 1) select * from one")
            with cairn.at_least_once():
                db.execute(other, "insert into notes values ('allowed')")

    def on_commit(self):
        transaction.on_commit(lambda: db.execute(None, "insert into notes values ('on_commit')"))
        transaction.on_commit(self.fail)

    def lost_at_end(self):
        """The connection is lost just before Django turns autocommit on again."""

        def rollback():
            del db.connections["default"].rollback
            db.connections["default"].rollback()
            with suppress(Exception):
                self.hang_up()

        db.connections["default"].rollback = rollback
        self.fail()

    def deferred(self):
        db.execute(self.tx, "insert into children values (1)")

    async def coroutine(self):
        pass

    def generator(self):
        yield

    def function(self):
        return self.fail

    def exit(self):
        sys.exit(3)

    def pool(self):
        """The block's end sends SIGTERM to a child that is busy, and waits for it."""
        context = multiprocessing.get_context("fork")
        ours, theirs = context.Pipe()
        with context.Pool(1, lambda: (theirs.send("busy"), time.sleep(600))):
            ours.recv()

    def fork(self):
        """One child returns from the handler, and one raises."""
        for leave in (int, self.exit):
            if os.fork() == 0:
                return leave()
            os.wait()
