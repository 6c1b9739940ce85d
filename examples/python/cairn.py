"""Sends and consumes Cairn's messages in transactions of Django or SQLAlchemy, on PostgreSQL, MySQL or MariaDB.

Install this file or copy it into your project, and run `cairn relay` for the same database. With Django, call `send`
and `consume`; if the relay has --schema, give that name in the setting CAIRN_SCHEMA. With SQLAlchemy, use the class of
that name. CAIRN_URL and CAIRN_TOKEN come from the environment.
"""

from __future__ import annotations

import base64
import datetime
import decimal
import functools
import http.client
import inspect
import json
import logging
import math
import os
import re
import secrets
import sys
import threading
import time
import traceback
import urllib.request
import uuid
from contextlib import contextmanager, nullcontext
from typing import Any, Callable, ContextManager, Dict, Iterator, NamedTuple

log = logging.getLogger("cairn")

# The relay recovers the branches with this format id.
FORMAT_ID = 0x43524E01
# The relay deletes old commit records, so a later commit might miss that it was aborted.
LONGEST_TRANSACTION_SECONDS = 24 * 3600

Delivery = Dict[str, Any]
Handler = Callable[[Any, Delivery], None]


class CairnError(Exception):
    """Cairn has refused a call. `code` says why."""

    code = ""
    retryable = False


def send(queue: str, body: Any, **options: Any) -> None:
    """Sends `body` as JSON if Django's current transaction commits. `options` are fields such as delay_seconds.

    A UUID, a Decimal, a date and a time become strings. A message that Cairn would refuse raises TypeError or
    ValueError here, because after the commit its sender could not be told.
    """
    _insert(_django_connection(), queue, body, options)


def consume(queue: str, handler: Handler, lease_seconds: int = 30, stop: threading.Event | None = None) -> None:
    """Calls handler(body, delivery) for each message, in a transaction of Django, until `stop` is set.

    The message is removed if and only if that transaction commits. If the handler raises, its rows are rolled back,
    and the message is delivered again. A thread renews the lease, which ends `lease_seconds` after this process dies.
    """
    from django.db import connection, transaction

    has_autocommit = connection.autocommit if connection.connection else connection.settings_dict["AUTOCOMMIT"]
    if connection.in_atomic_block or not has_autocommit:
        raise RuntimeError("consume() commits its own transactions: call it outside atomic(), with autocommit on")

    @contextmanager
    def begin() -> Iterator[_Connection]:
        with transaction.atomic():
            yield _django_connection()

    def connect() -> ContextManager[_Connection]:
        return nullcontext(_django_connection())

    _Consumer(queue, handler, lease_seconds, begin, connect, connection.close).run(stop)


class SQLAlchemy:
    """`send` and `consume` for SQLAlchemy. `sessions` is a sessionmaker or scoped_session. `schema` is the relay's."""

    def __init__(self, sessions: Callable[[], Any], schema: str | None = None) -> None:
        self._sessions = sessions
        self._schema = schema

    def send(self, session: Any, queue: str, body: Any, **options: Any) -> None:
        """Like the module's `send`, in the transaction of this Session or Connection."""
        _insert(self._connection(session), queue, body, options)

    def consume(
        self,
        queue: str,
        handler: Callable[[Any, Delivery, Any], None],
        lease_seconds: int = 30,
        stop: threading.Event | None = None,
    ) -> None:
        """Like the module's `consume`, with handler(body, delivery, session). The handler must not commit."""
        from sqlalchemy.engine import Engine
        from sqlalchemy.orm import Session

        session = self._sessions()
        if not isinstance(session, Session) or not isinstance(session.get_bind(), Engine) or session.in_transaction():
            raise RuntimeError(
                "consume() commits its own transactions: give it sessions that are not async, are bound to an Engine,"
                " and are in no transaction"
            )
        _Consumer(queue, handler, lease_seconds, self._begin, self._connect).run(stop)

    @contextmanager
    def _connect(self) -> Iterator[_Connection]:
        with self._sessions() as session, session.begin():
            db = self._connection(session)
            try:
                db.execute("savepoint cairn", {})
                db.execute("release savepoint cairn", {})
            except Exception as error:
                # With autocommit, a handler's rows would be written again with each delivery.
                raise RuntimeError(
                    f"no transaction began: check that the database is up, and the Engine has no AUTOCOMMIT ({error})"
                ) from error
            yield db

    @contextmanager
    def _begin(self) -> Iterator[_Connection]:
        from sqlalchemy import event

        def refuse_commit(session: Any) -> None:
            # The rows would be committed without the message's removal, and written again with its next delivery.
            if not session.in_nested_transaction():
                raise RuntimeError("a handler must not commit, because consume() does: call session.flush() instead")

        with self._sessions() as session, session.begin():
            event.listen(session, "before_commit", refuse_commit)
            try:
                yield self._connection(session)._replace(session=session)
            finally:
                event.remove(session, "before_commit", refuse_commit)

    def _connection(self, session: Any) -> _Connection:
        from sqlalchemy import text
        from sqlalchemy.engine import Connection
        from sqlalchemy.orm import Session, scoped_session

        # An Engine would commit the message at once, and an AsyncSession would silently do nothing.
        if not isinstance(session, (Session, scoped_session, Connection)):
            raise TypeError(
                f"send() needs your transaction's Session or Connection, not {type(session).__name__}."
                " With asyncio, call it through run_sync()"
            )
        connection = session if isinstance(session, Connection) else session.connection()

        def execute(sql: str, values: dict[str, str]) -> Any:
            result = connection.execute(text(re.sub(r"%\((\w+)\)s", r":\1", sql)), values)
            return result.first() if result.returns_rows else None

        prefix = f"{connection.dialect.identifier_preparer.quote_identifier(self._schema)}." if self._schema else ""
        return _Connection(execute, prefix, connection.dialect.name)


