/** What the kit needs of the test's transaction, on PostgreSQL and on MySQL. */
import { type MysqlConnection, queryOn } from "../../client/src/databases/mysql/pool.ts";
import * as mysql from "../../client/src/databases/mysql/text.ts";
import { queryInTurn } from "../../client/src/databases/postgres/adapters/pg-bare.ts";
import type { Database } from "../../client/src/databases/postgres/database.ts";
import { inOrder } from "../../client/src/databases/postgres/placeholders.ts";
import { DEFAULT_SCHEMA, literal, namesIn } from "../../client/src/databases/postgres/tables.ts";
import type { Rows } from "../../client/src/databases/sql/connection.ts";

export type Run<Result = unknown> = (statement: string, values?: readonly unknown[]) => Promise<Result>;

export interface Dialect {
  query(text: string): Promise<Rows>;
  /** What a transaction's function gets besides the methods that send. `guard` wraps those that run a statement. */
  members(guard: (run: Run) => Run): object;
  /** The application's outbox, if it exists. Otherwise a temporary table, because creating the outbox would block other tests. */
  findOutbox(): Promise<string>;
  /** A condition for the rows that the test has written. */
  readonly isOwn: string;
  literal(text: string): string;
  /** The column of bytes, in base64. */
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
    return onPostgres(tx, (text, values = []) => adapter.query(tx, ...inOrder(text, values)), schema);
  }
  if (given.escapeLiteral) return onPostgres(tx, (text, values = []) => queryInTurn(given, text, values), schema);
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

function onPostgres(client: unknown, run: Run<{ readonly rows: Rows }>, schema = DEFAULT_SCHEMA): Dialect {
  const query: Dialect["query"] = async (text) => (await run(text)).rows;
  return {
    query,
    members: (guard) => ({ client, query: guard(run) }),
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
    fromBytes: "encode(bytes, 'base64')",
  };
}

function onMysql(given: MysqlConnection | Promise<MysqlConnection>, schema: string | undefined): Dialect {
  let client: MysqlConnection;
  const query: Dialect["query"] = async (text) => {
    client = await given;
    return (await queryOn(client, text)).rows;
  };
  return {
    query,
    members: (guard) => ({
      client,
      query: guard((text, values) => client.query(text, values)),
      execute: guard((text, values) => client.execute(text, values)),
    }),
    async findOutbox() {
      const outbox = schema === undefined ? "cairn_outbox" : `${mysql.quoted(schema)}.cairn_outbox`;
      if (await query(`select 1 from ${outbox} limit 0`).catch(() => false)) return outbox;
      // Unlike other tables, a temporary one is created without a commit.
      const columns = `id serial, ${COLUMNS}, body longtext, bytes longblob, options longtext, origin char(64) default (database())`;
      await query(`create temporary table if not exists cairn_test_outbox (${columns}) engine InnoDB charset utf8mb4`);
      return "cairn_test_outbox";
    },
    // MySQL can't tell which rows have committed. The other databases of the server may share a schema.
    isOwn: schema === undefined ? "true" : "origin = database()",
    literal: mysql.literal,
    fromBytes: "to_base64(bytes)",
  };
}
