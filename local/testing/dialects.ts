/** What the kit needs of the test's transaction, on PostgreSQL and on MySQL. */
import { type MysqlConnection, queryOn } from "../../client/src/databases/mysql/pool.ts";
import * as mysql from "../../client/src/databases/mysql/text.ts";
import { queryInTurn } from "../../client/src/databases/postgres/adapters/pg-bare.ts";
import type { Database } from "../../client/src/databases/postgres/database.ts";
import { inOrder } from "../../client/src/databases/postgres/placeholders.ts";
import { DEFAULT_SCHEMA, literal, namesIn } from "../../client/src/databases/postgres/tables.ts";
import type { Rows } from "../../client/src/databases/sql/connection.ts";

export interface Dialect {
  query(text: string): Promise<Rows>;
  /** Runs the statement that sets a savepoint. Rejects outside a transaction. */
  begin(savepoint: string): Promise<unknown>;
  /** What a transaction's function gets besides the methods that send. */
  readonly members: object;
  /** The application's outbox, if it exists. Otherwise a temporary table, because creating the outbox would block other tests. */
  findOutbox(): Promise<string>;
  /** A condition for the rows that the test has written. */
  readonly isOwn: string;
  literal(text: string): string;
  /** Convert between a column of bytes and base64. */
  toBytes(base64: string): string;
  readonly fromBytes: string;
}

const COLUMNS = "queue text, exchange text, routing_key text";

/** Runs no statement, because one on a pool might wait for the test's own connection. */
export function dialectOf(tx: unknown, adapter: Database<unknown> | undefined, schema: string | undefined): Dialect {
  const given = Object(tx);
  if (adapter !== undefined) {
    if (typeof adapter.query !== "function") throw new TypeError("write the adapter like { adapter: fromKnex(knex) }");
    const isWhole = "totalCount" in given || "getQueryInterface" in given || adapter.isOnPool?.(given);
    if (!tx || isWhole) throw needsTransaction();
    return onPostgres(tx, (text, values) => adapter.query(tx, ...inOrder(text, values)), schema);
  }
  if (given.escapeLiteral) return onPostgres(tx, (text, values) => queryInTurn(given, text, values), schema);
  if (given.isTransaction && given.client?.dialect === "mysql")
    return onMysql(given.client.acquireConnection().then(withPromises), schema);
  const connection = given.rollback && given.session ? given.session.client : given;
  if (connection?.beginTransaction && connection.execute) return onMysql(withPromises(connection), schema);
  throw needsTransaction();
}

const needsTransaction = (): Error =>
  new TypeError(
    "testCairn needs the test's transaction, and not a pool or the ORM itself. Pass a connection of pg or mysql2 on which you have run BEGIN, " +
      "or on MySQL a transaction of knex or Drizzle. For an ORM on PostgreSQL, write testCairn(trx, { adapter: fromKnex(knex) }), with that ORM's adapter",
  );

const withPromises = (connection: MysqlConnection & { promise?(): MysqlConnection }): MysqlConnection =>
  connection.promise?.() ?? connection;

function onPostgres(
  client: unknown,
  run: (text: string, values: readonly unknown[]) => Promise<{ readonly rows: Rows }>,
  schema = DEFAULT_SCHEMA,
): Dialect {
  const query: Dialect["query"] = async (text) => (await run(text, [])).rows;
  // A savepoint can't have an isolation level of its own.
  const ofUser = async (text: string, values: readonly unknown[] = []): ReturnType<typeof run> =>
    /^\s*set transaction isolation level [\w ,]+;?$/i.test(text) ? { rows: [] } : run(text, values);
  return {
    query,
    begin: query,
    members: { client, query: ofUser },
    async findOutbox() {
      const temporary = "pg_temp.cairn_test_outbox";
      const names = [namesIn(schema).outbox, temporary].map((name) => `to_regclass(${literal(name)})`);
      const [found] = await query(`select coalesce(${names.join()})::text as name`);
      if (found?.name) return String(found.name);
      const id = "id bigint generated always as identity primary key";
      await query(`create table ${temporary} (${id}, ${COLUMNS}, body text, bytes bytea, options json)`);
      // The test may change its role.
      await query(`grant all on ${temporary} to public`);
      return temporary;
    },
    // A visible row that has not committed is this transaction's. `xmin` has only the lower half of its id.
    isOwn: "txid_status((txid_current() >> 32 << 32) + xmin::text::bigint) = 'in progress'",
    literal,
    toBytes: (base64) => `decode(${base64}, 'base64')`,
    fromBytes: "encode(bytes, 'base64')",
  };
}

function onMysql(given: MysqlConnection | Promise<MysqlConnection>, schema: string | undefined): Dialect {
  const query: Dialect["query"] = async (text) => {
    const connection = await given;
    Object.assign(members, { client: connection });
    return (await queryOn(connection, text)).rows;
  };
  const members = {
    query: async (text: unknown, values?: unknown) => (await given).query(text, values),
    execute: async (text: unknown, values?: unknown) => (await given).execute(text, values),
  };
  return {
    query,
    members,
    async begin(savepoint) {
      // Outside a transaction, MySQL accepts a savepoint, and forgets it at once.
      for (const text of [savepoint, `release ${savepoint}`, savepoint]) await query(text);
    },
    async findOutbox() {
      const place = schema === undefined ? "database()" : mysql.literal(schema);
      const prefix = schema === undefined ? "" : `${mysql.quoted(schema)}.`;
      const where = `table_schema = ${place} and table_name = 'cairn_outbox'`;
      if ((await query(`select 1 from information_schema.tables where ${where}`)).length > 0)
        return `${prefix}cairn_outbox`;
      // Unlike other tables, a temporary one is created without a commit.
      const columns = `id serial, ${COLUMNS}, body longtext, bytes longblob, options longtext`;
      await query(`create temporary table if not exists cairn_test_outbox (${columns}) engine InnoDB charset utf8mb4`);
      return "cairn_test_outbox";
    },
    isOwn: "true",
    literal: mysql.literal,
    toBytes: (base64) => `from_base64(${base64})`,
    fromBytes: "to_base64(bytes)",
  };
}
