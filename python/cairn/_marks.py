"""Notes beside a function's arguments which types they had, so that they arrive as they were sent without annotations.

The arguments stay the plain JSON that any language reads. Their marks are a tree of the same shape, which leaves out
all that JSON holds as it is. A mark is one of these:

- the name of a type that travels as a string, such as "Decimal", or "datetime Europe/Berlin" with a named zone
- an object with the marks of a list's or a dict's items, by their index or key
- a pair of "tuple", "set", "frozenset" or "class", and such an object
- "dict", and the JSON of two such objects, for a dict's keys and its items
- "own", and the JSON of a registered type's name and of the mark of what that type has written

The last two are strings, because a worker leaves a job to a newer one if it doesn't know such a mark. Only an
annotation can restore a class that the app has not registered.
"""

from __future__ import annotations

import dataclasses
import datetime
import enum
import json
import zoneinfo
from collections.abc import Callable, Iterable, Mapping, Set
from contextlib import suppress
from pathlib import Path
from typing import Any, get_args, get_origin, get_type_hints

from ._bodies import SCALARS, BodyType, field_names, has_class, plain, plain_key
from ._errors import TooNew
from ._models import is_model
from ._plan import signature_of

_SCALARS = {kind.__name__: convert for kind, (_, convert) in SCALARS.items()} | {"Path": Path}
_CONTAINERS = {kind.__name__: kind for kind in (tuple, set, frozenset)}

# The class of each name, and its functions that encode and decode. A job can make a worker call no others.
OwnTypes = dict[str, tuple[type, Callable[[Any], Any], Callable[[Any], Any]]]


def marked(value: Any, own: OwnTypes) -> tuple[Any, Any]:
    """The value's JSON, and its mark, which is None if it needs none."""
    if name := next((name for kind in type(value).__mro__ for name in own if own[name][0] is kind), None):
        written, mark = marked(own[name][1](value), own)
        # As a dict's key, an integer becomes a string.
        mark = "int" if type(written) is int else mark
        return written, f"own {json.dumps([name, mark])}"
    if isinstance(value, Path):
        return str(value), "Path"
    if value is None or isinstance(value, (str, int, float)):
        is_long = isinstance(value, int) and isinstance(plain(value), str) and not has_class(value)
        return plain(value), "int" if is_long else None
    if isinstance(value, enum.Enum) or is_model(type(value)):
        return plain(value), ["class", {}]
    if isinstance(value, Mapping):
        keys = {key: marked(key, own) for key in value}
        items, marks = _marked_items(((plain_key(keys[key][0]), item) for key, item in value.items()), own)
        key_marks = {text: "int" if type(key) is int else mark for text, (key, (_, mark)) in zip(items, keys.items())}
        key_marks = {text: mark for text, mark in key_marks.items() if isinstance(mark, str)}
        return items, f"dict {json.dumps([key_marks, marks])}" if key_marks else marks or None
    if isinstance(value, (list, tuple, set, frozenset)):
        kinds = [name for name, kind in _CONTAINERS.items() if isinstance(value, kind)]
        # All workers must write the same body for a cron, and the order of a set differs between processes.
        items, marks = _marked_items(enumerate(sorted(value, key=repr) if isinstance(value, Set) else value), own)
        return list(items.values()), ["class" if has_class(value) else kinds[0], marks] if kinds else marks or None
    if has_class(value):
        items, marks = _marked_items(_fields_of(value).items(), own)
        return items, ["class", marks]
    name = next((kind.__name__ for kind in SCALARS if isinstance(value, kind)), None)
    if name is None and not isinstance(value, (bytearray, memoryview)):
        raise TypeError(f"a job can't hold {type(value).__name__}: convert it, or give it to app.register_type")
    zone = getattr(value, "tzinfo", None)
    # The second is pytz's.
    key = getattr(zone, "key", None) or getattr(zone, "zone", None)
    return plain(value), f"{name} {key}" if key else name or "bytes"


def _marked_items(items: Iterable[tuple[Any, Any]], own: OwnTypes) -> tuple[dict[Any, Any], dict[str, Any]]:
    pairs = {key: marked(item, own) for key, item in items}
    marks = {str(key): mark for key, (_, mark) in pairs.items() if mark}
    return {key: written for key, (written, _) in pairs.items()}, marks


def restored(value: Any, mark: Any, own: OwnTypes) -> Any:
    """An operator may have edited the job, so a mark whose value is missing or null does nothing."""
    if mark is None or value is None:
        return value
    if isinstance(mark, str):
        name, _, detail = mark.partition(" ")
        if name == "dict":
            keys, marks = map(dict, json.loads(detail))
            items = dict(restored(value, marks, own))
            return {restored(key, keys.get(key), own): item for key, item in items.items()}
        if name == "own":
            name, mark = json.loads(detail)
            if name not in own:
                raise TooNew(f"this worker's app has registered no type {name}")
            return own[name][2](restored(value, mark, own))
        if name not in _SCALARS:
            raise TooNew(f"this worker knows no type {name}")
        try:
            value = _SCALARS[name](str(value))
        except (ValueError, ArithmeticError):
            raise TypeError(f'a value is no {name}, as "types" says') from None
        return _in_zone(value, detail) if detail else value
    kind, marks = (None, mark) if isinstance(mark, dict) else mark
    marks = dict(marks)
    if isinstance(value, dict):
        return {key: restored(item, marks.get(key), own) for key, item in value.items()}
    if not isinstance(value, list):
        return value
    parts = [restored(item, marks.get(str(i)), own) for i, item in enumerate(value)]
    # A set can't hold the JSON of a class, so its annotation makes it.
    with suppress(TypeError):
        return _CONTAINERS.get(kind or "", list)(parts)
    return parts


def add_classes(hint: Any, own: OwnTypes) -> None:
    """Adds the classes that an annotation and their fields name, as if the app had registered them."""
    hint, parts = get_origin(hint) or hint, [*get_args(hint)]
    name = getattr(hint, "__qualname__", "")
    if isinstance(hint, enum.EnumMeta):
        own.setdefault(name, (hint, lambda member: member.value, hint))
    elif is_model(hint):
        own.setdefault(name, (hint, plain, lambda value: BodyType(hint).converted(value, name)))
    elif name not in own and (dataclasses.is_dataclass(hint) or hasattr(hint, "_fields")):
        own[name] = hint, _fields_of, lambda fields: _made_of(hint, fields)
        with suppress(Exception):
            parts += get_type_hints(hint).values()
    for part in parts:
        add_classes(part, own)


def _fields_of(value: Any) -> dict[str, Any]:
    return {name: getattr(value, name) for name in field_names(value)}


def _made_of(kind: Any, fields: dict[str, Any]) -> Any:
    """It ignores unknown fields, so that senders can be deployed first."""
    return kind(**{name: fields[name] for name in signature_of(kind).parameters if name in fields})


def needs_annotation(mark: Any) -> bool:
    if isinstance(mark, str) and mark.startswith("dict "):
        return needs_annotation(json.loads(mark.partition(" ")[2]))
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
