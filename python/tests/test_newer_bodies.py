"""Which unreadable bodies wait for a newer worker, and how the tables of SQLModel arrive."""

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


NEWER = [
    ("enum", "packed"),
    ("enums", {"a": [None, "packed"]}),
    ("literal", "c"),
    ("class", {"kind": "fee", "rate": 1}),
    ("tagged", {"kind": "fee", "rate": 1}),
    ("untagged", {"iban": "DE"}),
    ("nested", [{"by": {"iban": "DE"}}]),
]
WRONG = [
    ("int", "many"),
    ("enums", 17),
    ("class", {"kind": "in", "cents": "many"}),
    ("optional", {}),
    ("optional", {"count": "a", "price": "b"}),
    ("nested", [{}, {}]),
]


@pytest.mark.parametrize("library", ["dataclasses", "pydantic"])
def test_only_a_body_that_a_newer_type_could_read_is_retried(library):
    types = types_of(library)
    # Pydantic's errors don't tell these from a new value, so they are retried, too.
    only_wrong_here = [("enum", {}), ("tagged", 17), ("tagged", {"kind": "in"})] if library == "dataclasses" else []
    for name, value in NEWER + WRONG + only_wrong_here:
        with pytest.raises(cairn.Error, match="the body can't be read") as raised:
            read(types[name], json.dumps({"it": value}))
        assert isinstance(raised.value, cairn.Reject) == ((name, value) not in NEWER), (name, value)
    for text in "{", "[]", "{}":
        with pytest.raises(cairn.Reject):
            read(types["enum"], text)


def test_a_new_member_of_a_discriminated_union_is_retried():
    pydantic = need("pydantic")
    members = tuple(pydantic.create_model(kind, kind=(Literal[kind], ...), cents=(int, ...)) for kind in "AB")
    body = pydantic.create_model("Body", it=(Union[members], pydantic.Field(discriminator="kind")))
    for value, is_rejected in ({"kind": "C"}, False), ({"kind": "A", "cents": "many"}, True):
        with pytest.raises(cairn.Error) as raised:
            read(body, json.dumps({"it": value}))
        assert isinstance(raised.value, cairn.Reject) == is_rejected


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
    with pytest.raises(cairn.Reject):
        read(Line, '{"price": "much"}')
    with pytest.raises(cairn.Error, match="newer worker"):
        read(Line, '{"state": "packed"}')
