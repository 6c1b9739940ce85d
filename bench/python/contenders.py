"""The same job for Cairn and for Procrastinate: it is sent in a transaction, and writes a row with its wait.

`beside-procrastinate.ts` gives the settings. Each side imports only its own library, because memory is measured.
"""

import itertools
import logging
import os
import random
import sys
import time

from sqlalchemy import create_engine, text
from sqlalchemy.orm import sessionmaker

THREADS = 8
kind, url = os.environ["KIND"], os.environ["DATABASE_URL"]
sessions = sessionmaker(create_engine(url.replace("postgres:", "postgresql+psycopg:"), pool_size=THREADS + 1))
logging.basicConfig(level=logging.WARNING)


def write(tx, number, wait):
    tx.execute(text("insert into done values (:number, :wait)"), {"number": number, "wait": wait})


if kind == "procrastinate":
    import procrastinate

    # It warns of an app in the main module, which does no harm if the tasks have names.
    logging.getLogger("procrastinate.blueprints").setLevel(logging.ERROR)
    app = procrastinate.App(connector=procrastinate.PsycopgConnector(conninfo=url))

    @app.task(name="work")
    def work(number, sent_at):
        wait = time.time() - sent_at
        with sessions.begin() as tx:
            write(tx, number, wait)

    def send(tx, **arguments):
        work.configure(connection=tx.connection().connection.driver_connection).defer(**arguments)

    def worker():
        with procrastinate.App(connector=procrastinate.SyncPsycopgConnector(conninfo=url)).open() as own:
            own.schema_manager.apply_schema()
        app.run_worker(concurrency=THREADS)

else:
    import cairn
    from cairn._command import main

    app = cairn.App(cairn.SQLAlchemy(sessions))
    task = app.tasks(concurrency=THREADS)

    @task(name="work")
    def work(tx, number: int, sent_at: float):
        write(tx, number, time.time() - sent_at)

    send = work.send

    def worker():
        sys.argv[1:] = ["__main__:app", *(["--serve"] if kind == "serve" else [])]
        main()


def sender():
    """Each line of its input asks for some jobs, each of which has its own transaction."""
    numbers = itertools.count()
    for line in sys.stdin:
        count, pace = line.split()
        for number in itertools.islice(numbers, int(count)):
            if pace == "quiet":
                # A fixed pause would keep step with a poll.
                time.sleep(random.uniform(0.15, 0.25))
            with sessions.begin() as tx:
                send(tx, number=number, sent_at=time.time())
        print("sent")


globals()[sys.argv[1]]()
