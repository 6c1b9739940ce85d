"""Notes beside a function's arguments which types they had, so that they arrive as they were sent without annotations.

The arguments stay the plain JSON that any language reads. Their marks are a tree of the same shape, which leaves out
all that JSON holds as it is. A mark is one of these:

- the name of a type that travels as a string, such as "Decimal", or "datetime Europe/Berlin" with a named zone
- an object with the marks of a list's or a dict's items, by their index or key
- a pair of "tuple", "set", "frozenset" or "class", and such an object

A job never names a class of the application, so only an annotation can restore one.
"""

from __future__ import annotations

import datetime
import enum
import zoneinfo
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from ._bodies import SCALARS, field_names, has_class, plain
from ._errors import TooNew
from ._models import is_model

_SCALARS = {kind.__name__: convert for kind, (_, convert) in SCALARS.items()}
_CONTAINERS = {kind.__name__: kind for kind in (tuple, set, frozenset)}


def mark_of(value: Any) -> Any:
    """None if the value needs no mark."""
    if value is None or isinstance(value, (str, float)):
        return None
    if isinstance(value, int):
        return "int" if isinstance(plain(value), str) and not has_class(value) else None
    if isinstance(value, enum.Enum) or is_model(type(value)):
        return ["class", {}]
    if isinstance(value, Mapping):
        return _marks_of(zip(plain(dict.fromkeys(value)), value.values())) or None
    if isinstance(value, (list, tuple, set, frozenset)):
        kinds = [name for name, kind in _CONTAINERS.items() if isinstance(value, kind)]
        items = _marks_of(enumerate(value))
        return ["class" if has_class(value) else kinds[0], items] if kinds else items or None
    if has_class(value):
        return ["class", _marks_of((name, getattr(value, name)) for name in field_names(value))]
    name = next((kind.__name__ for kind in SCALARS if isinstance(value, kind)), "bytes")
    zone = getattr(value, "tzinfo", None)
    # The second is pytz's.
    key = getattr(zone, "key", None) or getattr(zone, "zone", None)
    return f"{name} {key}" if key else name


def _marks_of(items: Any) -> dict[str, Any]:
    return {str(key): mark for key, item in items if (mark := mark_of(item))}


def restored(value: Any, mark: Any) -> Any:
    """An operator may have edited the job, so a mark whose value is missing or null does nothing."""
    if mark is None or value is None:
        return value
    if isinstance(mark, str):
        name, _, zone = mark.partition(" ")
        if name not in _SCALARS:
            raise TooNew(f"this worker knows no type {name}")
        try:
            value = _SCALARS[name](str(value))
        except (ValueError, ArithmeticError):
            raise TypeError(f'a value is no {name}, as "types" says') from None
        return _in_zone(value, zone) if zone else value
    kind, marks = (None, mark) if isinstance(mark, dict) else mark
    marks = dict(marks)
    if isinstance(value, dict):
        return {key: restored(item, marks.get(key)) for key, item in value.items()}
    if not isinstance(value, list):
        return value
    items = [restored(item, marks.get(str(i))) for i, item in enumerate(value)]
    # A set can't hold the JSON of a class, so its annotation makes it.
    with suppress(TypeError):
        return _CONTAINERS.get(kind or "", list)(items)
    return items


def needs_annotation(mark: Any) -> bool:
    if isinstance(mark, list):
        return mark[:1] == ["class"] or any(map(needs_annotation, mark))
    return isinstance(mark, dict) and any(map(needs_annotation, mark.values()))


def _in_zone(value: Any, name: str) -> Any:
    try:
        zone = zoneinfo.ZoneInfo(name)
    except (KeyError, OSError):
        raise TooNew(f"this machine knows no time zone {name}: install tzdata") from None
    if not isinstance(value, (datetime.datetime, datetime.time)):
        raise TypeError("only a datetime or a time can have a zone")
    # The offset tells the two meanings of an hour that clocks repeat or skip apart.
    for fold in (0, 1):
        local = value.replace(tzinfo=zone, fold=fold)
        if local.utcoffset() == value.utcoffset():
            return local
    return value.astimezone(zone) if isinstance(value, datetime.datetime) else value