class _Connection(NamedTuple):
    """What this module needs of either library."""

    # Runs a statement with placeholders such as %(name)s, and returns its first row or None.
    execute: Callable[[str, dict[str, str]], Any]
    # Of the tables' names.
    prefix: str
    vendor: str
    # SQLAlchemy's, for a handler.
    session: Any = None


def _django_connection() -> _Connection:
    from django.conf import settings
    from django.db import connection

    def execute(sql: str, values: dict[str, str]) -> Any:
        with connection.cursor() as cursor:
            cursor.execute(sql, values or None)
            return cursor.fetchone() if cursor.description else None

    schema = getattr(settings, "CAIRN_SCHEMA", None)
    return _Connection(execute, f"{connection.ops.quote_name(schema)}." if schema else "", connection.vendor)


# Sending. The limits are those that Cairn has for every queue.

_BODY_BYTES = 1024 * 1024
_HEADERS_BYTES = 16 * 1024
_LIFETIME_SECONDS = 315_360_000
_LEASE_SECONDS = 43_200


def _insert(db: _Connection, queue: str, body: Any, options: dict[str, Any]) -> None:
    row = {"queue": _queue_name(queue), "body": _json(body), "options": _json(_fields_of(options))}
    if len(row["body"]) > _BODY_BYTES:
        raise ValueError(f"a body may have {_BODY_BYTES} bytes as JSON: store it elsewhere, and send its address")
    db.execute(
        f"insert into {db.prefix}cairn_outbox (queue, body, options) values (%(queue)s, %(body)s, %(options)s)", row
    )


def _json(value: Any) -> str:
    """Only ASCII, which a connection with any character set passes on unchanged."""
    return json.dumps(value, allow_nan=False, default=_as_string)


def _as_string(value: Any) -> str:
    if isinstance(value, (datetime.date, datetime.time)):
        return value.isoformat()
    if isinstance(value, decimal.Decimal) and not value.is_finite():
        raise ValueError(f"a message can't hold the number {value}: send None instead")
    # As a JSON number, a Decimal would lose digits in most consumers.
    if isinstance(value, (uuid.UUID, decimal.Decimal)):
        return str(value)
    raise TypeError(f"a message can't hold {type(value).__name__}: convert it to a dict, a list, a string or a number")


