"""Writes the arguments of a function's job, and reads them back as they were sent.

The body has them in "kwargs", by the names of their parameters, so a job survives a change of their order. "positional"
says how many were given without a name, because a decorator sees that. "types" has their marks, which restore the types
of the standard library, and those that the app has registered. An annotation then checks its argument, and restores
other classes. A send reads each argument back in this way, and refuses one that would arrive changed.

An annotation is evaluated only when an argument needs it, long after the imports. If it can't be evaluated, or names a
type that JSON can't hold, it checks nothing, as with `annotations=False`. Marks then restore the classes that it names.
"""

from __future__ import annotations

import inspect
import types
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Optional, get_type_hints

from ._bodies import BodyType, reading, refuse_changed
from ._errors import TooNew, Unreadable
from ._marks import OwnTypes, add_classes, marked, needs_annotation, restored
from ._outbox import SendOptions, as_json

_ANY = BodyType(Any)


class Arguments:
    """Those of the function `name`. The `parameters` lack its transaction."""

    def __init__(
        self, name: str, function: Any, parameters: list[inspect.Parameter], has_annotations: bool, own: OwnTypes
    ) -> None:
        self._name = name
        self._signature = inspect.Signature(parameters)
        self._scope = getattr(inspect.unwrap(function), "__globals__", {})
        self._has_annotations = has_annotations
        self._registered = own
        self._types: dict[str, BodyType] = {}

    def write(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> str:
        values, marks = {}, {}
        try:
            for name, sent in self._signature.bind(*args, **kwargs).arguments.items():
                own = self._own_types(name) if self._type_of(name)[1] else self._registered
                # The tuple of *args is the call's own.
                is_rest = self._signature.parameters[name].kind is inspect.Parameter.VAR_POSITIONAL
                values[name], mark = marked(list(sent) if is_rest else sent, own)
                if mark:
                    marks[name] = mark
                self._check(name, sent, restored(values[name], mark, own))
        except TypeError as error:
            misplaced = kwargs.keys() & SendOptions.__annotations__.keys() - self._signature.parameters.keys()
            advice = f". Give a send's options first, as in options({min(misplaced)}=…).send(…)" if misplaced else ""
            raise TypeError(f"{self._name} can't take these arguments: {error}{advice}") from None
        body = {"task": self._name, "args": [], "kwargs": values}
        return as_json({**body, **({"positional": len(args)} if kwargs else {}), **({"types": marks} if marks else {})})

    def _check(self, name: str, sent: Any, value: Any) -> None:
        kind, lack = self._type_of(name)
        try:
            refuse_changed(sent, kind.checked(value, name), name, is_exact=True)
        except TypeError as error:
            advice = lack or "If the annotation is wrong, correct it, or give the app annotations=False"
            raise TypeError(f"{error}. {advice}") from None

    def read(self, body: Mapping[str, Any]) -> dict[str, Any]:
        """The arguments, by the names of their parameters."""
        given, marks = body.get("kwargs", {}), body.get("types", {})
        if body.get("args") or not isinstance(given, dict):
            raise Unreadable(f'a job of {self._name} must name its arguments: send them in "kwargs"')
        if not isinstance(marks, dict) or not isinstance(body.get("positional", 0), int):
            raise Unreadable('the job\'s "types" must be an object, and its "positional" an integer')
        arguments = {}
        with reading(TooNew):
            for name, value in given.items():
                kind, lack = self._type_of(name)
                if lack and needs_annotation(marks.get(name)):
                    raise TooNew(f"the job of {self._name} has an instance of a class in {name}. {lack}")
                value = restored(value, marks[name], self._own_types(name)) if name in marks else value
                arguments[name] = kind.converted(value, name)
        return arguments

    def call_of(self, body: Mapping[str, Any]) -> tuple[tuple[Any, ...], dict[str, Any]]:
        """The call as its sender has written it. The body's arguments must have been read."""
        given, parameters = body["kwargs"], self._signature.parameters
        # Without an argument that its sender has given, the function might do something else.
        unknown = given.keys() - parameters.keys()
        if unknown and not any(one.kind is one.VAR_KEYWORD for one in parameters.values()):
            raise TooNew(f"{self._name} has no parameter {min(unknown)}: if you have removed it, add **ignored")
        call = self._signature.bind_partial()
        call.arguments.update(given)
        call.apply_defaults()
        for name in parameters.keys() - call.arguments.keys():
            raise TooNew(f"the job lacks the argument {name} of {self._name}: give a new parameter a default")
        # Python's sends always have "args". Another language has only names.
        count = body.get("positional", len(parameters) if "args" in body else 0)
        end, named = 0, {}
        for i, (name, one) in enumerate(parameters.items()):
            if name not in given:
                continue
            if one.kind is one.VAR_KEYWORD:
                named.update(given[name])
            elif one.kind is one.VAR_POSITIONAL:
                end, named = (len(call.args), {}) if given[name] else (end, named)
            elif one.kind is one.POSITIONAL_ONLY or (one.kind is one.POSITIONAL_OR_KEYWORD and i < count):
                end = i + 1
            else:
                named[name] = given[name]
        return call.args[:end], {**{name: given[name] for name in unknown}, **named}

    def _type_of(self, name: str) -> tuple[BodyType, str]:
        """A parameter's type, and why it has none. A failure is not kept, because an import may still be under way."""
        if name in self._types:
            return self._types[name], ""
        parameter = self._signature.parameters.get(name)
        if parameter is None:
            return _ANY, f"This worker has no parameter {name}"
        if not self._has_annotations or parameter.annotation is parameter.empty:
            why = f"The parameter {name} has no annotation that names its classes: add one, or use app.register_type"
            return _type_for(parameter, Any), why
        try:
            kind = _type_for(parameter, self._hint_of(name))
            kind.readers  # noqa: B018
        except Exception as error:
            return _type_for(parameter, Any), f"The annotation of {name} can't be used: {error}"
        self._types[name] = kind
        return kind, ""

    def _own_types(self, name: str) -> OwnTypes:
        own = dict(self._registered)
        with suppress(Exception):
            add_classes(self._hint_of(name), own)
        return own

    def _hint_of(self, name: str) -> Any:
        written = types.SimpleNamespace(__annotations__={name: self._signature.parameters[name].annotation})
        return get_type_hints(written, self._scope)[name]


def _type_for(parameter: inspect.Parameter, hint: Any) -> BodyType:
    if parameter.kind is parameter.VAR_POSITIONAL:
        return BodyType(list[hint])
    if parameter.kind is parameter.VAR_KEYWORD:
        return BodyType(dict[str, hint])
    return _ANY if hint is Any else BodyType(Optional[hint] if parameter.default is None else hint)
