"""The example's shop, with one fault. It prints "fault" when that happens."""

import os
import signal
import sys
import threading
import time

from django.db import OperationalError, connection, transaction

import cairn
import shop

fault = sys.argv[1]
call, commit = cairn._call, connection.commit
stop = threading.Event()


def at(point):
    """Whether the fault is this one. Each "kill" ends the process."""
    if fault != point:
        return False
    print("fault", flush=True)
    stop.set()
    if point.startswith("kill"):
        os.kill(os.getpid(), signal.SIGKILL)
    return True


def faulty_call(method, path, body=None):
    verb = path.rsplit("/", 1)[1]
    at(f"kill before {verb}")
    answer = call(method, path, body)
    at(f"kill after {verb}")
    if at(f"lose the answer of {verb}"):
        raise TimeoutError()
    if at(f"freeze after {verb}"):
        while call("GET", path.rsplit("/", 1)[0])["state"] == "prepared":
            time.sleep(0.2)
    return answer


def faulty_commit():
    at("kill before COMMIT")
    if at("lose COMMIT"):
        raise OperationalError()
    commit()
    at("kill after COMMIT")
    if at("lose the answer of COMMIT"):
        raise OperationalError()


def handler(body, delivery):
    shop.write_receipt(body, delivery)
    if at("raise"):
        raise ValueError("no paper")
    if at("lose the lease"):
        call("POST", "/deliveries/release", {"deliveryIds": [delivery["deliveryId"]]})
    if at("set_rollback"):
        transaction.set_rollback(True)
    # This is what MySQL does after a deadlock.
    if at("end the transaction silently"):
        connection.cursor().execute("rollback")


cairn._call, connection.commit = faulty_call, faulty_commit
if sys.argv[2] == "producer":
    shop.order(fault)
elif sys.argv[2] == "forever":
    for i in range(10**9):
        shop.main("order", "unicorn" if i % 4 == 3 else "tea")
        time.sleep(0.03)
elif at("consume in atomic"):
    transaction.atomic(cairn.consume)("orders", handler)
else:
    cairn.consume("orders", handler, lease_seconds=3, stop=stop)
