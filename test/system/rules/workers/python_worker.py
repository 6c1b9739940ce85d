"""The Python worker of the scenarios. `../stage.ts` describes its SETUP, and what it asks the test."""

import json
import math
import os
import re
from typing import Literal
from urllib.request import urlopen

import libraries as db

import cairn

setup = json.loads(os.environ["SETUP"])
app = cairn.App(db.database)
Channel = Literal[tuple(setup["channels"])]


def in_snake_case(options):
    return {re.sub("([A-Z])", r"_\1", name).lower(): value for name, value in options.items()}


def error_of(failure):
    if "reject" in failure:
        return cairn.Reject(failure["reject"])
    if "retryLater" in failure:
        return cairn.RetryLater(failure["retryLater"])
    if "among" in failure:
        return ExceptionGroup("several", [error_of(one) for one in failure["among"]])  # noqa: F821
    return RuntimeError(failure["error"])


def perform(name, tx, part):
    job = cairn.current_job()
    run = {"name": name, "part": part, "attempt": job.attempt, "isLast": job.is_last_attempt}
    with urlopen(os.environ["TEST_URL"], json.dumps(run).encode()) as answer:
        acts = json.load(answer)
    for act in acts:
        if "sql" in act and tx is None and db.library == "psycopg":
            with db.pool.connection() as own:
                own.execute(act["sql"])
        elif "sql" in act:
            db.execute(tx, act["sql"])
        if "progress" in act:
            job.report_progress({"share": math.nan} if act["progress"] == "0/0" else act["progress"])
        if "throw" in act:
            raise error_of(act["throw"])
        if "return" in act:
            return act["return"]
    return None


def with_tx(tx, name: str, channel: Channel = "mail"):
    return perform(name, tx, "handler")


def without_tx(name: str, channel: Channel = "mail"):
    value = perform(name, None, "handler")
    return (lambda tx=None: perform(name, tx, "step")) if setup["kind"] == "long" else value


def define(queue):
    tasks = app.tasks(
        queue,
        concurrency=setup["concurrency"],
        timeout_seconds=setup.get("timeoutSeconds"),
        retry_delay_seconds=setup["retryDelaySeconds"],
        transaction=setup["kind"] == "transaction",
        keep_results=setup["keepResults"],
        declare=setup["declare"] is not False,
        **in_snake_case(setup["declare"] or {}),
    )
    own = {"max_deliveries": setup["maxDeliveries"]} if "maxDeliveries" in setup else {}
    name = "run" if queue == "jobs" else f"run.{queue}"
    return tasks(name=name, **own)(with_tx if setup["kind"] == "transaction" and db.library != "django" else without_tx)


functions = {queue: define(queue) for queue in setup["queues"] or ["jobs"]}

if __name__ == "__main__":
    if db.library == "django":
        cairn.create_outbox(db.connection)
    else:
        with db.begin() as tx:
            cairn.create_outbox(tx)
    try:
        functions["jobs"].options(**in_snake_case(setup["send"]["options"])).send_now(**setup["send"]["kwargs"])
    except (cairn.Error, TypeError, ValueError) as error:
        print(f"refused: {error}")
