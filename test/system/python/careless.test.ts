// tags: slow needs-python needs-pythons
/** Whatever a handler does, its rows and its sends commit once, or not at all. `Acts` in `jobs.py` has the handlers. */
import { describe, expect, it } from "vitest";
import { flavours } from "../../support/needs/mysql.ts";
import type { Python } from "../../support/needs/python.ts";
import { isFull } from "../../support/suite/size.ts";
import { LONG, useDatabase } from "../cli/relay.ts";
import { type Library, newStage } from "./stage.ts";

const DONE = undefined;
const ENDED =
  /transaction has ended or failed|closed transaction|can't execute queries|connection is closed|forbidden/i;
const COMMITTED = new RegExp(`must not commit|${ENDED.source}`, "i");

const IN_MYSQL = {
  driver_autocommit: ENDED,
  "sql # done\ncommit": /must not run COMMIT/,
  "sql --\n-- Empty it\n--\ntruncate notes": /must not run TRUNCATE/,
  "sql /*! commit */": /must not run COMMIT/,
  "sql /*!40000 alter table notes disable keys */": /must not run ALTER/,
  "sql analyze local table notes": /must not run ANALYZE/,
  "sql check tables notes": /must not run CHECK/,
  "sql start/**/transaction": /must not run START/,
  "sql set @a = 0, autocommit = 1": /must not run SET/,
  "sql set local autocommit = on": /must not run SET/,
  "sql do 1; commit": /must not run COMMIT/,
  "sql set statement max_statement_time = 1 for truncate notes": /must not run TRUNCATE/,
  "other_sql load data infile 'missing' into table items": /another connection/,
  "sql update notes statement set statement .note = 'thanks for it; start' where false": DONE,
  "sql set autocommit = 0": DONE,
  "sql do '; commit', \"; commit\" /* ; commit */ -- ; commit": DONE,
};

const IN_POSTGRES = {
  "sql begin; explain analyze delete from notes; rollback": /must not run ROLLBACK/,
  "sql select '\\'; commit": /must not run COMMIT/,
  "sql select '; end', E'\\'; end', $a$ $$; end $a$ as \"; end\" -- ; end": DONE,
  'other_sql copy "items" from stdin': /another connection/,
  "sql do $$ begin null; end $$": DONE,
  "sql create function one() returns int begin atomic select 1; end": DONE,
  "sql create function two() returns int begin atomic select 2; end; rollback": /must not run ROLLBACK/,
  "other_sql with one as (select 1) -- Book it\ninsert into items values ('never')": /another connection/,
  "other_sql with a as (select 1) merge into items using a on true when matched then delete": /another connection/,
};

/** What each handler's dead letter says. */
function endsOf(library: Library, python: Python, isPostgres: boolean): Record<string, RegExp | typeof DONE> {
  const isDjango = library.startsWith("django");
  const hasSessions = /sqlalchemy|pymysql/.test(library);
  const hasPsycopg2 = isPostgres && (python === "debian" || python === "oldest");
  return {
    savepoints: DONE,
    caught_error: isPostgres ? ENDED : DONE,
    commit: /must not commit|forbidden/,
    caught_commit: /must not run COMMIT/,
    "caught commit": /must not commit|forbidden/,
    "caught plain_rollback": ENDED,
    ...(library === "psycopg" && {
      "caught commit_in_savepoint": /must not commit/,
      other_stream: /another connection/,
    }),
    sql_commit: /must not run COMMIT/,
    driver_commit: COMMITTED,
    ...(hasPsycopg2 ? { isolation_level: /must not turn autocommit on/ } : { driver_loop: COMMITTED }),
    rollback: ENDED,
    sql_rollback: /must not run ROLLBACK/,
    driver_rollback: ENDED,
    ddl: isPostgres ? DONE : /must not run CREATE/,
    close: ENDED,
    other_write: /another connection/,
    caught_write: /another connection/,
    "other_sql select 1; insert into items values ('never')": /another connection/,
    "other_sql select '; insert'": DONE,
    ...(!hasSessions && { other_bytes: /another connection/ }),
    ...(!hasSessions && isPostgres && { other_composed: /another connection/ }),
    ...(!isDjango && { other_send: /another connection/ }),
    other_read: DONE,
    coroutine: /not async/,
    generator: /no generator/,
    function: /returned a method/,
    exit: /^SystemExit\(3\)/,
    fork: DONE,
    pool: DONE,
    ...(isPostgres ? IN_POSTGRES : IN_MYSQL),
    ...(isPostgres && { deferred: /foreign key/ }),
    ...(isPostgres && !isDjango && { thread: DONE, late_error: /ended without a commit/ }),
    ...(isDjango && { on_commit: DONE, lost_at_end: /no paper/, open_block: /inside a block of atomic/ }),
    ...(library === "psycopg" && { raised_rollback: /^Rollback/, open_block: /OutOfOrder/ }),
    ...(hasSessions && {
      connection_commit: /must not commit/,
      // A Connection of SQLAlchemy 1.4 has no commit().
      ...(python !== "debian" && { connection_loop: COMMITTED }),
      late_close: /transaction is closed/,
      listener_error: isPostgres ? /ended without a commit/ : DONE,
      listener_deadlock: /ended without a commit/,
      listener_driver: /ended without a commit/,
      listener_write: /another connection/,
      listeners: DONE,
      listener_rollback: ENDED,
      second_flush: ENDED,
      flush_commit: /must not commit/,
      late_flush: ENDED,
      engine_listener: /ended without a commit/,
      other_session: /another session/,
      other_session_closed: /another session/,
      other_session_late: /another session/,
      "other_change never": /another session/,
      "other_change never closed": /another session/,
      "other_change allowed": DONE,
      bound_session: DONE,
      other_session_failed: /no paper/,
      flushes: DONE,
    }),
    // They would commit what an earlier handler has left in a connection.
    ...Object.fromEntries(["tea", "coffee", "milk"].map((item) => [item, DONE])),
  };
}

