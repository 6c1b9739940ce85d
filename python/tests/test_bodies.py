"""A body arrives as it was sent, or its send fails before the commit."""

import dataclasses
import datetime
import decimal
import enum
import threading
import uuid
from typing import Dict, List, Literal, Optional, Set, Tuple, TypedDict, Union

import pytest
from support import need

import cairn
from cairn._bodies import BodyType


class Size(enum.Enum):
    LARGE = "L"


class Line(TypedDict):
    item: str
    count: int


@dataclasses.dataclass
class Order:
    id: int
    name: str
    file: bytes
    at: datetime.datetime
    day: datetime.date
    price: decimal.Decimal
    token: uuid.UUID
    size: Size
    lines: List[Line]
    place: Tuple[float, float]
    stock: Dict[int, bool]
    kind: Literal["new", "used"] = "new"
    parent: Optional["Order"] = None


ORDER = Order(
    *(2**64 + 1, "Müller € 😀 \0 \\ :a %s", b"\0\xff"),
    *(datetime.datetime(2030, 1, 2, 3, 4, 5, 6000, datetime.timezone.utc), datetime.date(2030, 1, 2)),
    *(decimal.Decimal("0.10"), uuid.UUID(int=1), Size.LARGE, [{"item": "tea", "count": 2}], (0.5, 1.0), {7: True}),
)


class Gift(Line):
    wrapping: str


Deposit, Withdrawal = (dataclasses.make_dataclass(name, [("cents", int)]) for name in ("Deposit", "Withdrawal"))
Events = List[Union[Deposit, Withdrawal, Line, Gift]]
Colour = enum.Enum("Colour", {"LIME": "L"})
Count = dataclasses.make_dataclass("Count", [("item", str), ("count", int), ("unit", str)])
LINE = {"item": "tea", "count": 1}
change = dataclasses.replace


@dataclasses.dataclass
class Price:
    cents: int

    def __post_init__(self):
        self.cents *= 100


def received(stage, queue):
    """The jobs that a handler of the queue gets."""
    jobs = []
    queue.handler(lambda job, tx=None: jobs.append(job))
    stage.relay()
    stage.work()
    stage.service.until_ended(queue.name)
    return jobs


@pytest.mark.parametrize(("hint", "body"), [(Order, ORDER), (bytes, bytes(range(256)))], ids=["a class", "bytes"])
def test_a_body_arrives_as_it_was_sent(stage, hint, body):
    queue = stage.app.queue("orders", hint)
    with stage.lib.begin() as tx:
        stage.lib.send(queue, tx, body)
    assert [job.body for job in received(stage, queue)] == [body]


def test_a_worker_ignores_a_field_that_it_does_not_know_and_an_integer_may_come_as_a_string(stage, service):
    service.send("orders", {"item": "tea", "count": "2", "colour": "green"})
    assert [job.body for job in received(stage, stage.app.queue("orders", Line))] == [{"item": "tea", "count": 2}]


def test_a_body_that_would_not_arrive_as_it_is_fails_with_a_clear_error_and_inserts_nothing(stage):
    mistakes = [
        (Order, {"id": 1}, "the body must be Order, not dict"),
        (Order, change(ORDER, id="17"), "body.id must be int, and this str is not"),
        (Order, change(ORDER, id=True), "body.id must be int, and this bool is not"),
        (Order, change(ORDER, lines=[{"item": "tea"}]), "body.lines[0] lacks the field 'count'"),
        (Events, [Deposit(1), LINE, Withdrawal(1)], "body[2] would arrive as Deposit, and not as Withdrawal"),
        (Events, [{**LINE, "wrapping": "red"}], "body[0] would arrive without some of its fields"),
        (Set[Union[Size, Colour]], {Colour.LIME}, "an item of body would arrive as Size, and not as Colour"),
        (Price, Price(5), "body.cents would arrive with another value"),
        (Union[Line, Count], Count("tea", 1, "kg"), "body would arrive without some of its fields"),
        (Events, [{"cents": 1}], "body[0] would arrive as Deposit, and not as dict"),
        (Order, change(ORDER, place=(float("nan"), 0)), "Out of range float"),
        (object, {"file": b"x"}, "body['file'] would arrive as a string"),
        (object, [2**53], "body[0] would arrive as a string"),
        (object, [1 - 2**53, -(2**53)], "body[1] would arrive as a string"),
    ]
    with stage.lib.begin() as tx:
        for number, (hint, body, text) in enumerate(mistakes):
            with pytest.raises((TypeError, ValueError)) as raised:
                stage.lib.send(stage.app.queue(f"queue{number}", hint), tx, body)
            assert text in str(raised.value)
    assert stage.outbox() == []


def test_a_queue_refuses_a_type_that_json_cannot_hold():
    with pytest.raises(TypeError, match="a body can't have the type"):
        cairn.App(cairn.Psycopg("unused")).queue("orders", threading.Event)


def test_pydantic_writes_and_checks_a_body(stage, service):
    pydantic = need("pydantic")

    class Invoice(pydantic.BaseModel):
        due: datetime.date
        total_cents: int = pydantic.Field(alias="totalCents", gt=0)

    invoices, sent = stage.app.queue("orders", Invoice, max_deliveries=1), Invoice(due="2030-01-02", totalCents=5)
    wrong = service.send("orders", {"due": "2030-01-02", "totalCents": 0})
    with stage.lib.begin() as tx:
        stage.lib.send(invoices, tx, sent)
    [job] = received(stage, invoices)
    assert (job.body, job.delivery["body"]) == (sent, '{"due": "2030-01-02", "totalCents": 5}')
    assert "the body can't be read" in wrong.reason


def test_a_model_that_would_not_arrive_as_it_was_sent_is_refused(stage):
    pydantic = need("pydantic")

    class Deposit(pydantic.BaseModel):
        cents: int

    class Withdrawal(pydantic.BaseModel):
        cents: int

    class Gift(Deposit):
        pass

    class Entry(pydantic.BaseModel):
        change: Union[Deposit, Withdrawal]
        hidden: int = pydantic.Field(0, exclude=True)
        renamed: int = pydantic.Field(0, serialization_alias="otherName")

    entries, deposit = stage.app.queue("entries", Entry), Deposit(cents=1)
    bodies = [Entry(change=deposit), Entry(change=deposit), Entry(change=deposit), Entry(change=deposit, hidden=1)]
    bodies[1].change, bodies[2].change = Gift(cents=1), Withdrawal(cents=1)
    ends = []
    with stage.lib.begin() as tx:
        for body in [*bodies, Entry(change=deposit, renamed=1)]:
            try:
                stage.lib.send(entries, tx, body)
                ends.append("sent")
            except TypeError as error:
                ends.append(str(error).split(":")[0])
    assert ends == [
        "sent",
        "body.change would arrive as Deposit, and not as Gift",
        "body.change would arrive as Deposit, and not as Withdrawal",
        "body.hidden would arrive with another value",
        # Pydantic 1 has no such alias.
        "sent" if pydantic.VERSION.startswith("1.") else "body.renamed would arrive with another value",
    ]


@pytest.mark.parametrize(("fraction", "microsecond"), [(".25", 250_000), (".250", 250_000), (".123456789", 123_456)])
def test_a_time_from_another_language_keeps_its_fraction(fraction, microsecond):
    text = f'"2030-01-02T03:04:05{fraction}Z"'
    read = BodyType(datetime.datetime).read({"body": text, "bodyEncoding": "utf8", "contentType": "application/json"})
    assert read == datetime.datetime(2030, 1, 2, 3, 4, 5, microsecond, datetime.timezone.utc)
