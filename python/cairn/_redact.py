"""Takes out of an error's text what its library has quoted from the failed call: a statement, its parameters, a
program's arguments, and the secrets of a request. Every consumer of a queue can read the stored error, and it outlives
its job.

The text may be a `repr`, so each pattern allows for backslashes in front of quotes, and for escaped line breaks.
"""

from __future__ import annotations

import re

# No reason has more, so more need not be searched.
_SEARCHED_LENGTH = 4000

_COMMAND_END = r"""['"]? (?:returned non-zero|timed out|died with)"""
_SECRET = (
    r"password|passwd|pwd|passphrase|\bpass|secret|token|(?:api|access|private)[_-]?key|\bauth|authorization|cookie"
    r"|credentials?|signature"
)

# The databases don't escape a quote inside a value.
_MASKS = (
    # SQLAlchemy adds the statement and its parameters. PostgreSQL's drivers add lines with the row or the statement.
    (r"""(?:\n|\\n)+(?:\[SQL|DETAIL|CONTEXT|QUERY|LINE \d+): .*?(?=['"]\)+$|\Z)""", ""),
    (r'((?:invalid input \w+ for [\w ."]{1,80}|out of range|malformed \w+ literal): )\\*"(?:.*"|.*)', r'\1"…"'),
    (r'(value )\\*".*"(?= is out of range)', r'\1"…"'),
    (r"(for query argument \$\d+[^:]{0,80}: ).*(?= \()", r"\1…"),
    # MySQL
    (r"(Duplicate entry |ncorrect \w+ value: )\\*'.*'(?= for (?:key|column|function) )", r"\1'…'"),
    (r"""(Truncated incorrect \w+ value: )\\*'.*?(?=\\*"\)|\Z)""", r"\1'…'"),
    (r"""(syntax to use near \\*'[^'"\\]{0,80})[\\'"].*'(?= at line )""", r"\1'…'"),
    # subprocess, which shows a list, a tuple or a string. Python 3.15 may put no quotes around the first two.
    (
        rf"""(Command (?:\\*'?[\[(](?:\w*\(?'[^']*'\)?|[^\s,]*(?=,))|\\*['"][^\s'"]*))[, ].*?(?={_COMMAND_END}|\Z)""",
        r"\1…",
    ),
    # requests and http.client
    (r"""(Invalid URL |header value:? b?)(\\*['"]).*?\2""", r"\1\2…\2"),
    (rf"""(?i)((?:{_SECRET})\\*['"]?(?:: ?|=)b?)(\\*['"])(?:\\.|[^\\])*?\2""", r"\1\2…\2"),
    # As in a connection string or a header. A short word after "Bearer" is prose.
    (
        r"""(?i)((?:password|passwd|pwd|secret|token|api[_-]?key)=(?!b?\\*['"])"""
        r"""|\bBearer (?=[\w.~+/=-]{16}))[^\s&;,)\\'"]+""",
        r"\1…",
    ),
    # Of a URL, only the host stays. The rest may be a secret, as in the address of a webhook.
    (r"""(?<=://)(?:[^\s/]*@)?([^\s/?#"']*)(?:[^\s"]*[^\s"'.,:;)])?|\?[^\s=]+=[^\s"']*""", r"\1"),
    (r"(?<=url: )/\S*", "/…"),
)


def redacted(text: str) -> str:
    text = text[:_SEARCHED_LENGTH]
    for pattern, mask in _MASKS:
        text = re.sub(pattern, mask, text, flags=re.DOTALL)
    return text
