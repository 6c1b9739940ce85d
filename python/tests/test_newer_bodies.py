"""A body that this worker can't read may suit a newer one, and how the tables of SQLModel arrive."""

import datetime
import enum
import json
from dataclasses import dataclass, make_dataclass
from decimal import Decimal
from typing import Dict, List, Literal, Optional, Union

import pytest
from support import need

import cairn
from cairn._bodies import BodyType
from cairn._errors import InvalidBody


class State(enum.Enum):
    paid = "paid"


def read(hint, text):
    return BodyType(hint).read({"body": text, "bodyEncoding": "utf8", "contentType": "application/json"})


def types_of(library):
    def make(name, **fields):
        if library == "dataclasses":
            return make_dataclass(name, fields.items())
        return need("pydantic").create_model(name, **{field: (hint, ...) for field, hint in fields.items()})

    deposit, refund = make("Deposit", kind=Literal["in"], cents=int), make("Refund", kind=Literal["out"], order=int)
    untagged = Union[make("Card", number=int), make("Cash", till=int)]
    hints = {
        "enum": State,
        "enums": Dict[str, List[Optional[State]]],
        "literal": Literal["a", "b"],
        "class": deposit,
        "tagged": Union[deposit, refund],
        "untagged": untagged,
        "nested": List[make("Payment", by=untagged)],
        "optional": Optional[make("Line", count=int, price=int)],
        "int": int,
    }
    return {name: make("Body", it=hint) for name, hint in hints.items()}


MISFITS = [
    ("enum", "packed"),
    ("enums", {"a": [None, "packed"]}),
    ("literal", "c"),
    ("class", {"kind": "fee", "rate": 1}),
    ("class", {"kind": "in", "cents": "many"}),
    ("tagged", {"kind": "fee", "rate": 1}),
    ("untagged", {"iban": "DE"}),
    ("nested", [{"by": {"iban": "DE"}}]),
    ("int", "many"),
    ("optional", {}),
]


@pytest.mark.parametrize("library", ["dataclasses", "pydantic"])
def test_only_a_body_that_is_no_json_fails_at_once(library):
    types = types_of(library)
    for name, value in MISFITS:
        with pytest.raises(InvalidBody, match="the body can't be read"):
            read(types[name], json.dumps({"it": value}))
    with pytest.raises(cairn.Reject):
        read(types["enum"], "{")


@pytest.mark.parametrize("body", [{"count": "many"}, {"count": 0}], ids=["a misfit", "a type that raises"])
def test_a_body_that_cannot_be_validated_uses_up_its_attempts_one_by_one(stage, service, body):
    line = make_dataclass("Line", [("count", int)], namespace={"__post_init__": lambda self: 1 / self.count})
    stage.app.queue("lines", line, max_deliveries=3).handler(lambda job, tx: None)
    job, healthy = service.send("lines", body), service.send("lines", {"count": 1})
    stage.work()
    service.until_ended("lines")
    assert (job.state, job.attempts, healthy.state) == ("failed", 3, "done")
    assert [release["backoff"] for release in service.sent("release")] == [True] * 3


@pytest.mark.parametrize("kwargs", [{"state": [17]}, {}], ids=["another type", "a removed argument"])
def test_a_function_keeps_its_only_run_for_a_worker_that_can_read_its_job(stage, service, clock, kwargs):
    def old(tx, state: State):
        pass

    newer = cairn.App(stage.lib.database)
    stage.app.tasks()(old, name="ship", max_deliveries=1)
    newer.tasks()(lambda tx, state=None: stage.lib.write(tx, "shipped"), name="ship", max_deliveries=1)
    job = service.send("default", {"task": "ship", "kwargs": kwargs})
    worker = stage.work()
    service.until_called("release")
    worker.stop()
    stage.work(newer)
    service.until_ended(job)
    assert stage.db.items() == ["shipped"]


def test_a_group_keeps_its_order_while_a_new_value_waits_for_the_new_worker(stage, service):
    def app_with(*states):
        app = cairn.App(stage.lib.database)
        app.queue("changes", Literal[states]).handler(lambda job, tx: seen.append(job.body))
        return app

    seen = []
    for state in ("paid", "packed", "shipped"):
        service.send("changes", state, group="order")
    old = stage.work(app_with("paid", "shipped"))
    service.until_called("release")
    old.stop()
    stage.work(app_with("paid", "packed", "shipped"))
    service.until_ended("changes")
    assert seen == ["paid", "packed", "shipped"]


def test_a_table_of_sqlmodel_arrives_with_its_types_wherever_it_is():
    sqlmodel = need("sqlmodel")

    class Line(sqlmodel.SQLModel, table=True):
        id: int = sqlmodel.Field(default=None, primary_key=True)
        price: Decimal
        due: datetime.date
        state: State
        # A table checks no constraint, so its rows may break one.
        note: str = sqlmodel.Field(default="", max_length=1)

    class Order(sqlmodel.SQLModel):
        lines: Dict[str, List[Line]]

    @dataclass
    class Change:
        line: Line

    line = Line(id=None, price=Decimal("25"), due=datetime.date(2030, 1, 2), state=State.paid, note="long")
    for body, line_in in [
        (line, lambda body: body),
        (Order(lines={"a": [line]}), lambda body: body.lines["a"][0]),
        (Change(line), lambda body: body.line),
    ]:
        arrived = line_in(read(type(body), BodyType(type(body)).write(body, None)))
        assert (arrived.id, arrived.price * 2, arrived.due, arrived.state) == (None, 50, line.due, State.paid)
    for text in '{"price": "much"}', '{"state": "packed"}':
        with pytest.raises(InvalidBody):
            read(Line, text)
