"""Renewals, progress, cancels and time limits. Each happens to one job, while others run beside it."""

import pytest
from support import until
from support.server import FOREIGN_ANSWERS
from support.shop import Hold, Shop, once
from support.stage import on

import cairn

pytestmark = pytest.mark.usefixtures("clock")


def job_of(service, body):
    return next(job for job in service.jobs if job.body == body)


def until_renewed(service, body, lease_seconds=30):
    until(lambda: job_of(service, body).due_at == service.now() + lease_seconds)


def test_handlers_outlast_their_leases_which_one_call_renews_after_each_third(stage, service, clock):
    shop = Shop(stage, concurrency=2, max_deliveries=1)
    holds = [shop.hold("a"), shop.hold("b")]
    stage.work()
    for hold in holds:
        hold.until_held()
    for _ in range(4):
        clock.advance(10)
        until_renewed(service, "a"), until_renewed(service, "b")
    assert [len(body["deliveryIds"]) for body in service.sent("extend")] == [2] * 4
    for hold in holds:
        hold.let_go()
    shop.expect_handled("a", "b")


@pytest.mark.parametrize("answer", [None, FOREIGN_ANSWERS["an empty 200"], FOREIGN_ANSWERS["404 with a code"]])
def test_a_renewal_without_cairns_answer_is_followed_by_the_next(stage, service, clock, until_logged, answer):
    service.fail("extend", answer)
    shop = Shop(stage, max_deliveries=1)
    hold = shop.hold("tea")
    stage.work()
    hold.until_held()
    clock.advance(10)
    until_logged("cannot renew the lease")
    for _ in range(3):
        clock.advance(10)
        until_renewed(service, "tea")
    hold.let_go()
    shop.expect_handled("tea")
    assert shop.attempts == ["tea 1"]


def test_a_lease_survives_an_outage_that_spans_two_of_its_renewals(stage, service, clock, caplog):
    service.fail("extend", times=2)
    shop = Shop(stage, max_deliveries=1)
    hold = shop.hold("tea")
    stage.work()
    hold.until_held()
    for count in (1, 2):
        clock.advance(10)
        service.until_called("extend", count)
    clock.advance(1)
    until_renewed(service, "tea")
    assert caplog.text.count("cannot renew the lease") == 1
    hold.let_go()
    shop.expect_handled("tea")


def test_a_cancel_interrupts_only_its_job_even_if_the_others_are_renewed_at_other_times(stage, service, clock):
    shop, holds = Shop(stage, concurrency=5, max_deliveries=1), {}
    stage.work()
    for body in "abcde":
        holds[body] = shop.hold(body, key=body)
        holds[body].until_held()
        clock.advance(2 if body != "e" else 0)
    # Each renewal is about one job, and all but the last of them are cancelled in turn.
    for count, body in enumerate("abcd", 1):
        assert shop.orders.cancel(body) == "cancelled"
        clock.advance(2)
        until(lambda count=count: sum(hold.jobs[0].interrupted.is_set() for hold in holds.values()) == count)
        assert "".join(name for name, hold in holds.items() if hold.jobs[0].cancelled) == "abcd"[:count]
    with pytest.raises(cairn.Interrupted, match="cancelled"):
        holds["a"].jobs[0].raise_if_interrupted()
    for hold in holds.values():
        hold.let_go()
    shop.send("after")
    shop.expect_handled("e", "after")
    assert service.failed("orders") == {}


@on()
def test_after_the_loss_of_its_lease_a_handlers_next_statement_fails_and_the_next_attempt_commits(
    stage, service, clock
):
    def go_on(job, tx):
        service.end_leases()
        clock.advance(10)
        until(job.interrupted.is_set)
        with pytest.raises(cairn.Interrupted, match="lease"):
            stage.lib.write(tx, "never")
        ends.append(job.cancelled)

    shop, ends = Shop(stage), []
    shop.send("a", once(go_on))
    shop.send("b")
    stage.work()
    shop.expect_handled("a", "b")
    assert ends == [False]


@pytest.mark.parametrize("loss", ["lease", "cancel"])
def test_a_handler_that_returns_before_it_learns_of_its_loss_commits_nothing(stage, service, loss):
    shop = Shop(stage, max_deliveries=1)
    hold = shop.hold("a", key="a")
    stage.work()
    hold.until_held()
    service.end_leases() if loss == "lease" else shop.orders.cancel("a")
    shop.send("b")
    hold.let_go()
    shop.expect_handled("b")


def test_progress_is_sent_once_a_second_and_a_bad_value_is_dropped(stage, service, clock, caplog):
    shop = Shop(stage, concurrency=2)
    keyed, other = shop.hold("a", key="a"), shop.hold("b")
    stage.work()
    # Otherwise its lease could begin after the clock has moved.
    other.until_held()
    for page in (1, "页" * 160):
        keyed.until_held().report_progress({"page": page})
        clock.advance(1)
        until(lambda page=page: shop.orders.outcome("a", 0).progress == {"page": page})
    assert len(service.sent("extend")[-1]["progress"][0]["value"].encode()) <= 512
    for value in ["x" * 600, "页" * 200, object(), {"share": float("nan")}, float("inf")]:
        keyed.jobs[0].report_progress(value)
    assert caplog.text.count("a report of progress was dropped") == 1
    other.until_held().report_progress(1)
    assert "only a job with a key has progress" in caplog.text
    clock.advance(8)
    until_renewed(service, "b")
    assert [len(body["deliveryIds"]) for body in service.sent("extend")] == [1, 1, 1]
    keyed.let_go(), other.let_go()
    shop.expect_handled("a", "b")


