"""Tells whether a last step may run again. A rollback doesn't undo what that step has done to its handler's objects: it
may have used up a generator, or added to a model's field. A second run would then commit too little, or too much."""

from __future__ import annotations

import gc
from collections.abc import Callable, Iterator
from functools import partial
from types import FunctionType, ModuleType
from typing import Any


def watch_contents(*values: Any) -> Callable[[], bool]:
    """Returns a function that says whether these values still hold the same objects."""
    before = _contents_of(values)
    return lambda: list(map(id, before)) == list(map(id, _contents_of(values)))


def _contents_of(values: tuple[Any, ...]) -> list[Any]:
    """It enters neither globals nor private attributes, which lead to pools and caches that other threads change."""
    found, pending, seen = [], list(values), set()
    while pending:
        found.append(one := pending.pop())
        # `isinstance` would evaluate a lazy object.
        kind = type(one)
        if kind in (str, int, float) or id(one) in seen or issubclass(kind, (type, ModuleType)):
            continue
        seen.add(id(one))
        if issubclass(kind, Iterator):
            # It doesn't show how far it has come, so it always counts as changed.
            found.append(object())
        elif kind is FunctionType:
            pending += (one.__closure__, one.__defaults__, one.__kwdefaults__)
        elif kind.__dictoffset__ and not issubclass(kind, (dict, list, set, tuple, partial)):
            for name, value in list(vars(one).items()):
                (found if name.startswith("_") else pending).append(value)
        else:
            pending += gc.get_referents(one)
    return found
