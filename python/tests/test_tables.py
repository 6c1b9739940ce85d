"""The outbox without a relay, the advice if it is missing, the former tables, and the filter for Alembic."""

import asyncio
import re
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest
from support import need
from support.stage import LIBRARIES, on

import cairn
from cairn import _former_tables, _serve, _tables

ROOT = Path(__file__).parents[2]
ALL = (*LIBRARIES, "sqlalchemy on mariadb", "django on mariadb")


def send(stage, body="a"):
    with stage.lib.begin() as tx:
        stage.lib.send(cairn.App(stage.lib.database).queue("orders"), tx, body)


def create(stage, schema=None):
    with stage.lib.begin() as tx:
        cairn.create_outbox(tx or stage.lib.connections["default"], schema)


def migrate():
    need("django.core.management").call_command("migrate", verbosity=0)


@pytest.fixture(autouse=True)
def _no_earlier_apps(monkeypatch):
    monkeypatch.setattr(cairn.Django, "_places", set())


@pytest.mark.parametrize(("folder", "vendor"), [("postgres", "postgresql"), ("mysql", "mysql")])
def test_the_tables_are_those_of_the_typescript_client(folder, vendor):
    module = (ROOT / "client/src/databases" / folder / "tables.ts").as_uri()
    script = f"import('{module}').then(({{ tables }}) => console.log(tables()))"
    source = subprocess.run(["node", "-e", script], capture_output=True, text=True, check=True).stdout
    assert f"cairn_outbox {_tables.OUTBOXES[vendor]};" in source
    if vendor == "mysql":
        assert set(re.findall(r"exists (cairn_\w+)", source)) == set(_tables._TABLES) - {"cairn_results"}
    else:
        assert all(statement.format('"cairn".cairn_outbox') in source for statement in _tables._POSTGRES_CLAIMS)


@on(*ALL)
def test_a_send_without_an_outbox_says_what_to_do_and_works_after_that(stage):
    stage.db.query("drop table cairn_outbox")
    with pytest.raises(Exception, match=r"cairn_outbox(.|\n)*start a relay.*create_outbox") as raised:
        send(stage)
    assert type(raised.value).__name__ in ("UndefinedTable", "ProgrammingError")
    create(stage)
    send(stage)
    create(stage)
    assert stage.outbox() == [("orders", "a", {})]


def test_an_async_send_says_so_too(stage):
    psycopg = need("psycopg")

    async def send_async():
        async with await psycopg.AsyncConnection.connect(stage.db.url) as tx:
            await stage.app.queue("orders").asend(tx, "a")

    stage.db.query("drop table cairn_outbox")
    with pytest.raises(psycopg.errors.UndefinedTable, match="start a relay"):
        asyncio.run(send_async())


@pytest.mark.parametrize("name", ALL)
def test_the_schema_is_created_too(new_stage, name):
    schema = f"100% of {name}"
    stage = new_stage(name, schema=schema)
    stage.db.query(f'drop schema "{schema}" cascade' if stage.db.is_postgres else f"drop schema `{schema}`")
    create(stage, schema)
    send(stage)
    assert stage.outbox() == [("orders", "a", {})]


@on("sqlalchemy")
def test_an_engine_commits_the_outbox_and_a_connection_leaves_that_to_its_caller(stage):
    stage.db.query("drop table cairn_outbox")
    with stage.lib.engine.connect() as connection, connection.begin() as transaction:
        cairn.create_outbox(connection)
        transaction.rollback()
    assert stage.db.query("select to_regclass('cairn_outbox')") == [(None,)]
    with pytest.raises(ValueError, match="would become the current one"):
        cairn.create_outbox(stage.lib.engine, "postgres")
    with pytest.raises(TypeError, match="needs an Engine, Connection or Session.*not sessionmaker"):
        cairn.create_outbox(stage.lib.sessions)
    cairn.create_outbox(stage.lib.engine)
    assert stage.outbox() == []


def outboxes_in(stage):
    sql = "select table_schema from information_schema.tables where table_name = 'cairn_outbox' order by 1"
    return [schema for (schema,) in stage.db.query(sql)]