def test_a_handler_that_hangs_fails_at_its_time_limit_and_the_backlog_goes_on(stage, service, clock):
    shop = Shop(stage, max_deliveries=1, timeout_seconds=100, lease_seconds=600, concurrency=2)
    hung = shop.hold("hung")
    stage.work()
    hung.until_held()
    clock.advance(60)
    neighbour = shop.hold("neighbour")
    neighbour.until_held()
    backlog = shop.send_all("a", "b")
    clock.advance(41)
    service.until_ended(*backlog)
    assert "more than 100 s" in service.failed("orders")["hung"]
    assert not neighbour.jobs[0].interrupted.is_set()
    hung.let_go(), neighbour.let_go()
    until(lambda: hung.has_left)
    shop.send("c")
    shop.expect_handled("neighbour", "a", "b", "c")


def test_without_a_limit_of_its_own_a_handler_has_its_queues(stage, service, clock):
    shop = Shop(stage, max_deliveries=1, lease_seconds=600)
    hold = shop.hold("hung", declared={"maxDeliveries": 1, "handlerTimeoutSeconds": 50})
    stage.work()
    hold.until_held()
    clock.advance(51)
    shop.expect_handled()
    assert "more than 50 s" in service.failed("orders")["hung"]


def test_a_worker_replaces_a_thread_that_hangs_up_to_a_bound_and_none_commits_later(stage, service, clock):
    shop = Shop(stage, max_deliveries=1, timeout_seconds=3, lease_seconds=600)
    holds = [shop.hold("hang 1"), shop.hold("hang 2")]
    shop.send("tea")
    worker = stage.work()
    for count, hold in enumerate(holds, 1):
        hold.until_held()
        clock.advance(4)
        until(lambda count=count: len(service.failed("orders")) == count)
    assert all("more than 3 s" in reason for reason in service.failed("orders").values())
    clock.until_pauses(30)
    assert shop.attempts == ["hang 1 1", "hang 2 1"]
    for hold in holds:
        hold.let_go()
    shop.expect_handled("tea")
    worker.stop()
    shop.expect_handled("tea")


@on("django")
def test_a_worker_warns_of_a_callback_of_its_commit_that_hangs(stage, clock, until_logged):
    from django.db import transaction

    shop, hold = Shop(stage, timeout_seconds=3), Hold(stage.over)
    shop.send("tea", lambda job, tx: transaction.on_commit(lambda: hold(job, tx)))
    stage.work()
    hold.until_held()
    clock.advance(4)
    until_logged("a callback of that commit, may hang")
    hold.let_go()
    shop.expect_handled("tea")


def test_a_job_that_may_have_crashed_a_worker_runs_beside_no_other_last_attempt(stage, service, clock):
    shop = Shop(stage, max_deliveries=2, concurrency=3)
    running = shop.hold("running", attempts=1)
    stage.work()
    running.until_held()
    suspect = shop.hold("suspect", attempts=1, alone=True)
    until(lambda: job_of(service, "suspect").state == "leased")
    clock.until_pauses(30)
    assert suspect.jobs == []
    running.let_go()
    suspect.until_held()

    last, first = shop.send("last", attempts=1), shop.send("first")
    clock.until_pauses(30)
    assert first.state == "waiting"
    until(lambda: clock.advance(1) or first.state == "done")
    assert "last 2" not in shop.attempts
    suspect.let_go()
    until(lambda: clock.advance(0.05) or last.state == "done")
    shop.expect_handled("running", "suspect", "last", "first")


def crashed(service, shop, *bodies):
    """Jobs that a killed worker has had."""
    holds = [shop.hold(body, attempts=1) for body in bodies]
    for body in bodies:
        job_of(service, body).has_lost_lease = True
    return holds


def test_after_a_crash_each_job_runs_alone_and_waits_30_s_for_a_long_one(stage, service, clock):
    shop = Shop(stage, concurrency=4, lease_seconds=600)
    long = shop.hold("long")
    stage.work()
    long.until_held()
    with service.lock:
        a, b = crashed(service, shop, "a", "b")
    until(lambda: job_of(service, "a").state == "leased")
    clock.until_pauses(30)
    assert shop.attempts == ["long 1"]
    clock.advance(30)
    a.until_held()

    new = shop.send("new")
    clock.until_pauses(30)
    assert new.state == "waiting"
    clock.advance(30)
    service.until_ended(new)
    assert job_of(service, "b").state == "waiting"
    for hold in (a, b, long):
        hold.let_go()
    until(lambda: clock.advance(0.05) or b.has_left)
    assert shop.attempts == ["long 1", "a 2", "new 1", "b 2"]


def test_after_five_minutes_suspects_run_together_so_that_one_may_wait_for_another(stage, service, clock):
    shop = Shop(stage, concurrency=3, lease_seconds=600)
    parent, *children = crashed(service, shop, "parent", "a", "b")
    stage.work()
    parent.until_held()
    clock.advance(299)
    clock.until_pauses(30)
    assert shop.attempts == ["parent 2"]
    until(lambda: clock.advance(0.05) or all(child.jobs for child in children))
    assert not parent.has_left
