"""A function is called as it was sent, or its send fails before the insert."""

import dataclasses
import enum
import functools
import json
import sys
import threading
from collections.abc import Iterable, Sequence
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from fractions import Fraction
from pathlib import Path
from typing import Any, Literal, NamedTuple
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest
from support import need

import cairn
from cairn._errors import TooNew
from cairn._job import Lease

BERLIN = ZoneInfo("Europe/Berlin")
NONE = object()


class Size(enum.Enum):
    LARGE = "L"


class State(str, enum.Enum):
    PAID = "paid"


class Place(NamedTuple):
    day: date
    size: Size = Size.LARGE


@dataclasses.dataclass(frozen=True)
class Line:
    price: Decimal
    extra: Any = None


@dataclasses.dataclass
class Scan:
    file: Path
    lines: list[Line]
    sizes: dict[Size, Place] | None = None
    # Its values don't fit its annotation.
    day: date = None


def define(function, app=None, **options):
    app = app or cairn.App(cairn.Psycopg("dbname=unused"), **options)
    return app.tasks(transaction=False)(function, name="f")


def echo(hint=NONE, **options):
    def function(value):
        return value

    function.__annotations__ = {} if hint is NONE else {"value": hint}
    return define(function, **options)


def body_of(task, /, *args, **kwargs):
    return json.loads(task._row_of(args, kwargs).body)


def run(task, body):
    delivery = {"body": json.dumps(body), "bodyEncoding": "utf8", "contentType": "application/json"}
    return task._run(Lease({**delivery, "messageId": "m", "deliveryCount": 1, "sequence": "1"}), None)


def arrives(task, /, *args, **kwargs):
    return run(task, body_of(task, *args, **kwargs))


VALUES = [
    *(Decimal("25.10"), UUID(int=1), date(2030, 1, 2), b"\0\xff", 2**63, -(2**53), "2030-01-02", 1.5, True, None),
    *(time(3, 4, 5, 6), time(3, tzinfo=timezone.utc), time(3, tzinfo=BERLIN)),
    *(datetime(2030, 1, 2, 3, 4, 5, 6), datetime(2030, 1, 2, tzinfo=timezone(timedelta(hours=-3)))),
    # Clocks repeat the first of these hours, and skip the second.
    *(datetime(2030, month, day, 2, 30, tzinfo=BERLIN, fold=n) for month, day in [(10, 27), (3, 31)] for n in (0, 1)),
    *(timedelta(), timedelta(microseconds=-1), timedelta(days=2, seconds=3.5), timedelta.max, timedelta.min),
    *((1, Decimal(2)), {Decimal(1)}, frozenset({(1, 2)}), [], ()),
    *(Path("/scans/a b.pdf"), Path("ü"), {17: None, -1: {2**63: Path("a")}, "18": 1}, {UUID(int=1): 1, Path("a"): 2}),
]


def test_a_value_of_the_standard_library_arrives_with_or_without_an_annotation():
    for value in VALUES:
        for hint in (NONE, Any, type(value), str | type(value)):
            assert repr(arrives(echo(hint), value)) == repr(value), hint
        nested = {"types": [0, {"": value}], "pair": (value, "text")}
        for hint in (NONE, dict, dict[str, Any]):
            assert repr(arrives(echo(hint), nested)) == repr(nested), hint
        assert repr(arrives(echo(Line), Line(Decimal(1), value)).extra) == repr(value)


def test_a_worker_gets_the_values_through_the_outbox(stage, service):
    got = []
    note = stage.app.tasks(transaction=False)(lambda *args, **kwargs: got.append((args, kwargs)), name="note")
    note.send_now(*VALUES, price=Decimal(25))
    stage.relay()
    stage.work()
    service.until_ended("default")
    assert repr(got) == repr([(tuple(VALUES), {"price": Decimal(25)})])


