"""A last step that changes an object which its handler has loaded in another session of SQLAlchemy."""

import pytest
from support import need
from support.stage import on

import cairn

pytestmark = on("sqlalchemy")


def only_change(tx, parcel):
    parcel.label = "new"


def only_read(tx, parcel):
    assert parcel.label == "old"


def merge(tx, parcel):
    parcel.label = "new"
    tx.merge(parcel)
    tx.flush()


def add(tx, parcel):
    parcel.label = "new"
    tx.add(parcel)


def load_again(tx, parcel):
    tx.get(type(parcel), parcel.id).label = "new"


def save_with_sql(tx, parcel):
    parcel.label = "new"
    tx.connection().exec_driver_sql("update parcels set label = 'new'")


def write_elsewhere(tx, parcel):
    parcel.label = "new"
    tx.connection().exec_driver_sql("insert into items values ('tea')")


@pytest.mark.parametrize(
    ("session", "step", "label", "fails"),
    [
        ("closed", only_change, "old", True),
        ("open", only_change, "old", True),
        ("scoped", only_change, "old", True),
        ("closed", write_elsewhere, "old", True),
        ("closed", save_with_sql, "new", False),
        ("closed", only_read, "old", False),
        ("closed", merge, "new", False),
        ("open", merge, "new", False),
        ("scoped", add, "new", False),
        ("closed", load_again, "new", False),
    ],
)
def test_fails_if_and_only_if_a_change_is_lost(stage, service, session, step, label, fails):
    sqlalchemy, orm = need("sqlalchemy"), need("sqlalchemy.orm")

    class Parcel(orm.declarative_base()):
        __tablename__ = "parcels"
        __hash__ = None
        id = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)
        label = sqlalchemy.Column(sqlalchemy.Text)

    stage.db.query("create table parcels as select 1 as id, 'old' as label")
    sessions = orm.scoped_session(stage.lib.sessions) if session == "scoped" else stage.lib.sessions
    app, others = cairn.App(cairn.SQLAlchemy(sessions)), []
    orders = app.queue("orders", max_deliveries=1)

    @orders.handler(transaction=False)
    def handle(job):
        others.append(sessions())
        parcel = others[0].get(Parcel, 1)
        if session == "closed":
            others[0].close()
        return lambda tx: step(tx, parcel)

    job = service.send("orders", "tea")
    stage.work(app)
    service.until_ended(job)
    others[0].close()
    assert (job.state, stage.db.query("select label from parcels")) == ("failed" if fails else "done", [(label,)])
    assert ("a last step has changed a Parcel of another session" in (job.reason or "")) == fails
    assert stage.db.items() == []
