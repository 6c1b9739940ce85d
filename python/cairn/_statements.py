"""Tells whether a text of SQL would end a transaction, write rows, or take or release a lock.

A text may have several statements. Quoted text and comments are removed first, so that the rest can be split at each
semicolon, and judged by its first words.
"""

from __future__ import annotations

import functools
import re
from typing import Any

_FLAGS = re.IGNORECASE | re.DOTALL

# PostgreSQL's comments nest. This pattern follows them to the eighth level.
_COMMENT = functools.reduce(lambda inner, _: rf"/\*(?:[^*/]|\*(?!/)|/(?!\*)|{inner})*\*/", range(8), "(?!)")
# The body of a function that follows BEGIN ATOMIC has no quotes, and ends with "; END".
_NOT_CODE = re.compile(
    r"""\be'[^'\\]*((\\.|'')[^'\\]*)*'|'[^']*'|"[^"]*"|(?<!\w)(?P<tag>\$(?!\d)\w*\$).*?(?P=tag)|--[^\n]*"""
    rf"|{_COMMENT}|\bbegin\s+atomic\b.*?;\s*end\b",
    _FLAGS,
)
# MySQL runs what a comment with an exclamation mark contains, so only that mark matches.
_NOT_CODE_IN_MYSQL = re.compile(
    r"""'[^'\\]*(\\.[^'\\]*)*'|"[^"\\]*(\\.[^"\\]*)*"|`[^`]*`|(#|--(?=\s))[^\n]*|/\*M?!\d*|/\*.*?\*/""", re.DOTALL
)
# In MariaDB, this gives settings to the statement that follows.
_START = r"\s*(?:set\s+statement\s.*?\sfor\s+)?"
_ENDS = re.compile(r"\s*(commit|end|abort|rollback(?!\s+(\w+\s+)?to\b))\b", _FLAGS)
_ENDS_IN_MYSQL = re.compile(
    _START
    + r"(commit|rollback(?!\s+(\w+\s+)?to\b)|begin(?=(\s+work)?\s*$)|start|alter|rename|truncate|lock|grant|revoke"
    r"|(create|drop)(?!\s+(or\s+replace\s+)?(temporary|prepare)\b)|flush|optimize|repair"
    r"|(analyze|check)(?=\s+(\w+\s+)?tables?\b)|set\s.*\bautocommit(?=\s*:?=(?!\s*(0|off|false)\b)))\b",
    _FLAGS,
)
_WRITES = re.compile(
    _START + r"(insert|update|delete|merge|replace|truncate|load\s+(data|xml)"
    r"|copy\s+[^(\s][^(]*(\([^)]*\))?\s*\bfrom"
    r"|with\b.*[()]\s*((insert|merge)\s+into|update|delete\s+from))\b",
    _FLAGS,
)
_LOCKS = re.compile(r"\b(pg_(try_)?advisory_lock|get_lock)\s*\(", _FLAGS)
_RELEASES = re.compile(r"\b(pg_advisory_unlock|release_lock)\s*\(", _FLAGS)


def ending_in(statements: list[str], is_mysql: bool) -> str | None:
    """The first word of a statement that would end the transaction."""
    ends = _ENDS_IN_MYSQL if is_mysql else _ENDS
    return next((match[1].upper() for match in map(ends.match, statements) if match), None)


def writes(statements: list[str]) -> bool:
    return any(map(_WRITES.match, statements))


def takes_lock(statements: list[str]) -> bool:
    return any(map(_LOCKS.search, statements))


def releases_lock(statements: list[str]) -> bool:
    return any(map(_RELEASES.search, statements))


def statements_of(sql: Any, raw: Any, is_mysql: bool) -> list[str]:
    """Drivers also take bytes, and psycopg takes the objects of its module `sql`."""
    text = sql.as_string(raw) if hasattr(sql, "as_string") else sql
    text = text.decode("latin-1") if isinstance(text, bytes) else str(text)
    not_code = _NOT_CODE_IN_MYSQL if is_mysql else _NOT_CODE
    return not_code.sub(lambda match: " name " if match[0][0] == '"' else " ", text).split(";")