def test_the_arguments_stay_plain_json():
    value = {"price": Decimal("25"), "ids": [1, 2**63], "at": datetime(2030, 1, 2, tzinfo=BERLIN), "in": timedelta(1)}
    written = {"price": "25", "ids": [1, str(2**63)], "at": "2030-01-02T00:00:00+01:00", "in": "P1DT0S"}
    marks = {"price": "Decimal", "ids": {"1": "int"}, "at": "datetime Europe/Berlin", "in": "timedelta"}
    assert body_of(echo(), value) == {"task": "f", "args": [], "kwargs": {"value": written}, "types": {"value": marks}}
    assert body_of(echo(), [1, "a"]) == {"task": "f", "args": [], "kwargs": {"value": [1, "a"]}}


def test_an_annotation_restores_a_class():
    for hint, value in [
        (Place, Place(date(2030, 1, 2))),
        (Iterable[Place], [Place(date(2030, 1, 2))]),
        (Iterable[Size], {Size.LARGE}),
        (Sequence[Line], (Line(Decimal(1)),)),
        (set[Line], {Line(Decimal(1))}),
        (dict[UUID, Decimal], {UUID(int=1): Decimal(1)}),
        (dict[int, timedelta], {17: timedelta(1)}),
        (Literal[2**63], 2**63),
        (Decimal | float, 0.1),
        (datetime | date, date(2030, 1, 2)),
    ]:
        assert repr(arrives(echo(hint), value)) == repr(value)
    assert (arrives(echo(), State.PAID), arrives(echo(list[float]), (1,))) == ("paid", [1.0])


def test_refuses_a_value_that_would_arrive_changed_and_says_why():
    for hint, value, text in [
        (NONE, Line(Decimal(1)), "value would arrive as dict, and not as Line.*has no annotation"),
        (NONE, [Size.LARGE], r"value\[0\] would arrive as str, and not as Size"),
        (NONE, {Size.LARGE}, "an item of value would arrive as str"),
        (NONE, Place(date(2030, 1, 2)), "would arrive as list, and not as Place"),
        (dict[str, int], {17: 1}, "a key of value must be str"),
        (NONE, {17: 1, "17": 2}, "would arrive without some of its fields"),
        (NONE, {Size.LARGE: 1}, "a key of value would arrive as another type"),
        (NONE, {1.5: 1}, "can't hold a dict whose key is float"),
        (NONE, Fraction(1, 3), "can't hold Fraction: convert it, or give it to app.register_type"),
        (Iterable[int], iter([1]), "can't hold list_iterator"),
        (str, 17, "value must be str, and this int is not.*annotations=False"),
        (str, UUID(int=1), "value must be str, and this UUID is not"),
        (date, "2030-01-02", "would arrive as date, and not as str"),
        (datetime, date(2030, 1, 2), "must be datetime, and this date is not"),
        (set[int], [1, 1], "would arrive as set, and not as list"),
        ("Missing", Line(Decimal(1)), "The annotation of value can't be used: name 'Missing' is not defined"),
    ]:
        with pytest.raises(TypeError, match=f"f can't take these arguments: .*{text}"):
            body_of(echo(hint), value)


def test_refuses_a_model_whose_field_would_arrive_changed():
    pydantic = need("pydantic")
    fields = {"extra": (Any, None), "secret": (pydantic.SecretStr | None, None), "at": (datetime | None, None)}
    Event = pydantic.create_model("Event", **fields)
    event = Event(extra={"id": 1}, at=datetime(2030, 1, 2, tzinfo=BERLIN))
    assert arrives(echo(Event), event) == event
    for field, value, text in [("extra", [2**63], "would arrive as str"), ("secret", "word", "is a secret")]:
        with pytest.raises(TypeError, match=text):
            body_of(echo(Event), Event(**{field: value}))


def seen_by_a_decorator(function):
    return define(functools.wraps(function)(lambda *args, **kwargs: (function(*args, **kwargs), args, kwargs)))


