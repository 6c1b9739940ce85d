"""Which connection a call to Cairn takes, and which answers count."""

import pytest
from support import need
from support.server import Answer

import cairn
from cairn._service import Service, _Connection

GREENLETS = """
import cairn
# It has no database, and would warn of that.
cairn.log.setLevel("ERROR")
reports = cairn.App(cairn.Psycopg("unused")).queue("reports")

import gevent.monkey
gevent.monkey.patch_all()
reports.outcome(0, 0)
calls = [gevent.spawn(reports.outcome, key, 0) for key in range(5)]
print([call.get().value for call in calls])
"""


def test_greenlets_get_their_own_answers_if_gevent_patches_after_the_app_is_made(service, python):
    need("gevent")
    service.intercept("outcome", lambda call, _: Answer(200, {"state": "done", "value": call.query["key"]}), times=6)
    assert python("-W", "ignore", "-c", GREENLETS).lines() == ["[0, 1, 2, 3, 4]"]


def test_the_greenlets_of_a_worker_have_their_own_connections_to_the_database(stage, service):
    need("gevent")
    source = """
        import gevent.monkey, threading
        gevent.monkey.patch_all()
        both = threading.Barrier(2)
        orders = app.queue("orders", max_deliveries=1)
        orders.handler(concurrency=2)(lambda job, tx: (both.wait(), lib.write(tx, job.body)))
        app.run()
    """
    jobs = [service.send("orders", item) for item in "ab"]
    stage.start(source, LIBRARY="psycopg-url")
    service.until_ended(*jobs)
    assert stage.db.items() == ["a", "b"]


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_a_call_to_loopback_passes_no_proxy(service, monkeypatch, nowhere, host):
    monkeypatch.setenv("HTTP_PROXY", nowhere)
    assert Service(service.url.replace("127.0.0.1", host)).call("GET", "/store/status")["storeId"] == service.store_id


@pytest.mark.parametrize(
    ("host", "is_direct"),
    [("[::1]", True), ("127.1.2.3", True), ("0.0.0.0", True), ("a.localhost", True), ("localhost.test", False)],
)
def test_only_this_machine_is_spared_the_proxy(monkeypatch, host, is_direct):
    """It opens no connection."""
    monkeypatch.setenv("HTTP_PROXY", "http://proxy.test:3128")
    assert (_Connection(f"http://{host}:8080")._http.host != "proxy.test") == is_direct


@pytest.mark.parametrize(
    ("method", "path", "answer"),
    [
        ("PUT", "/queues/a/timers/b", {"key": "b", "dueAt": "2030-01-02T00:00:00Z"}),
        ("GET", "/queues/a/timers/b", {"key": "b", "dueAt": "2030-01-02T00:00:00Z"}),
        ("DELETE", "/queues/a/timers/b", {"cancelled": False}),
        ("GET", "/queues/a/timers?prefix=b/", {"timers": [{"key": "b/c"}]}),
    ],
)
def test_only_cairns_answer_about_timers_counts(service, monkeypatch, method, path, answer):
    answers = [Answer(200, {}), Answer(200, answer)]
    monkeypatch.setattr(service, "step_of", lambda call: "timers")
    monkeypatch.setattr(service, "answer", lambda call: answers.pop(0))
    with pytest.raises(cairn.NoAnswer, match="is not Cairn's answer"):
        Service().call(method, path)
    assert Service().call(method, path) == answer
