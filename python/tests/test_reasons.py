"""The package's errors, its logger, and the reason that a failed attempt gets."""

import logging
import subprocess

import pytest
from support import need

import cairn
from cairn._errors import reason_of


class GatewayError(Exception):
    def __init__(self, *, detail):
        self.detail = detail

    def __str__(self):
        return f"402: {self.detail}"


class Mute(Exception):
    def __str__(self):
        raise AttributeError("no text")

    __repr__ = __str__


def caused(error, cause):
    error.__cause__ = cause
    return error


@pytest.mark.parametrize("name", ["CairnError", "NoAnswer", "Reject", "RetryLater", "Interrupted"])
def test_all_errors_have_one_base(name):
    assert issubclass(getattr(cairn, name), cairn.Error)


def test_outcome_raises_an_error_that_is_also_a_connection_error(clock):
    with pytest.raises(cairn.NoAnswer) as raised:
        cairn.App(cairn.Psycopg("unused")).queue("orders").outcome("a")
    assert isinstance(raised.value, ConnectionError)


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (GatewayError(detail="the card has expired"), "GatewayError: 402: the card has expired"),
        (FileNotFoundError(2, "No such file", "terms.pdf"), "FileNotFoundError: [Errno 2] No such file: 'terms.pdf'"),
        (ValueError("нет бумаги"), "ValueError('нет бумаги')"),
        (GatewayError(detail="карта\udcff"), "GatewayError: 402: карта\\udcff"),
        (caused(cairn.Reject("нет"), OSError("пусто\udcff")), "нет\ncaused by OSError: пусто\\udcff"),
        (GatewayError(detail="https://me:pw@bank.test/pay?token=1"), "GatewayError: 402: https://bank.test"),
        (Mute(), "Mute: "),
        (caused(ValueError(), Mute()), "ValueError()\ncaused by test_reasons.Mute"),
        (cairn.Reject(Mute()), ""),
    ],
    ids=lambda value: ascii(value) if isinstance(value, str) else "",
)
def test_a_reason_has_the_errors_message(error, reason):
    assert reason_of(error) == reason


@pytest.mark.parametrize(
    "error",
    [
        ValueError("it's\nwrong"),
        KeyError("order"),
        SystemExit(3),
        ConnectionRefusedError(111, "Connection refused"),
        subprocess.SubprocessError("a", 2),
    ],
    ids=repr,
)
def test_a_first_line_that_had_the_message_stays_as_saved_filters_know_it(error):
    assert reason_of(error) == ascii(error)


def test_a_reason_has_no_statement_or_parameters_of_sqlalchemy():
    failure = need("sqlalchemy.exc").IntegrityError("insert into users", {"password": "s3cret"}, ValueError("taken"))
    failure.add_detail("raised as a result of autoflush")
    assert reason_of(failure) == ascii(failure)
    for error in failure, GatewayError(detail=failure), caused(ValueError(), failure):
        assert "s3cret" not in reason_of(error) and "insert" not in reason_of(error)


# As Django, SQLAlchemy's drivers and requests have written them.
@pytest.mark.parametrize(
    ("message", "kept"),
    [
        ('violates unique constraint "email"\nDETAIL:  Key (email)=(S3CRET) already exists.', 'constraint "email"'),
        ("violates not-null constraint\nDETAIL:  Failing row contains (12, null, S3CRET, null).\n", "not-null"),
        ("invalid input syntax for type integer: \"S3CRET\"\nLINE 1: insert into t values ('S3CRET')\n ^", "integer"),
        ("invalid input for query argument $1: 'S3CRET' ('str' object cannot be interpreted)", "be interpreted"),
        ("(1062, \"Duplicate entry 'S3CRET' for key 'users.email'\")", "users.email"),
        ("(1366, \"Incorrect integer value: 'S3CRET' for column 'n' at row 1\")", "at row 1"),
        ("(1064, \"check the manual for the right syntax to use near ','S3CRET')' at line 1\")", "at line 1"),
        ("taken\n[SQL: insert into users values (%s)]\n[parameters: ('S3CRET',)]", "taken"),
        ("500 Server Error: for url: http://u:S3CRET@a.example/hooks/S3CRET?t=S3CRET", "url: http://a.example"),
        ("Max retries exceeded with url: /hooks/S3CRET?t=S3CRET (Caused by SSLError())", "Caused by SSLError"),
        ("Invalid URL '/S3CRET': No scheme supplied. Perhaps you meant http:///S3CRET?", "No scheme supplied"),
        ("Invalid header value b'Bearer S3CRET\\n'", "Invalid header value"),
        ("401 with {'Authorization': 'Bearer S3CRET', \"Accept\": 'text/plain'}", "text/plain"),
        (str(subprocess.CalledProcessError(1, ["git", "--token", "S3CRET"])), "exit status 1"),
        (str(subprocess.TimeoutExpired(("git", "--token", "S3CRET"), 5)), "timed out"),
        ("Command '[PosixPath('/bin/git'), 'S3CRET']' died with <Signals.SIGKILL: 9>.", "SIGKILL"),
        ("Command 'git --token S3CRET' returned non-zero exit status 1.", "exit status 1"),
        # As Python 3.15 writes them.
        ("Command ['git', '--token', 'S3CRET'] returned non-zero exit status 1.", "exit status 1"),
        ("Command \"git --token 'S3CRET'\" returned non-zero exit status 1.", "exit status 1"),
    ],
)
def test_a_reason_has_no_values_that_a_library_quotes(message, kept):
    error = OSError(message)
    wrappers = ValueError(error), GatewayError(detail=error), caused(ValueError(), error)
    for one in error, *wrappers, caused(cairn.Reject(f"it failed: {error}"), error):
        assert kept in reason_of(one) and "S3CRET" not in reason_of(one)


def test_a_reject_keeps_its_own_words():
    note = "see https://shop.example/help?topic=sizes"
    assert reason_of(cairn.Reject(note)) == note
    assert reason_of(caused(cairn.Reject(note), OSError("no size"))).startswith(note)


@pytest.mark.parametrize("letter", "aя😀")
def test_a_long_reason_fits_and_its_cause_survives_the_services_cut(letter):
    assert 1020 < len(reason_of(GatewayError(detail=letter * 2000)).encode()) <= 1024
    reason = reason_of(caused(ValueError(letter * 2000), OSError(letter * 2000)))
    assert len(reason.encode()) <= 760 and f"\ncaused by OSError: {letter * 50}" in reason


def test_a_dead_letter_has_that_reason(stage, service):
    orders = stage.app.queue("orders", max_deliveries=1)

    @orders.handler
    def pay(job, tx):
        raise GatewayError(detail=job.body)

    job = service.send("orders", "карта")
    stage.work()
    service.until_ended(job)
    assert job.reason.startswith("GatewayError: 402: карта\n    at pay (")


def test_a_set_up_of_logging_does_not_disable_the_logger(python):
    source = "import cairn, logging.config; logging.config.dictConfig({'version': 1}); cairn.log.warning('heard')"
    assert python("-c", source).lines() == ["heard"]


def test_the_loggers_level_silences_it(caplog):
    caplog.set_level(logging.CRITICAL, "cairn")
    assert not cairn.log.isEnabledFor(logging.ERROR)


def test_a_secret_without_quotes_is_hidden_and_the_prose_around_it_stays():
    error = ValueError("no Bearer token for host=db password=hunter2 api_key=k1; sent Bearer abcdefgh12345678.x")
    assert "no Bearer token for host=db password=… api_key=…; sent Bearer …" in reason_of(error)