@on("django")
def test_migrate_creates_the_outboxes_that_the_project_names(stage):
    stage.db.query("drop table cairn_outbox")
    cairn.Django._places.clear()
    cairn.Django(schema="of_app")
    cairn.Django("other", "of_other")
    tasks = {"default": {"BACKEND": "cairn.tasks.Backend", "OPTIONS": {"schema": "of_tasks"}}}
    with need("django.test").override_settings(TASKS=tasks, CAIRN_SCHEMA="usual"):
        migrate()
        assert outboxes_in(stage) == ["of_app", "of_tasks", "usual"]
        need("django.core.management").call_command("migrate", database="other", verbosity=0)
    assert outboxes_in(stage) == ["of_app", "of_other", "of_tasks", "usual"]


@on("django")
def test_migrate_obeys_a_router_and_adds_no_second_outbox(stage):
    class Router:
        def allow_migrate(self, db, app_label, **_):
            return app_label != "cairn"

    stage.db.query("alter schema cairn rename to named")
    with need("django.test").override_settings(DATABASE_ROUTERS=[Router()]):
        migrate()
    # As if the App that names the schema had not been imported.
    cairn.Django._places.clear()
    migrate()
    assert outboxes_in(stage) == ["named"]


@on("django")
def test_migrate_goes_on_if_its_role_may_not_create_tables(stage, caplog):
    if need("django").VERSION < (4, 1):
        pytest.skip("this Django creates its own table even if it has no migration to record")
    role = f"guest_of_{stage.db.name}"
    stage.db.query(f"create role {role}; grant usage on schema public, cairn to {role}")
    stage.lib.execute(None, f"set role {role}")
    migrate()
    assert caplog.text == ""
    stage.db.query("drop table cairn_outbox")
    migrate()
    assert "so a relay must do it: permission denied" in caplog.text


def test_the_search_for_former_tables_is_that_of_the_typescript_client():
    source = (ROOT / "client/src/databases/postgres/former-tables.ts").read_text()
    assert re.findall(r"const FORMER_TABLES = `([^`]*)`", source) == [_former_tables.FORMER_TABLES]


def use_former_tables(stage):
    stage.db.query("drop schema cairn cascade")
    stage.db.create_tables(stage.service.store_id)
    stage.db.query("""insert into cairn_outbox (queue, body, options) values ('orders', '"old"', '{}')""")


@on()
def test_nothing_starts_beside_former_tables_until_the_statements_have_moved_them(stage, monkeypatch):
    use_former_tables(stage)
    monkeypatch.setattr(_serve, "_command", list)
    stage.app.queue("handled").handler(lambda job, tx=None: None)
    is_django = isinstance(stage.lib.database, cairn.Django)
    both_ways = rf'{"CAIRN_SCHEMA = " if is_django else "schema="}"public".*(begin; .* commit;)'
    with pytest.raises(Exception, match='schema="public".*migrate' if is_django else both_ways):
        send(stage)
    for start in (lambda: create(stage), _serve.serving([stage.app]).__enter__, stage.work().join):
        with pytest.raises(RuntimeError, match=both_ways) as raised:
            start()
    stage.db.query(re.search(both_ways, str(raised.value))[1])
    send(stage, "new")
    assert [body for _, body, _ in stage.outbox()] == ["old", "new"]


def test_an_async_send_refuses_to_choose_between_two_sets(stage):
    psycopg = need("psycopg")

    async def send_async():
        async with await psycopg.AsyncConnection.connect(stage.db.url) as tx:
            await stage.app.queue("orders").asend(tx, "a")

    stage.db.create_tables(stage.service.store_id)
    with pytest.raises(RuntimeError, match='"public" and "cairn" both have'):
        asyncio.run(send_async())
    assert stage.outbox() == []


def load_tables_in_public(stage):
    """The database that 0.10.0 has left, in which a visitor gets all rights on each new table. Returns that role."""
    anon = f"anon_of_{stage.db.name}"
    stage.db.query(f"drop schema cairn cascade; create role {anon}")
    stage.db.query(f"alter default privileges in schema public grant all on tables to {anon}")
    stage.db.query((ROOT / "test/support/fixtures/7e63cfae/postgres.sql").read_text())
    return anon


def rows_in(stage, schema):
    tables = ("transactions", "databases", "outbox", "outbox_lock")
    return [stage.db.query(f"select t::text from {schema}.cairn_{name} t order by 1") for name in tables]


def statements_in(refusal):
    return re.search("begin; .* commit;", str(refusal.value))[0]


