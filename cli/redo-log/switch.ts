/** The columns `jobs` and `sent` of the commit records are the switch of a database's redo log. No client adds or drops them. */
import { setTimeout as sleep } from "node:timers/promises";
import { hasNumber, LOCK_WAIT_TIMEOUT } from "../../client/src/databases/mysql/errors.ts";
import * as mysql from "../../client/src/databases/mysql/text.ts";
import { hasCode } from "../../client/src/databases/postgres/errors.ts";
import { DEFAULT_SCHEMA, quoted } from "../../client/src/databases/postgres/tables.ts";
import type { Kind } from "../../local/database-url.ts";
import { dialects, type Pool } from "../../local/relay/databases.ts";
import { reasonsOf } from "../../local/relay/errors.ts";
import { Failure, misuse } from "../failure.ts";
import { print } from "../output.ts";
import { databaseUrlOf } from "../relay/database-url.ts";

interface Options {
  readonly database?: string;
  readonly schema?: string;
  readonly printSql?: Kind | true;
}

type State = "on" | "off";

interface Statements {
  quoted(name: string): string;
  readonly usualSchema?: string;
  /** A row for each column of each table of commit records, with its `place` and its `name`. */
  columns(schema: string | undefined): string;
  alter(table: string, state: State, columns: readonly string[]): string;
  /** Runs an ALTER. While that waits for an open transaction, all others wait behind it, so it gives up after a second. */
  briefly(pool: Pool, alter: string): Promise<unknown>;
}

const COLUMNS = ["jobs", "sent"];
const ATTEMPTS = 10;

const statements: Readonly<Record<Kind, Statements>> = {
  postgres: {
    quoted,
    usualSchema: DEFAULT_SCHEMA,
    columns: () => `select nspname as place, attname as name from pg_attribute join pg_class c on c.oid = attrelid
                    join pg_namespace n on n.oid = relnamespace where relname = 'cairn_transactions'`,
    alter: (table, state, columns) =>
      `alter table ${table} ${columns.map((name) => (state === "on" ? `add if not exists ${name} text` : `drop if exists ${name}`)).join(", ")}`,
    briefly: (pool, alter) => pool.rows(`set local lock_timeout = '1s'; ${alter}`),
  },
  mysql: {
    quoted: mysql.quoted,
    columns: (schema) => `select table_schema as place, column_name as name from information_schema.columns
                          where table_schema = ${schema === undefined ? "database()" : mysql.literal(schema)} and table_name = 'cairn_transactions'`,
    // MySQL 8.0.20 refuses any change of this table that doesn't repeat the default.
    alter: (table, state, columns) =>
      `alter table ${table} ${columns.map((name) => (state === "on" ? `add ${name} longtext` : `drop ${name}`)).join(", ")}, alter decided_at set default (utc_timestamp(6))`,
    // A pool that is used by one caller at a time has only one connection.
    briefly: (pool, alter) => pool.rows("set lock_wait_timeout = 1").then(() => pool.rows(alter)),
  },
};

const RESULTS: Readonly<Record<State, string>> = {
  on: "Programs notice that at their next recovery, by default within a minute. A backup of Cairn that you take after that can be reconciled.",
  off: "What it held is gone, so a restore of Cairn can lose this database's jobs, or run them again.",
};

export async function runSwitch(action: State | "status", { database, schema, printSql }: Options): Promise<void> {
  if (printSql !== undefined) {
    if (action === "status") throw misuse("--print-sql needs on or off");
    const sql = statements[printSql === true ? databaseUrlOf(database).kind : printSql];
    return print(`${sql.alter(tableIn(sql, schema ?? sql.usualSchema), action, COLUMNS)};\n`);
  }
  const { kind, secret, shown } = databaseUrlOf(database);
  const sql = statements[kind];
  let pool: Pool | undefined;
  try {
    pool = dialects[kind].poolFor(secret);
    const { place, present } = await findTable(pool, sql, schema);
    const subject = `The redo log of ${tableIn(sql, place)} in ${shown}`;
    if (action === "status") {
      const isOn = present.length === COLUMNS.length;
      if (!isOn) process.exitCode = 2;
      return print(`${subject} is ${isOn ? "on" : "off"}.\n`);
    }
    const columns = action === "on" ? COLUMNS.filter((name) => !present.includes(name)) : present;
    if (columns.length === 0) return print(`${subject} is already ${action}.\n`);
    await alter(pool, sql, sql.alter(tableIn(sql, place), action, columns));
    print(`${subject} is now ${action}.\n${RESULTS[action]}\n`);
  } catch (error) {
    throw error instanceof Failure ? error : new Failure(reasonsOf(error, kind));
  } finally {
    await pool?.end().catch(() => {});
  }
}

const tableIn = (sql: Statements, schema: string | undefined): string =>
  `${schema === undefined ? "" : `${sql.quoted(schema)}.`}cairn_transactions`;

/** It creates no table, because one in a wrong place would keep a log of nothing. */
async function findTable(
  pool: Pool,
  sql: Statements,
  schema: string | undefined,
): Promise<{ place: string; present: readonly string[] }> {
  const rows = (await pool.rows(sql.columns(schema))).filter((row) => (schema ?? row.place) === row.place);
  const [place, ...others] = new Set(rows.map((row) => String(row.place)));
  if (place === undefined) {
    throw new Failure([
      "this user sees no table cairn_transactions: check the URL and --schema. Your program or its relay creates the table at its first start",
    ]);
  }
  if (others.length > 0) {
    throw new Failure([
      `several schemas have Cairn's tables: choose one of ${[place, ...others].sort().join(", ")} with --schema`,
    ]);
  }
  return { place, present: COLUMNS.filter((name) => rows.some((row) => row.name === name)) };
}

async function alter(pool: Pool, sql: Statements, text: string): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return void (await sql.briefly(pool, text));
    } catch (error) {
      if (!hasCode(error, /^55P03$/) && !hasNumber(error, LOCK_WAIT_TIMEOUT)) throw error;
      if (attempt === ATTEMPTS) {
        throw new Failure([
          "nothing was changed, because an open transaction holds cairn_transactions: try again when it has ended",
        ]);
      }
      // The transactions that have waited behind the ALTER need time to catch up.
      await sleep(500);
    }
  }
}
