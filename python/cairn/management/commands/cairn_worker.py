"""`manage.py cairn_worker`. Django finds it if "cairn" is in INSTALLED_APPS."""

from __future__ import annotations

import functools
import multiprocessing
from typing import Any

from django.conf import settings
from django.core import checks
from django.core.management.base import BaseCommand, CommandError

from ... import _command, _pulse


class Command(BaseCommand):
    help = (
        "Runs the handlers of the given Apps, or else the tasks of Cairn's backends in TASKS, until SIGTERM or Ctrl-C."
    )

    def add_arguments(self, parser: Any) -> None:
        _command.add_arguments(parser)

    def handle(self, *args: Any, **given: Any) -> None:
        if given["check"]:
            return _pulse.check(given["apps"], given["queues"] or [])
        _command.work(functools.partial(_load, given["apps"], given["queues"], given.get("skip_checks")), given)


def _load(targets: list[str], queues: list[str] | None, skips_checks: bool | None) -> list[Any]:
    apps = _command.load_all(targets, has_django=True)
    # Django runs them only in the supervisor. They import the views, and so perhaps some functions.
    if multiprocessing.parent_process() and not skips_checks:
        checks.run_checks()
    if not apps and getattr(settings, "TASKS", None):
        from ..._backend import worker_apps

        apps = worker_apps(queues)
    if not apps:
        raise CommandError("name an App, as in shop.jobs:app, or give TASKS the backend cairn.tasks.Backend")
    return apps
