"""Makes `flush` empty the outbox in tests, where a TransactionTestCase runs it. Django's own command knows only the
tables of models, and no signal follows it in a test with `serialized_rollback`. Outside tests, the jobs stay."""

from __future__ import annotations

import os
from contextlib import suppress
from typing import Any

from django.apps import apps
from django.core import mail
from django.core.management import find_commands, load_command_class
from django.db import DatabaseError, connections, transaction

from ..._django import Django
from ..._tables import OUTBOXES, own_rows
from ...models import schemas_in


def _hidden_command() -> type:
    """The command that a project would have without this one."""
    configs = list(apps.get_app_configs())
    later = configs[[one.name for one in configs].index("cairn") + 1 :]
    owners = [one.name for one in later if "flush" in find_commands(os.path.join(one.path, "management"))]
    return type(load_command_class([*owners, "django.core"][0], "flush"))


class Command(_hidden_command()):  # type: ignore[misc]
    def handle(self, *args: Any, **options: Any) -> Any:
        output = super().handle(*args, **options)
        # Django's tests give the module this list.
        if hasattr(mail, "outbox") and connections[options["database"]].vendor in OUTBOXES:
            for schema in schemas_in(options["database"]):
                db = Django(options["database"], schema)._connection()
                # A router may have kept the outbox out of this database.
                with suppress(DatabaseError), transaction.atomic(options["database"]):
                    db.execute(f"delete from {db.prefix}cairn_outbox where {own_rows(db)}", {"schema": ""})
        return output