@on()
def test_the_statements_of_the_refusal_move_a_database_of_an_earlier_release(stage):
    anon = load_tables_in_public(stage)
    create(stage, "public")
    before = rows_in(stage, "public")
    with pytest.raises(RuntimeError, match="To move them") as refusal:
        create(stage)
    stage.db.query(statements_in(refusal))
    assert all(before)
    assert rows_in(stage, "cairn") == before
    assert stage.db.query("select distinct schemaname from pg_tables where tablename ~ '^cairn_'") == [("cairn",)]
    assert stage.db.query(f"select has_schema_privilege('{anon}', 'cairn', 'usage')") == [(False,)]
    send(stage)
    assert stage.outbox()[-1] == ("orders", "a", {})


@on("django")
def test_migrate_refuses_former_tables_unless_their_schema_is_named(stage):
    load_tables_in_public(stage)
    before = rows_in(stage, "public")
    with need("django.test").override_settings(CAIRN_SCHEMA="public"):
        migrate()
    # As in a new process, with other settings.
    cairn.Django._places.clear()
    with pytest.raises(need("django.core.management").CommandError, match='CAIRN_SCHEMA = "public"') as refusal:
        migrate()
    assert (outboxes_in(stage), rows_in(stage, "public")) == (["public"], before)
    stage.db.query(statements_in(refusal))
    migrate()
    assert (outboxes_in(stage), rows_in(stage, "cairn")) == (["cairn"], before)


@on("django")
def test_migrate_refuses_to_choose_between_two_sets(stage):
    stage.db.create_tables(stage.service.store_id)
    with pytest.raises(need("django.core.management").CommandError, match='"public" and "cairn" both have'):
        migrate()


@on("django")
def test_flush_keeps_the_jobs_outside_a_test(stage, monkeypatch):
    monkeypatch.delattr(need("django.core.mail"), "outbox", raising=False)
    send(stage)
    need("django.core.management").call_command("flush", interactive=False)
    assert len(stage.outbox()) == 1


def test_flush_in_a_test_keeps_the_jobs_of_other_databases_in_a_shared_schema(new_stage, monkeypatch):
    stage = new_stage("django on mariadb", schema="shared")
    monkeypatch.setattr(need("django.core.mail"), "outbox", [], raising=False)
    stage.db.query("drop table shared.cairn_outbox")
    migrate()
    send(stage)
    stage.db.query("insert into shared.cairn_outbox (queue, body, options, origin) values ('real', '1', '{}', 'shop')")
    need("django.core.management").call_command("flush", interactive=False)
    assert stage.outbox() == [("real", 1, {})]


@on("sqlalchemy")
def test_alembic_drops_only_what_is_not_cairns_and_what_the_own_filter_allows(stage):
    sqlalchemy = need("sqlalchemy")
    stage.db.query(
        "create index cairn_transactions_decided_at on cairn_transactions (decided_at); create table cairn_hikes ();"
        "create table legacy (); create table public.cairn_outbox (); create schema cairn_service;"
        "create table cairn_service.records (id int unique); create table cairn_origins (id int)"
    )
    models = sqlalchemy.MetaData()
    # A project may have declared one of the tables itself.
    sqlalchemy.Table("cairn_origins", models, sqlalchemy.Column("id", sqlalchemy.Integer))

    def changes(include_object):
        with stage.lib.engine.connect() as connection:
            options = {"include_schemas": True, "include_object": include_object}
            context = need("alembic.migration").MigrationContext.configure(connection, opts=options)
            found = need("alembic.autogenerate").compare_metadata(context, models)
        return sorted(f"{kind} {what.name}" for kind, what in found)

    assert "remove_index cairn_transactions_decided_at" in changes(None)
    assert changes(cairn.alembic_filter()) == ["remove_table cairn_hikes", "remove_table items", "remove_table legacy"]
    assert changes(cairn.alembic_filter(lambda found, name, *_: name == "items")) == ["remove_table items"]


def test_alembic_still_creates_and_changes_a_table_that_a_model_declares_in_a_schema_of_cairns():
    include, table = cairn.alembic_filter(), SimpleNamespace(schema="cairn")
    assert include(table, "own", "table", False, None)
    assert include(table, "own", "table", True, table)
    assert not include(table, "own", "table", True, None)