def _fields_of(options: dict[str, Any]) -> dict[str, Any]:
    """Checks the options, and gives them the names of the HTTP API."""
    fields = {}
    for name, value in options.items():
        field = re.sub(r"_([a-z])", lambda match: match[1].upper(), name)
        if value is None:
            continue
        if field not in _RULES:
            known = ", ".join(re.sub("[A-Z]", r"_\g<0>", one).lower() for one in _RULES)
            raise TypeError(f"a message has no option {name!r}: use one of {known}")
        if field in fields:
            raise TypeError(f"the option {field} is given in two spellings: remove one")
        fields[field] = _RULES[field](name, json.loads(_json(value)))
    if "key" in fields and ("deduplicationId" in fields or fields.get("deliveryMode") == "transient"):
        raise ValueError("a message with a key can't have a deduplication_id, or be transient: leave one of them out")
    if "tenant" in fields and "group" in fields and fields["group"] != fields.get("key"):
        raise ValueError("a message with a tenant can't have a group: leave one of them out")
    if "maxPerTenant" in fields and "tenant" not in fields:
        raise ValueError("max_per_tenant needs a tenant: give one, or leave out the limit")
    return fields


def _queue_name(queue: Any) -> str:
    if not isinstance(queue, str) or not re.fullmatch(r"(?!\.\.?$)[A-Za-z0-9._-]{1,127}", queue):
        raise ValueError(f"queue must be 1 to 127 characters of A-Z a-z 0-9 . _ -, not . or .., and is {queue!r}")
    # A member of an enum would otherwise be formatted as its name.
    return str.__str__(queue)


def _text(name: str, value: Any) -> str:
    text = str(value) if type(value) is int else value
    if not isinstance(text, str) or not _is_unicode(text) or not 1 <= len(text) <= 255:
        raise ValueError(f"{name} must be a string of 1 to 255 characters in valid Unicode, an integer or a UUID")
    return text


def _integer(least: int, most: int, name: str, value: Any) -> int:
    """Rounding seconds up makes no delay, lifetime or lease shorter than was asked for."""
    if isinstance(value, float) and value > 0 and name.lower().endswith("seconds"):
        value = math.ceil(value)
    if isinstance(value, bool) or not isinstance(value, (int, float)) or value % 1 or not least <= value <= most:
        raise ValueError(f"{name} must be an integer from {least} to {most}, not {value!r}")
    return int(value)


def _one_of(allowed: list[str], name: str, value: Any) -> Any:
    if value not in allowed:
        raise ValueError(f"{name} must be {' or '.join(map(repr, allowed))}, not {value!r}")
    return value


def _headers(name: str, value: Any) -> dict[str, Any]:
    def is_header(item: Any) -> bool:
        return isinstance(item, str) or (isinstance(item, (int, float)) and abs(item) <= sys.float_info.max)

    if isinstance(value, dict):
        headers = {key: item for key, item in value.items() if item is not None}
        text = json.dumps(headers, ensure_ascii=False, separators=(",", ":"))
        if all(map(is_header, headers.values())) and _is_unicode(text) and len(text.encode()) <= _HEADERS_BYTES:
            return headers
    raise ValueError(
        f"{name} must be a dict of strings, numbers and booleans, of at most {_HEADERS_BYTES} bytes as JSON"
    )


def _is_unicode(text: str) -> bool:
    return not re.search("[\ud800-\udfff]", text)


_RULES: dict[str, Callable[[str, Any], Any]] = {
    "group": _text,
    "key": _text,
    "tenant": _text,
    "maxPerTenant": functools.partial(_integer, 1, 1000),
    "headers": _headers,
    "delaySeconds": functools.partial(_integer, 0, _LIFETIME_SECONDS),
    "ttlSeconds": functools.partial(_integer, 1, _LIFETIME_SECONDS),
    "priority": functools.partial(_integer, 0, 9),
    "deduplicationId": _text,
    "messageId": _text,
    "correlationId": _text,
    "replyTo": _text,
    "contentType": _text,
    "deliveryMode": functools.partial(_one_of, ["persistent", "transient"]),
    "bodyEncoding": functools.partial(_one_of, ["utf8"]),
}


# Consuming.


