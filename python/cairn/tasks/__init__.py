"""`Backend` loads on first use, because Celery imports this module of each app, even without Django's tasks."""

from typing import Any


def __getattr__(name: str) -> Any:
    if name != "Backend":
        raise AttributeError(f"module 'cairn.tasks' has no attribute {name!r}")
    from .._backend import Backend

    return Backend
