"""Just after a commit, `outcome` and `cancel` mean the job that was just sent, although Cairn doesn't have it yet."""

import pytest
from support.service import Branch
from support.stage import LIBRARIES, on

import cairn
from cairn import _arrival
from cairn._service import FORMAT_ID

KEY = 'cart "7" é %'


@pytest.fixture
def orders(stage, service, clock):
    """Its key has had a job, which is done."""
    clock.moves_in_sleep = True
    vars(service.send("orders", 1, key=KEY)).update(state="done", result={"value": "1"})
    return stage.app.queue("orders", int)


@on(*LIBRARIES, "django on mariadb")
def test_both_wait_for_a_row_of_the_outbox(stage, orders, monkeypatch, caplog):
    orders.send_now(2, key="other", group=KEY)
    stage.app.queue("others").send_now(2, key=KEY)
    assert orders.outcome(KEY, 0).value == 1
    orders.send_now(2, key=KEY)
    assert orders.outcome(KEY, 1) == cairn.Outcome("pending")
    with pytest.raises(cairn.NoAnswer, match="has not left the outbox"):
        orders.cancel(KEY)
    look = _arrival._look
    monkeypatch.setattr(_arrival, "_look", lambda *args: (look(*args), stage.relay())[0])
    assert (orders.cancel(KEY), caplog.text) == ("cancelled", "")


@on("psycopg", "sqlalchemy on mariadb")
def test_both_wait_for_a_hand_over_that_has_removed_its_rows(stage, service, orders):
    table = f"{stage._prefix}cairn_outbox_lock"
    stage.db.query(f"delete from {table}")
    stage.db.query(f"insert into {table} (store_id, last_gtrid) values ('store', 'ab')")
    assert orders.outcome(KEY, 0).value == 1
    branch = service.branches[f"{FORMAT_ID}.ab."] = Branch([])
    assert orders.outcome(KEY, 0).state == "pending"
    with pytest.raises(cairn.NoAnswer):
        orders.cancel(KEY)
    branch.state = "committed"
    assert (orders.outcome(KEY, 0).value, orders.cancel(KEY)) == (1, "none")


@on("django")
def test_without_a_relays_tables_both_ask_cairn_and_spare_the_callers_transaction(stage, orders, caplog):
    stage.db.query("drop table cairn.cairn_outbox_lock")
    with stage.lib.begin() as tx:
        assert (orders.outcome(KEY, 0).value, orders.cancel(KEY)) == (1, "none")
        stage.lib.write(tx, "tea")
    assert (stage.db.items(), "can't read the outbox" in caplog.text) == (["tea"], True)


def test_while_the_database_is_down_a_cancel_does_not_claim_that_there_is_no_job(service, nowhere):
    orders = cairn.App(cairn.Psycopg(nowhere.replace("http", "postgres"))).queue("orders")
    service.send("orders", 1, key="a")
    assert orders.cancel("a") == "cancelled"
    with pytest.raises(cairn.NoAnswer, match="may wait in the outbox"):
        orders.cancel("a")
