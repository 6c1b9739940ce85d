"""Makes Django's `migrate` create the outbox.

Django imports this module if "cairn" is in INSTALLED_APPS. There is no model and no migration. A signal also comes with
`--no-migrations`, follows the project's own migrations, which may create the table themselves, and adds nothing to the
history of a project that has it already.
"""

from __future__ import annotations

from typing import Any

from django.apps import apps
from django.conf import settings
from django.core.management import CommandError
from django.db import DatabaseError, connections, router
from django.db.models.signals import post_migrate

from ._django import Django
from ._errors import log
from ._former_tables import FORMER_TABLES, IN_SETTINGS, FormerTables, refuse
from ._tables import OUTBOXES, create_outbox, schema_in_django


def _create_outboxes(sender: Any, using: str, **_: Any) -> None:
    # Each app with models gets a signal. Taking the first lets the other apps' receivers send jobs.
    if sender is not next(one for one in apps.get_app_configs() if one.models_module is not None):
        return
    connection = connections[using]
    if connection.vendor not in OUTBOXES or not router.allow_migrate(using, "cairn"):
        return
    schemas = schemas_in(using)
    if connection.vendor == "postgresql" and None in schemas:
        _refuse_former_tables(connection)
    for schema in schemas:
        try:
            if schema is not None or not _has_outbox_elsewhere(connection):
                create_outbox(connection, schema)
        except (DatabaseError, ValueError) as error:
            log.warning("cannot create Cairn's outbox in the database %r, so a relay must do it: %s", using, error)


def _refuse_former_tables(connection: Any) -> None:
    """Fails `migrate`, so that no code is deployed whose jobs the former tables would miss."""
    with connection.cursor() as cursor:
        cursor.execute(FORMER_TABLES)
        try:
            refuse(cursor.fetchone(), IN_SETTINGS)
        except FormerTables as refusal:
            raise CommandError(str(refusal)) from None


def schemas_in(using: str) -> set[str | None]:
    """Where this database has outboxes, as far as the settings and the modules that were imported tell."""
    named = _named_schemas(using)
    if not named or getattr(settings, "CAIRN_SCHEMA", None):
        named.add(None)
    return {schema_in_django(connections[using], schema) for schema in named}


def _named_schemas(using: str) -> set[str | None]:
    backends = [one for one in getattr(settings, "TASKS", {}).values() if one.get("BACKEND") == "cairn.tasks.Backend"]
    of_tasks = [one.get("OPTIONS", {}) for one in backends]
    places = [*Django._places, *((one.get("using", "default"), one.get("schema")) for one in of_tasks)]
    return {schema for alias, schema in places if alias == using}


def _has_outbox_elsewhere(connection: Any) -> bool:
    """An App that `migrate` doesn't import may name a schema, and a second outbox would hide a send that lacks it."""
    if connection.vendor != "postgresql" or None in _named_schemas(connection.alias):
        return False
    with connection.cursor() as cursor:
        cursor.execute("select 1 from pg_class where relname = 'cairn_outbox'")
        return cursor.fetchone() is not None


post_migrate.connect(_create_outboxes)