type Setup = readonly [Library, Python];

const onMysql: readonly Setup[] = [
  ["django", "debian"],
  ["django", "lts"],
  ["django", "newest"],
  ["sqlalchemy", "debian"],
  ["sqlalchemy", "lts"],
  ["pymysql", "newest"],
];

const inGate: readonly Setup[] = [
  ["django", "newest"],
  ["sqlalchemy", "newest"],
  ["psycopg", "newest"],
];

const onPostgres: readonly Setup[] = [
  ...inGate,
  ...(["debian", "oldest", "lts"] as const).flatMap((python): Setup[] => [
    ["django", python],
    ["sqlalchemy", python],
  ]),
  ["django-pool", "newest"],
];

describe.each(["postgres", ...(isFull ? flavours : [])] as const)("on %s", (kind) => {
  const newDatabase = useDatabase(kind);
  const isPostgres = kind === "postgres";
  const setups = isPostgres ? (isFull ? onPostgres : inGate) : onMysql;

  it.each(setups)("a careless handler of %s commits once or never, with the %s Python", async (library, python) => {
    const database = await newDatabase();
    const { orders, worker, failed, expectHandled } = await newStage(database, { library, python });
    await database.query("create table notes (note varchar(100))");
    if (isPostgres) {
      await database.query("create table parents (id int primary key)");
      await database.query("create table children (id int references parents deferrable initially deferred)");
    }
    const ends = Object.entries(endsOf(library, python, isPostgres));
    await orders.declare({ maxDeliveries: 1 });
    await orders.sendAll(ends.map(([body]) => ({ body })));

    const running = worker({ queue: { max_deliveries: 1 } });

    await expectHandled(...ends.flatMap(([body, end]) => (end === DONE ? body : [])));
    const reasons = ends.flatMap(([body, end]) => (end === DONE ? [] : [[body, expect.stringMatching(end)]]));
    expect(await failed()).toEqual(Object.fromEntries(reasons));
    expect(running.output().match(/^attempt /gm)).toHaveLength(ends.length);
    const notes = (await database.query("select note from notes")).map(({ note }) => note).sort();
    const ofSessions = library === "psycopg" ? [] : ["after_commit", "flushed", "bound"];
    expect(notes).toEqual(["allowed", ...(library.startsWith("django") ? ["on_commit"] : ofSessions)].sort());
  });

  describe.each(setups.filter(([library]) => library === "sqlalchemy"))(
    "with %s and the %s Python",
    (library, python) => {
      async function notesAfter(items: string[], env = {}) {
        const database = await newDatabase();
        const { orders, worker, expectHandled } = await newStage(database, { library, python });
        await database.query("create table notes (note varchar(100))");
        await orders.sendAll(items.map((body) => ({ body, group: "all" })));
        worker({ env });
        await expectHandled(...items);
        return (await database.query("select note from notes")).map(({ note }) => note).sort();
      }

      it("a listener of commits runs once for each job, and not for the worker's own transactions", async () => {
        expect(await notesAfter(["audit", "tea"])).toEqual(["audit", "audit"]);
      });

      it("what an attempt leaves on a scoped session doesn't reach the next one", async () => {
        expect(await notesAfter(["hook 1", "hook 2"], { SESSIONS: "scoped" })).toEqual(["hook 1", "hook 2"]);
      });

      it.each(["hidden", "shared"])("a worker refuses a scoped session that is %s", async (SESSIONS) => {
        const { worker } = await newStage(await newDatabase(), { library, python });
        await expect.poll(worker({ env: { SESSIONS } }).output, LONG).toContain("the scoped_session itself");
      });
    },
  );

  it.each(setups.slice(isFull ? -4 : -1))(
    "a handler of %s that changes to a tenant's schema leaves its record and its sends where the relay looks, with the %s Python",
    async (library, python) => {
      const database = await newDatabase();
      const { orders, worker, rows, expectHandled } = await newStage(database, { library, python });
      if (!isPostgres) await database.query("drop schema if exists tenant");
      await database.query("create schema tenant");
      // A migration that runs for each tenant makes such copies.
      for (const table of ["items", "cairn_transactions", "cairn_outbox"]) {
        const like = isPostgres ? `(like ${table} including all)` : `like ${table}`;
        await database.query(`create table tenant.${table} ${like}`);
      }
      await orders.send("tenant");

      worker();

      await expect.poll(rows, LONG).toEqual(["tenant"]);
      expect(await database.query("select gtrid from tenant.cairn_transactions")).toEqual([]);
      expect(await database.query("select id from tenant.cairn_outbox")).toEqual([]);
      await expectHandled("tenant");
    },
  );
});
