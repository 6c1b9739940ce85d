"""Declaring a queue, waiting for a job and cancelling it, and how each call reaches Cairn. None needs a database."""

import math
import os
import threading

import pytest
from support.server import FOREIGN_ANSWERS, Answer, refusal

import cairn


def queue_of(**options):
    return cairn.App(cairn.Psycopg("unused"), **options).queue("orders")


@pytest.fixture
def orders(service, clock, monkeypatch):
    monkeypatch.setattr("cairn._arrival._look", lambda *_: (False, None))
    clock.moves_in_sleep = True
    return queue_of()


def end(job, **fields):
    vars(job).update(fields)


@pytest.mark.parametrize(
    ("fields", "outcome"),
    [
        ({"state": "done", "result": {"value": '{"total": 0}'}}, cairn.Outcome("done", {"total": 0})),
        ({"state": "done", "result": {"reason": "too large"}}, cairn.Outcome("done", reason="too large")),
        ({"state": "failed", "reason": "no paper\n    at f (a.py:1)"}, cairn.Outcome("failed", reason="no paper")),
        ({"state": "cancelled"}, cairn.Outcome("gone", cancelled=True)),
        ({"progress": "[1]"}, cairn.Outcome("pending", progress=[1])),
    ],
)
def test_an_outcome_says_how_the_keys_job_has_ended(service, orders, fields, outcome):
    end(service.send("orders", 1, key="a /?&é"), **fields)
    assert orders.outcome("a /?&é", 0) == outcome
    assert orders.outcome("a", 0) == cairn.Outcome("unknown")


def test_a_wait_stays_with_its_job_even_if_the_key_gets_another_and_an_answer_is_lost(service, orders):
    def end_and_replace(call, proceed):
        end(first, state="done", result={"value": "1"})
        end(service.send("orders", 2, key="7"), state="done", result={"value": "2"})

    first = service.send("orders", 1, key="7")
    service.intercept("outcome", end_and_replace, when=lambda call: "waitSeconds" in call.query)
    assert orders.outcome(7, 100).value == 1
    assert [call.query.get("waitSeconds") for call in service.calls] == [None, "20", "20"]


def test_a_wait_for_a_job_that_is_still_in_the_outbox_polls_until_its_time_is_over(service, orders, clock):
    began = clock.monotonic()
    assert orders.outcome("a", 1).state == "unknown"
    assert 1 <= clock.monotonic() - began < 1.3
    assert len(service.calls) in (6, 7)


def test_a_wait_follows_a_job_that_has_moved(service, orders):
    moved = service.send("other", 1, key="a")
    end(moved, state="done", result={"value": "5"})
    service.fail("outcome", Answer(200, {"state": "pending", "movedTo": {"queue": "other", "job": "1"}}))
    assert orders.outcome("a", 0).value == 5


def test_a_cancel_tells_its_three_ends_apart_even_if_its_answer_is_lost(service, orders):
    service.send("orders", 1, key="a"), service.send("orders", 2, key="b")
    end(service.send("orders", 3, key="c"), state="held")
    service.lose_answer("cancel")
    assert [orders.cancel(key) for key in "aabc"] == ["cancelled", "none", "cancelled", "too-late"]


def test_a_call_is_repeated_through_an_outage_for_a_few_seconds(service, orders, clock):
    service.fail("cancel", times=3), service.fail("cancel", None, times=3)
    assert orders.cancel("a") == "none"
    assert clock.sleeps == [0.1, 0.2, 0.4, 0.8, 1.6, 3.2]
    service.go_down()
    with pytest.raises(ConnectionError, match="is Cairn running"):
        orders.cancel("a")
    assert len(service.calls) == 14


def test_slow_failures_are_repeated_only_for_the_time_of_one_call(service, orders, clock):
    service.intercept("cancel", lambda call, proceed: clock.advance(30), times=math.inf)
    with pytest.raises(ConnectionError):
        orders.cancel("a")
    assert len(service.calls) == 2


def test_a_refusal_is_not_repeated_and_has_its_code(service, orders):
    service.fail("cancel", refusal(403, "forbidden", "the token may not"))
    with pytest.raises(cairn.CairnError, match="the token may not") as raised:
        orders.cancel("a")
    assert (raised.value.code, raised.value.status, raised.value.retryable) == ("forbidden", 403, False)
    assert len(service.calls) == 1


@pytest.mark.parametrize("name", FOREIGN_ANSWERS)
def test_no_call_takes_a_foreign_answer_for_cairns(service, orders, name):
    service.fail("*", FOREIGN_ANSWERS[name], times=math.inf)
    for call in (orders.declare, lambda: orders.cancel("a"), lambda: orders.outcome("a", 0)):
        with pytest.raises(ConnectionError, match="CAIRN_URL"):
            call()


def test_an_address_may_end_with_a_carriage_return(service, monkeypatch):
    monkeypatch.setenv("CAIRN_URL", f"{service.url}/\r")
    monkeypatch.setenv("CAIRN_TOKEN", "usual\r")
    queue_of().declare(), queue_of(url=os.environ["CAIRN_URL"]).declare()
    assert [call.headers["Authorization"] for call in service.calls] == ["Bearer usual"] * 2


def test_the_environments_token_goes_only_to_the_environments_service(service, monkeypatch, nowhere):
    monkeypatch.setenv("CAIRN_TOKEN", "usual\n")
    queue_of().declare(), queue_of(url=service.url).declare(), queue_of(token="own").declare()
    monkeypatch.setenv("CAIRN_URL", nowhere)
    queue_of(url=f"{service.url}/").declare()
    tokens = [call.headers["Authorization"] for call in service.calls]
    assert tokens == ["Bearer usual", "Bearer usual", "Bearer own", None]


def test_a_signer_sees_each_request_and_adds_its_headers(service):
    requests = []
    queue_of(sign=lambda request: requests.append(request) or {"Authorization": "signed"}).declare()
    assert [(one.method, one.url, one.body) for one in requests] == [
        ("PATCH", f"{service.url}/queues/orders", b'{"declare": true}')
    ]
    assert service.calls[0].headers["Authorization"] == "signed"
    with pytest.raises(ConnectionError, match="could not be signed"):
        queue_of(sign=lambda request: 1 / 0).declare()
    assert len(service.calls) == 1


@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded")
def test_a_thread_keeps_its_connection_until_that_is_closed_or_has_been_idle_for_long(service, orders, clock):
    def in_thread():
        thread = threading.Thread(target=orders.declare)
        thread.start(), thread.join()

    def in_child():
        if (child := os.fork()) == 0:
            try:
                orders.declare()
            finally:
                os._exit(0)
        os.waitpid(child, 0)

    for step in [in_thread, in_child, service.close_connections, lambda: clock.advance(31)]:
        orders.declare(), step()
    orders.declare()
    first, of_thread, second, of_child, third, after_close, after_idling = [call.port for call in service.calls]
    assert first == second == third
    assert len({first, of_thread, of_child, after_close, after_idling}) == 5