class _Consumer:
    def __init__(
        self,
        queue: str,
        handler: Callable[..., Any],
        lease_seconds: int | None,
        begin: Callable[[], ContextManager[_Connection]],
        connect: Callable[[], ContextManager[_Connection]],
        disconnect: Callable[[], None] = lambda: None,
    ) -> None:
        if not callable(handler) or inspect.iscoroutinefunction(handler):
            raise TypeError(_NOT_A_HANDLER)
        self.queue = _queue_name(queue)
        self.handler = handler
        self.lease_seconds = (
            30 if lease_seconds is None else _integer(1, _LEASE_SECONDS, "lease_seconds", lease_seconds)
        )
        # The first gives a handler's transaction, and the second a connection for one read.
        self.begin = begin
        self.connect = connect
        self.disconnect = disconnect
        self.store_id = ""

    def run(self, stop: threading.Event | None) -> None:
        stop = stop or threading.Event()
        wanted = {"waitSeconds": 5, "leaseSeconds": self.lease_seconds}
        while not stop.is_set():
            try:
                # This comes first, so that no message uses up its deliveries while the database is down or a copy.
                database_id = self.identify()
                for delivery in _call("POST", f"/queues/{self.queue}/deliveries", wanted)["deliveries"]:
                    try:
                        self.handle(delivery, database_id + secrets.token_hex(12))
                    except Exception:
                        log.exception("handling message %s of %s has failed", delivery["messageId"], self.queue)
            except Exception as error:
                log.error("cannot consume from %s: %s. Trying again", self.queue, error)
                self.disconnect()
                stop.wait(1)

    def identify(self) -> str:
        """Returns the database's id for the service's present store. Raises if the database is a copy."""
        # The status reads all queues. It is not needed while the store has the session, which no other store has.
        database_id, epoch = self.check_for_copies() if self.store_id else ("", 0)
        if epoch == 0:
            former, self.store_id = self.store_id, _call("GET", "/store/status")["storeId"]
            if former not in ("", self.store_id):
                log.error(
                    "the service's store has changed from %s to %s, and the messages of the former store may be lost:"
                    " check CAIRN_URL, and that Cairn's data outlives its process, as on a volume",
                    former,
                    self.store_id,
                )
            if former != self.store_id:
                database_id, _ = self.check_for_copies()
        if not database_id:
            raise RuntimeError("this database has no id for this Cairn service: start `cairn relay`")
        return database_id

    def check_for_copies(self) -> tuple[str, int]:
        """Returns the database's id, and the epoch of its session.

        Each recovery of a relay increments the turn in its own database, and then the epoch of a session that all
        copies share. If the epoch is ahead, another copy has been active.
        """
        row = self.read_id()
        while row is not None:
            database_id, turn = row
            try:
                epoch = _call("GET", f"/sessions/db-{database_id}")["epoch"]
            except CairnError as error:
                if error.code != "not-found":
                    raise
                epoch = 0
            if epoch <= turn:
                return database_id, epoch
            # The relay may have taken a turn since the row was read.
            earlier, row = row, self.read_id()
            if row == earlier:
                raise RuntimeError(
                    "another copy of this database has used the same Cairn service. If this is a copy, such as a"
                    " staging system, give it a service of its own. If it is meant to take messages from the same"
                    " queues, run `cairn relay adopt`. If this is the original, after a restore or a failover, run"
                    " `cairn relay resume`"
                )
        return "", 0

    def read_id(self) -> tuple[str, int] | None:
        with self.connect() as db:
            row = db.execute(
                f"select id, turn from {db.prefix}cairn_databases where store_id = %(store)s", {"store": self.store_id}
            )
        return None if row is None else (row[0] if isinstance(row[0], str) else row[0].decode(), row[1])

    def handle(self, delivery: Delivery, gtrid: str) -> None:
        branch = f"/dtx/{FORMAT_ID}.{gtrid}."
        began = time.time()
        may_be_prepared = may_be_committed = False
        try:
            with self.renewing(delivery), self.begin() as db:
                self.run_handler(db, delivery)

                # 1. Prepare. Cairn refuses if the lease has ended. Otherwise the branch holds the message.
                may_be_prepared = True
                _post_until_answered(f"{branch}/prepare", {"accept": [delivery["deliveryId"]]})

                # 2. Insert the commit record. Its key is taken if the relay has given up on this process.
                db.execute(
                    f"insert into {db.prefix}cairn_transactions (gtrid, outcome) values (%(gtrid)s, 'committed')",
                    {"gtrid": gtrid},
                )
                if time.time() - began > LONGEST_TRANSACTION_SECONDS:
                    raise TimeoutError("a transaction with messages may take at most 24 hours")
                if db.vendor == "postgresql":
                    db.execute(
                        "select set_config('synchronous_commit', 'on', true)"
                        " where current_setting('synchronous_commit') = 'off'",
                        {},
                    )

                # 3. Commit the database. After an error from here on, only the relay can find out whether it has.
                may_be_committed = True
        except Exception as error:
            if not may_be_committed:
                _give_back(delivery, branch if may_be_prepared else None, error)
            raise

        # 4. Commit the branch. If this fails, the relay does it.
        _post_until_answered(f"{branch}/commit")

    def run_handler(self, db: _Connection, delivery: Delivery) -> None:
        db.execute("savepoint cairn", {})
        if db.session is None:
            result = self.handler(_body_of(delivery), delivery)
        else:
            result = self.handler(_body_of(delivery), delivery, db.session)
        # Its work has not been done, so the message must stay.
        if inspect.iscoroutine(result):
            raise TypeError(_NOT_A_HANDLER)
        # MySQL silently begins a new transaction after a deadlock that the handler has caught. Then this fails.
        db.execute("release savepoint cairn", {})
        # Only after that check: outside a transaction, PostgreSQL would commit these rows at once.
        if db.session is not None:
            db.session.flush()

    @contextmanager
    def renewing(self, delivery: Delivery) -> Iterator[None]:
        done = threading.Event()
        # Two renewals may fail before the lease ends.
        period = self.lease_seconds / 3
        body = {"deliveryIds": [delivery["deliveryId"]], "leaseSeconds": self.lease_seconds}

        def renew() -> None:
            due = time.monotonic() + period
            last = due + LONGEST_TRANSACTION_SECONDS
            while due < last and not done.wait(due - time.monotonic()):
                due = time.monotonic() + period
                try:
                    answer = _call("POST", "/deliveries/extend", body, timeout_seconds=min(period, _CALL_SECONDS))
                    # The branch holds the message, or the prepare will say that the lease is lost.
                    if answer["outcomes"][0]["status"] != "extended":
                        return
                except (CairnError, ConnectionError) as error:
                    log.warning("cannot renew the lease of message %s: %s", delivery["messageId"], error)

        threading.Thread(target=renew, name="cairn-lease", daemon=True).start()
        try:
            yield
        finally:
            done.set()


