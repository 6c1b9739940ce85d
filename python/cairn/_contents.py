"""Tells whether a last step may run again. A rollback doesn't undo what that step has done to its handler's objects: it
may have used up a generator, or added to a model's field. A second run would then commit too little, or too much."""

from __future__ import annotations

import gc
from collections.abc import Callable, Iterator
from functools import partial
from types import FunctionType, ModuleType
from typing import Any

# Each job with a last step pays for the search, which may lead into a large cache.
_MOST_OBJECTS = 100_000


def watch_contents(*values: Any) -> Callable[[], bool]:
    """Returns a function that says whether these values still hold the same objects."""
    before = _contents_of(values)
    return lambda: list(map(id, before)) == list(map(id, _contents_of(values)))


def _contents_of(values: tuple[Any, ...]) -> list[Any]:
    """It enters neither globals nor private attributes, which lead to pools and caches that other threads change.
    If it can't see all the rest, it returns a new object, so the values count as changed."""
    found, pending, seen = list[Any](), list(values), set()
    while pending and len(found) < _MOST_OBJECTS:
        found.append(one := pending.pop())
        # `isinstance` would evaluate a lazy object.
        kind = type(one)
        if kind in (str, int, float) or id(one) in seen or issubclass(kind, (type, ModuleType)):
            continue
        seen.add(id(one))
        if issubclass(kind, (dict, list, set, tuple, partial)):
            pending += (*gc.get_referents(one), *(dict.keys(one) if issubclass(kind, dict) else ()))
        # An iterator doesn't show how far it has come, nor does an array, a DataFrame or a proxy show its items.
        elif issubclass(kind, Iterator) or hasattr(kind, "__setitem__"):
            return [object()]
        elif kind is FunctionType:
            pending += (one.__closure__, one.__defaults__, one.__kwdefaults__)
        elif kind.__dictoffset__:
            for name, value in list(vars(one).items()):
                (found if name.startswith("_") else pending).append(value)
        else:
            pending += gc.get_referents(one)
    return [object()] if pending else found
