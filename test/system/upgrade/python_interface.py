"""Prints what programs can use of the Python package in the folder of its argument, as JSON.

`test/system/upgrade/python-breaks.ts` has the format. This script needs the newest Python of the tests, with Django.
"""

from __future__ import annotations

import abc
import argparse
import builtins
import dis
import importlib
import inspect
import json
import pkgutil
import runpy
import sys
import types
import typing
from pathlib import Path
from typing import Any, Callable, Iterator
from unittest import mock

import django
import tomllib
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.management import BaseCommand, load_command_class

Entries = Iterator[tuple[str, dict[str, Any]]]

# Programs get their instances from the package, so their constructors are private.
MADE_BY_CAIRN = {"Queue"}


def entries(folder: Path) -> Entries:
    import cairn.tasks

    for module in (cairn, cairn.tasks):
        for name in module.__all__:
            yield from entries_of(f"{module.__name__}.{name}", getattr(module, name))
    # Programs catch it by its base classes.
    yield "NoAnswer", {"bases": bases_of(private_names()["NoAnswer"])}
    for option in backend_options():
        yield f"the option {option} of cairn.tasks.Backend", {}

    scripts = tomllib.loads((folder / "pyproject.toml").read_text())["project"]["scripts"]
    for name, target in scripts.items():
        yield from flags_of(name, parser_of(pkgutil.resolve_name(target)))
    yield from flags_of("python -m cairn", parser_of(lambda: runpy.run_module("cairn", run_name="__main__")))
    yield from flags_of("manage.py cairn_worker", load_command_class("cairn", "cairn_worker").create_parser("", ""))


def entries_of(name: str, value: Any) -> Entries:
    if inspect.isfunction(value):
        overloads = typing.get_overloads(value)
        yield name, {"signatures": [signature_of(one) for one in overloads or [value]], "runs": signature_of(value)}
    elif inspect.isclass(value):
        yield name, {"bases": bases_of(value)}
        if value.__name__ not in MADE_BY_CAIRN:
            yield from entries_of(f"{name}()", constructor_of(value))
        yield from members_of(name, value)
    else:
        yield name, {"value": without_modules(repr(value))}


def bases_of(cls: type) -> list[str]:
    exported = sys.modules["cairn"].__all__
    public = [base for base in cls.__mro__[1:] if not is_ours(base) or base.__name__ in exported]
    return [base.__name__ for base in public if base not in (abc.ABC, object)]


def constructor_of(cls: type) -> Callable[..., Any]:
    def of_an_exception(self: Any, *args: Any) -> None: ...

    return next(filter(inspect.isfunction, (cls.__init__, cls.__new__, of_an_exception)))


def members_of(name: str, cls: type) -> Entries:
    members: dict[str, Any] = {}
    for base in filter(is_ours, reversed(cls.__mro__)):
        for function in filter(inspect.isfunction, vars(base).values()):
            stored = [one.argval for one in dis.get_instructions(function) if one.opname == "STORE_ATTR"]
            members = {**dict.fromkeys(stored if function.__name__ == "__init__" else []), **members}
        members.update({**dict.fromkeys(inspect.get_annotations(base)), **vars(base)})
    for member, value in sorted(members.items()):
        if member.startswith("_"):
            continue
        if inspect.isfunction(value) or value is True:
            yield from entries_of(f"{name}.{member}", value)
        else:
            hints = typing.get_type_hints(cls, localns=private_names())
            yield f"{name}.{member}", {"gives": types_of(hints.get(member, Any))}


def signature_of(function: Callable[..., Any]) -> dict[str, Any]:
    hints = typing.get_type_hints(function, localns=private_names())
    parameters = []
    for name, parameter in inspect.signature(function).parameters.items():
        hint = hints.get(name, Any)
        if typing.get_origin(hint) is typing.Unpack:
            parameters += options_of(*typing.get_args(hint))
        elif name != "self" and not name.startswith("_"):
            default = {} if parameter.default is parameter.empty else {"default": repr(parameter.default)}
            parameters.append({"name": name, "kind": parameter.kind.name, "takes": types_of(hint), **default})
    gives = types_of(hints.get("return", Any))
    return {"parameters": parameters, "gives": gives, "isAsync": inspect.iscoroutinefunction(function)}


def options_of(typed_dict: Any) -> Iterator[dict[str, Any]]:
    for name, hint in typing.get_type_hints(typed_dict).items():
        default = {} if name in typed_dict.__required_keys__ else {"default": "..."}
        yield {"name": name, "kind": "KEYWORD_ONLY", "takes": types_of(hint), **default}


def types_of(hint: Any) -> list[str]:
    """The members of a union, without their type arguments."""
    origin = typing.get_origin(hint)
    if origin in (typing.Union, types.UnionType):
        return [name for member in typing.get_args(hint) for name in types_of(member)]
    if origin is typing.Literal:
        return [repr(value) for value in typing.get_args(hint)]
    return [(origin or hint).__name__]


def backend_options() -> Iterator[str]:
    """Those arguments of the package that the backend accepts with some value. Making one opens no connection."""
    import cairn.tasks

    functions = (cairn.Django.__init__, cairn.App.__init__, cairn.App.queue, cairn.Queue.handler)
    forms = [signature_of(one) for function in functions for one in typing.get_overloads(function) or [function]]
    # The backend chooses the body itself.
    for name in sorted({one["name"] for form in forms for one in form["parameters"]} - {"body"}):
        for value in (30, True, "default", "https://cairn.invalid", print, {}):
            try:
                cairn.tasks.Backend("default", {"OPTIONS": {name: value}})
            except (ImproperlyConfigured, TypeError, ValueError):
                continue
            yield name
            break


class Parsing(BaseException):
    """Ends a command when it has made its parser."""


def parser_of(command: Callable[[], Any]) -> argparse.ArgumentParser:
    def stop(parser: argparse.ArgumentParser, *_: Any) -> None:
        raise Parsing(parser)

    try:
        with mock.patch.object(argparse.ArgumentParser, "parse_args", stop):
            command()
    except Parsing as parsing:
        return parsing.args[0]
    raise AssertionError("the command has parsed no arguments")


def flags_of(command: str, parser: argparse.ArgumentParser) -> Entries:
    of_django = BaseCommand().create_parser("", "")._option_string_actions
    own = [action for action in parser._actions if not of_django.keys() & action.option_strings]
    yield command, {"requires": [(action.option_strings or [action.dest])[0] for action in own if action.required]}
    for action in own:
        takes = {0: "nothing", None: "one value"}.get(action.nargs, "values")
        for flag in action.option_strings or ["ARGUMENTS"]:
            yield f"{command} {flag}", {"value": f"takes {takes}, and is {action.default!r} by default"}


def private_names() -> dict[str, Any]:
    """For annotations whose names a module imports only for type checkers, and wherever a class has moved."""
    modules = [module for name, module in sys.modules.items() if name.startswith("cairn.")]
    ours = {name: one for module in modules for name, one in vars(module).items() if is_ours(one)}
    return {**vars(builtins), **vars(typing), **ours}


def is_ours(value: Any) -> bool:
    return inspect.isclass(value) and value.__module__.startswith("cairn.")


def without_modules(text: str) -> str:
    return text.replace("typing.", "").replace("collections.abc.", "").replace("Dict[", "dict[")


if __name__ == "__main__":
    sys.path.insert(0, sys.argv[1])
    settings.configure(INSTALLED_APPS=["cairn"])
    django.setup()
    assert importlib.import_module("cairn").__file__.startswith(sys.argv[1]), "another package is installed as cairn"
    print(json.dumps(dict(entries(Path(sys.argv[1])))))