def test_a_decorator_sees_the_call_as_it_was_sent():
    bill = seen_by_a_decorator(lambda order=0, /, tenant="public", note="", *rest, rush=False, **more: tenant)
    for args, kwargs in [
        ((), {}),
        ((17,), {}),
        ((17, "acme"), {}),
        ((17,), {"tenant": "acme"}),
        ((), {"note": "n"}),
        ((17, "acme"), {"note": "n", "rush": True, "other": Decimal(1)}),
        ((17, "acme", "n", Decimal(1), 2), {"rush": True}),
    ]:
        assert arrives(bill, *args, **kwargs) == bill(*args, **kwargs)


def test_an_argument_follows_its_name_when_the_parameters_change():
    body = body_of(define(lambda order, tenant: None), 17, "acme")
    assert run(define(lambda new=1, tenant="", order=0: (new, tenant, order)), body) == (1, "acme", 17)
    assert run(define(lambda order, **ignored: (order, ignored)), body) == (17, {"tenant": "acme"})


def test_a_job_without_marks_gets_its_types_from_the_annotations():
    def bill(price: Decimal, day, wait: timedelta = None):
        pass

    kwargs = {"price": "25", "day": "2030-01-02"}
    # The first is a job of 0.10.0, and the second one of another language.
    assert run(seen_by_a_decorator(bill), {"args": [], "kwargs": kwargs})[1:] == ((25, "2030-01-02"), {})
    named = run(seen_by_a_decorator(bill), {"kwargs": {**kwargs, "wait": "PT1H30M"}})[1:]
    assert named == ((), {"price": 25, "day": "2030-01-02", "wait": timedelta(minutes=90)})


def test_a_job_with_wrong_fields_fails_and_one_with_unknown_marks_waits():
    for fields in [
        *({"types": {"value": mark}} for mark in ("date", 17, [], ["set", 1], "Decimal UTC")),
        *({"types": []}, {"positional": "1"}, {"kwargs": []}),
    ]:
        with pytest.raises(TooNew if isinstance(fields.get("types"), dict) else cairn.Reject):
            run(echo(), {"kwargs": {"value": "25"}, **fields})
    for mark in ("Fraction", "datetime Mars/Olympus"):
        with pytest.raises(TooNew):
            run(echo(), {"kwargs": {"value": "2030-01-02"}, "types": {"value": mark}})


def test_an_annotation_that_cannot_be_used_counts_as_none():
    for hint in ("Missing", "json.Missing", "the price", threading.Event, [int], list["Missing"]):  # noqa: F821
        assert arrives(echo(hint), [Decimal(1)]) == [Decimal(1)]
        # A worker that lacks the class must not pass a dict in its place.
        with pytest.raises(TooNew, match="instance of a class in value"):
            run(echo(hint), body_of(echo(list[Line]), [Line(Decimal(1))]))


def test_an_app_can_ignore_its_annotations():
    for value in (17, UUID(int=1)):
        assert arrives(echo(str, annotations=False), value) == value
    assert arrives(echo(Line, annotations=False), {"price": 1}) == {"price": 1}
    assert arrives(echo(Line, annotations=False), Line("no decimal")) == Line("no decimal")
    with pytest.raises(TypeError, match="has no annotation that names its classes"):
        body_of(echo(str, annotations=False), Line(Decimal(1)))
    with pytest.raises(TypeError, match="True or False"):
        echo(annotations="no")


@pytest.mark.parametrize("annotations", [True, False])
def test_an_annotation_that_checks_nothing_still_restores_its_classes(annotations):
    scan = Scan(Path("a.pdf"), [Line(Decimal(1), {1: 2})], {Size.LARGE: Place(date(2030, 1, 2))}, "today")
    for hint, value in [(Scan, scan), (Line | Scan | None, scan), (dict[int, Scan], {1: scan})]:
        assert repr(arrives(echo(hint, annotations=annotations), value)) == repr(value)
    body = body_of(echo(Scan, annotations=annotations), scan)
    body["kwargs"]["value"]["newer"] = 1
    assert run(echo(Scan, annotations=annotations), body) == scan
    with pytest.raises(TooNew, match="no type Scan"):
        run(echo(annotations=annotations), body)