_NOT_A_HANDLER = "the handler must be a function that is not async: it runs in a transaction of this thread"


def _reason_of(error: BaseException) -> str:
    """The error, its innermost cause, and the application's frames. Saved filters select by the first line."""
    chain = [error]
    while chain[-1].__cause__ is not None and chain[-1].__cause__ not in chain:
        chain.append(chain[-1].__cause__)
    cause = f"\ncaused by {_line_of(chain[-1])}" if len(chain) > 1 else ""
    frames = traceback.extract_tb(error.__traceback__)[::-1]
    own = [frame for frame in frames if frame.filename != __file__ and "-packages" not in frame.filename]
    stack = "".join(f"\n    at {frame.name} ({frame.filename}:{frame.lineno})" for frame in (own or frames)[:5])
    # The service may cut a reason after 760 bytes, so the cause must end before.
    reason = ascii(error)[: 760 - len(cause) if cause else 1024] + cause + _as_ascii(stack)
    return reason[:1024]


def _line_of(cause: BaseException) -> str:
    """Later lines may have a statement, and a URL may have a secret. So only the first line and the host stay."""
    line = "".join(traceback.format_exception_only(type(cause), cause)).partition("\n")[0]
    return _as_ascii(re.sub(r"(?<=://)(?:[^\s/]*@)?([^\s/?#]*)\S*|(?<=url: )/\S*", r"\1", line))[:230]


def _as_ascii(text: str) -> str:
    return text.encode("ascii", "backslashreplace").decode()


