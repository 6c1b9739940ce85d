"""The digest by which a commit record names its job in the redo log: see `docs/protocol/commit-records.md`.

`cairn reconcile` finds a handled job in a restored store by it, so it must be the one that Node makes. A worker
sends only through the outbox, and the relay logs those jobs.
"""

from __future__ import annotations

import hashlib
import json
import re
from typing import Any

_MADE_BY_CAIRN = re.compile(r"([\w-]{12}|[\w-]{22})-\d+", re.ASCII)


def identity_of(queue: str, delivery: dict[str, Any]) -> tuple[Any, ...]:
    """What tells a job from all others. Call it before the handler, which may change the headers."""
    headers, dead, message_id = delivery.get("headers", {}), delivery.get("deadLetter", {}), delivery["messageId"]
    home = dead.get("queue", queue)
    if "cairn-job" in headers:
        return home, message_id, headers["cairn-job"]
    if "cairn-timer" in headers:
        return home, headers["cairn-timer"], headers.get("cairn-scheduled-at", "")
    if _MADE_BY_CAIRN.fullmatch(message_id):
        return home, message_id, ""
    return home, message_id, dead.get("firstEnqueuedAt", delivery["enqueuedAt"])


def digest_of(identity: tuple[Any, ...]) -> str:
    # A header may also be a number or a boolean.
    text = "\n".join(part if isinstance(part, str) else json.dumps(part) for part in identity)
    return hashlib.sha256(text.encode(errors="replace")).hexdigest()[:20]
