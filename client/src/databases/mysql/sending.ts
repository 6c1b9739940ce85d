import { type Columns, columnsOf } from "../../outbox/rows.ts";
import type { Sink } from "../../queues/collector.ts";
import { orderedSink } from "../sql/sink.ts";
import { type Query, queryOn, resultOf } from "./pool.ts";
import { literal } from "./text.ts";

/** A transaction that the application has begun: a connection of mysql2, or a transaction of knex, drizzle or Prisma. */
export type ForeignTransaction =
  | { query(statement: never): unknown; beginTransaction(...given: never[]): unknown }
  | { raw(text: string): unknown; isCompleted(): boolean }
  | { execute(statement: never): unknown; rollback(): unknown }
  | Prisma;

interface Prisma {
  $executeRawUnsafe(text: string, ...values: string[]): PromiseLike<unknown>;
}

/** Inserts messages into the outbox `table`. */
export const sinkOn = (query: Query, table: string, onSent: () => void): Sink =>
  sinkOf((columns) => query(insertOf(table, columns)), onSent);

/** Like `sinkOn`, in a transaction of the application. */
export const sinkIn = (tx: ForeignTransaction, table: string, onSent: () => void): Sink => {
  const { $executeRawUnsafe, $connect } = Object(tx);
  // A transaction of Prisma can't connect.
  if (typeof $executeRawUnsafe === "function" && $connect === undefined) {
    return sinkOf((columns) => insertWithPrisma(Object(tx), table, columns), onSent);
  }
  const query = queryIn(tx);
  return sinkOf(async (columns) => {
    const { isInTransaction, isAutocommit } = await query("do 0");
    if (isAutocommit && !isInTransaction) throw inNoTransaction();
    await query(insertOf(table, columns));
  }, onSent);
};

/**
 * Prisma hides the server's status, and only MariaDB has a variable for it: MySQL takes that part for a comment. Prisma prepares
 * each statement, so the text must not change with the values.
 */
const insertWithPrisma = async (prisma: Prisma, table: string, columns: Columns): Promise<void> => {
  const { names, fields, values } = rowOf(columns, () => "?");
  const text = `insert into ${table} (${names}) select ${fields} from dual /*M! where @@in_transaction or not @@autocommit */`;
  if ((await prisma.$executeRawUnsafe(text, ...values)) === 0) throw inNoTransaction();
};

const inNoTransaction = (): Error =>
  new Error(
    "within() has sent nothing, because its connection is in no transaction. Begin one first. " +
      "If you have, a deadlock or a statement such as CREATE TABLE has ended it",
  );

const queryIn = (given: ForeignTransaction): Query => {
  const tx = Object(given);
  const has = (method: string): boolean => typeof tx[method] === "function";
  if (has("raw") && tx.isTransaction) return async (text) => resultOf((await tx.raw(text))[0]);
  if (has("execute") && has("rollback") && has("transaction")) {
    // A query that is already built, so that this file needn't load a second copy of drizzle.
    return async (sql) => resultOf((await tx.execute({ getSQL: () => ({ toQuery: () => ({ sql, params: [] }) }) }))[0]);
  }
  if (has("query") && has("beginTransaction")) {
    const connection = has("promise") ? tx.promise() : tx;
    return (text) => queryOn(connection, text);
  }
  throw new TypeError(
    "within() needs a transaction: a connection of mysql2, or a transaction of knex, drizzle or Prisma. A pool or the ORM itself would commit the message at once",
  );
};

const sinkOf = (insert: (columns: Columns) => Promise<unknown>, onSent: () => void): Sink =>
  orderedSink(async (target, message) => {
    await insert(columnsOf(target, message));
    onSent();
  });

const insertOf = (table: string, columns: Columns): string => {
  const { names, fields } = rowOf(columns, literal);
  return `insert into ${table} (${names}) values (${fields})`;
};

/** The columns that this message needs. `write` gives the SQL for a value. */
const rowOf = (
  { key, ...others }: Columns,
  write: (value: string) => string,
): { names: string; fields: string; values: readonly string[] } => {
  const given = Object.entries({ ...others, routing_key: key }).flatMap(([name, value]) =>
    value === null ? [] : [{ name, value }],
  );
  return {
    names: given.map(({ name }) => name).join(),
    fields: given.map(({ name, value }) => (name === "bytes" ? `from_base64(${write(value)})` : write(value))).join(),
    values: given.map(({ value }) => value),
  };
};