def _give_back(delivery: Delivery, branch: str | None, error: Exception) -> None:
    """Returns the message to its queue, with a growing delay. Otherwise the end of its lease, or the relay, does."""
    seconds = min(2 ** (delivery["deliveryCount"] - 1), 300)
    # Up to a quarter less, so that the jobs of an outage don't all return together.
    retry = {"delaySeconds": seconds - secrets.randbelow(seconds // 4 + 1), "reason": _reason_of(error)}
    if branch is not None:
        try:
            _post_until_answered(f"{branch}/rollback", retry)
            return
        except CairnError as refusal:
            if refusal.code != "not-found":
                raise
    _post_until_answered("/deliveries/release", {"deliveryIds": [delivery["deliveryId"]], **retry})


def _body_of(delivery: Delivery) -> Any:
    if delivery["bodyEncoding"] == "base64":
        return base64.b64decode(delivery["body"])
    is_json = delivery.get("contentType", "").startswith("application/json")
    return json.loads(delivery["body"]) if is_json else delivery["body"]


# Calling Cairn.

# AWS's gateway answers within 30 s.
_CALL_SECONDS = 35
# Between the attempts of a call. They outlast a restart of Cairn or of its proxy.
_PAUSES_SECONDS = [0.1, 0.2, 0.4, 0.8, 1.6, 3.2]


def _post_until_answered(path: str, body: dict[str, Any] | None = None) -> Any:
    """Only for calls that are safe to repeat. It gives up soon, because the database's transaction may be open."""
    last = time.monotonic() + _CALL_SECONDS
    for pause in _PAUSES_SECONDS:
        try:
            return _call("POST", path, body)
        except (CairnError, ConnectionError) as error:
            if (isinstance(error, CairnError) and not error.retryable) or time.monotonic() > last:
                raise
        time.sleep(pause)
    return _call("POST", path, body)


def _call(method: str, path: str, body: dict[str, Any] | None = None, timeout_seconds: float = _CALL_SECONDS) -> Any:
    """Returns Cairn's answer. Raises CairnError for its refusal, and ConnectionError if the result is unknown."""
    url = (os.environ.get("CAIRN_URL") or "http://127.0.0.1:8080").rstrip("/") + path
    headers = {"Content-Type": "application/json"}
    if os.environ.get("CAIRN_TOKEN"):
        headers["Authorization"] = f"Bearer {os.environ['CAIRN_TOKEN'].strip()}"
    data = None if method == "GET" else json.dumps(body or {}).encode()
    request = urllib.request.Request(url, data, headers, method=method)
    try:
        with _opener().open(request, timeout=timeout_seconds) as response:
            status, location, text = response.status, response.headers["Location"], response.read()
    except (OSError, http.client.HTTPException) as error:
        raise ConnectionError(f"no answer from {url} ({error}): is Cairn running, and CAIRN_URL right?") from error
    if location and 300 <= status < 400:
        raise ConnectionError(f"{url} redirects to {location}: give Cairn's final address in CAIRN_URL")
    try:
        answer = json.loads(text)
    except ValueError:
        answer = None
    if status < 300 and _is_success(path, answer):
        return answer
    is_refusal = status >= 400 and _has(answer, code=str, detail=str, retryable=bool)
    # Cairn's 404 for a path that a proxy has changed says nothing about a queue or a branch.
    if is_refusal and not answer["detail"].startswith("there is no route "):
        refusal = CairnError(f"{method} {path}: {status} {answer['code']}: {answer['detail']}")
        refusal.code, refusal.retryable = answer["code"], answer["retryable"]
        raise refusal
    raise ConnectionError(
        f"HTTP {status} from {url} is not Cairn's answer ({text[:200]!r}): check CAIRN_URL, and the proxy before Cairn"
    )


def _is_success(path: str, answer: Any) -> bool:
    """A status proves nothing: a proxy may answer a route that it doesn't know with an empty 200."""
    if path.startswith("/sessions/"):
        return _has(answer, session=str, epoch=int)
    if path.endswith(("/prepare", "/commit", "/rollback")):
        return _has(answer, xa=str) and answer["xa"].startswith("XA_")
    if path.endswith("/deliveries"):
        return _has(answer, deliveries=list) and all(
            _has(one, deliveryId=str, body=str) for one in answer["deliveries"]
        )
    if path.startswith("/deliveries/"):
        return _has(answer, outcomes=list) and [_has(one, status=str) for one in answer["outcomes"]] == [True]
    if path == "/store/status":
        return _has(answer, storeId=str, changeCounter=str)
    # This module makes no other call. If you add one, add its fields above.
    return _has(answer)


def _has(answer: Any, **fields: type) -> bool:
    return isinstance(answer, dict) and all(isinstance(answer.get(name), kind) for name, kind in fields.items())


class _EveryStatus(urllib.request.HTTPErrorProcessor):
    """Returns each response as it is. urllib would follow a redirect with a GET, and pass the token to its host."""

    def http_response(self, request: Any, response: Any) -> Any:
        return response

    https_response = http_response


@functools.lru_cache(maxsize=None)
def _opener() -> urllib.request.OpenerDirector:
    return urllib.request.build_opener(_EveryStatus)
