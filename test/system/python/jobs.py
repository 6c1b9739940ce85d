"""An App whose handler writes a row and sends a receipt. The first word of a body names what else it does."""

import json
import os
import sys

import libraries as db

import cairn

app = cairn.App(db.database)
orders = app.queue("orders", str, **json.loads(os.environ.get("QUEUE", "{}")))
receipts = app.queue("receipts", str)
seen = set()


@orders.handler(**json.loads(os.environ.get("HANDLER", "{}")))
def handle(job, tx=None):
    sys.stdout.write(f"attempt {job.attempt} at {job.body}\n")
    db.write(tx, job.body)
    db.send(receipts, tx, job.body)
    return getattr(Acts(job, tx), job.body.split()[0], lambda: None)()


class Acts:
    def __init__(self, job, tx):
        self.job, self.tx = job, tx

    def is_new(self):
        is_new = self.job.id not in seen
        seen.add(self.job.id)
        return is_new

    def fail(self):
        raise ValueError("no paper")

    def reject(self):
        raise cairn.Reject("no such item: 😀")

    def later(self):
        if self.is_new():
            raise cairn.RetryLater(0.5)

    def answer(self):
        return {"total": 2**64, "file": b"\xff"}

    def report(self):
        self.job.report_progress({"page": 1})
        self.job.interrupted.wait()
        print(f"cancelled: {self.job.cancelled}")

    def crash(self):
        os.kill(os.getpid(), 9)

    def disconnect(self):
        self.hang_up() if self.is_new() else None

    def hang_up(self):
        db.execute(
            self.tx, "select pg_terminate_backend(pg_backend_pid())" if db.is_postgres else "kill connection_id()"
        )
