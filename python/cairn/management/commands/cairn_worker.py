"""`manage.py cairn_worker`. Django finds it if "cairn" is in INSTALLED_APPS."""

from __future__ import annotations

from typing import Any

from django.conf import settings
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
        apps = [_command.load(target) for target in given["apps"]]
        if not apps and getattr(settings, "TASKS", None):
            from ..._backend import worker_apps

            apps = worker_apps(given["queues"])
        if not apps:
            raise CommandError("name an App, as in shop.jobs:app, or give TASKS the backend cairn.tasks.Backend")
        _command.work(apps, given["apps"], given["queues"], given["drain_seconds"], given["serve"])