def test_a_registered_type_arrives_at_any_depth_and_a_worker_without_it_waits():
    def task_of(hint=NONE, decode=Fraction):
        app = cairn.App(cairn.Psycopg("dbname=unused"))
        task = echo(hint, app=app)
        app.register_type(Fraction, str, decode)
        app.register_type(Line, lambda line: line.price, Line)
        app.register_type(BaseException, lambda error: type(error).__name__, lambda name: {"OSError": OSError}[name]())
        return task

    third, line = Fraction(1, 3), Line(Decimal(2))
    for hint, value in [
        (NONE, third),
        (Fraction, third),
        (dict, {third: {line}}),
        (list[Line], [line]),
        (NONE, OSError()),
    ]:
        assert repr(arrives(task_of(hint), value)) == repr(value)
    assert body_of(task_of(), third)["kwargs"] == {"value": "1/3"}
    with pytest.raises(TooNew, match="has registered no type Fraction"):
        run(echo(), body_of(task_of(), third))
    with pytest.raises(TypeError, match="would arrive with another value"):
        body_of(task_of(decode=lambda text: Fraction(1)), third)
    # This job was stored before its class was registered.
    assert run(task_of(Line), body_of(echo(Line), line)) == line
    app = cairn.App(cairn.Psycopg("dbname=unused"))
    with pytest.raises(TypeError, match="a class and two functions"):
        app.register_type(third, str, Fraction)
    app.register_type(Fraction, str, Fraction)
    with pytest.raises(ValueError, match="Fraction already"):
        app.register_type(Fraction, str, Fraction)


def test_a_job_that_an_earlier_release_has_stored_keeps_its_meaning():
    assert run(echo(Path), {"args": [], "kwargs": {"value": "a.pdf"}}) == arrives(echo(Path), "a.pdf") == "a.pdf"
    stored = {"args": [], "kwargs": {"value": {"17": "25"}}, "types": {"value": {"17": "Decimal"}}}
    assert run(echo(dict[int, Decimal]), stored) == {17: Decimal(25)}
    assert run(echo(), stored) == {"17": Decimal(25)}


CIRCLE = """
import dataclasses, typing
import cairn, first
if typing.TYPE_CHECKING:
    from psycopg import Connection

@dataclasses.dataclass
class Basket:
    lines: list[first.Line]

app = cairn.App(cairn.Psycopg("unused"))
baskets = app.queue("baskets", Basket)

def pause(job: Connection, error: Connection): ...

@baskets.handler(retry_delay_seconds=pause)
def handle(job: cairn.Job[Basket], tx: Connection): ...

@app.tasks()
def bill(own: Connection, line: first.Line, later: Later, other: Connection) -> Connection: ...

class Later(typing.NamedTuple):
    count: int
"""
FIRST = """
import dataclasses, json, second

@dataclasses.dataclass
class Line:
    count: int

second.baskets._row_of(second.Basket([Line(1)]), {})
arguments = second.bill._arguments
print(arguments.read(json.loads(arguments.write((Line(1), second.Later(2), 3), {}))))
"""


# From 3.14 on, Python postpones annotations without that import.
@pytest.mark.parametrize("start", ["from __future__ import annotations", *[""] * (sys.version_info >= (3, 14))])
def test_no_annotation_stops_an_import(python, tmp_path, start):
    (tmp_path / "first.py").write_text(FIRST)
    (tmp_path / "second.py").write_text(start + CIRCLE)
    assert python("-c", "import first").lines() == ["{'line': Line(count=1), 'later': Later(count=2), 'other': 3}"]


@pytest.mark.skipif(sys.version_info < (3, 12), reason="this Python has no statement `type`")
def test_an_alias_stands_for_its_type():
    scope = {"Line": Line}
    exec("type Tree = Line | list[Tree]\ntype Pairs[K, V] = list[tuple[V, K]]", scope)
    line = Line(Decimal(1))
    for hint, value in [(scope["Tree"], [[line], line]), (scope["Pairs"][Size, Line], [(line, Size.LARGE)])]:
        assert arrives(echo(hint), value) == value
    with pytest.raises(TypeError, match="must be"):
        body_of(echo(scope["Tree"]), [17])
