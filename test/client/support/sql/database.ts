/** The SQL database that the suite runs on: `CLIENT_DATABASE` is `mariadb` or `mysql`, or else it is PostgreSQL. */
import type pg from "pg";
import type { Cairn } from "../../../../client/src/index.ts";
import type { PostgresOptions, Transactions } from "../../../../client/src/postgres.ts";

const { CLIENT_DATABASE = "postgres" } = process.env;
if (CLIENT_DATABASE !== "postgres" && CLIENT_DATABASE !== "mariadb" && CLIENT_DATABASE !== "mysql") {
  throw new Error(`CLIENT_DATABASE must be postgres, mariadb or mysql, not ${CLIENT_DATABASE}`);
}

export const databaseName = CLIENT_DATABASE;
export const isPostgres = databaseName === "postgres";
export const databaseTitle = { postgres: "PostgreSQL", mariadb: "MariaDB", mysql: "MySQL" }[databaseName];

export const byDialect = <T>({ postgres, mysql }: { postgres: T; mysql: T }): T => (isPostgres ? postgres : mysql);

export interface Intercepted {
  readonly id: number;
  query(text: string): Promise<unknown>;
}

/** Runs in place of each statement. `connection` is the same object for all statements of one connection. Its `query` is not intercepted. */
export type Around = (text: string, run: () => Promise<unknown>, connection: Intercepted) => Promise<unknown>;

/** The suite has PostgreSQL's types. A test that runs on every database uses only what both have, such as a pool's `query`. */
export interface Driver {
  newPool(settings: pg.PoolConfig): pg.Pool;
  /** On MySQL, sends use the outbox whatever the option `outbox` says. */
  open<Tx = pg.PoolClient>(cairn: Cairn, pool: unknown, options: PostgresOptions): Promise<Transactions<Tx>>;
  /** The definitions of the client's tables, with the outbox. */
  readonly tables: string;
  /** The pool's method that takes a connection. */
  readonly connect: "connect";
  /** Applies to the connections that are taken from the pool, and not to the pool's own `query`. */
  around(pool: pg.Pool, around: Around): pg.Pool;
  rows(pool: pg.Pool, text: string): Promise<unknown[][]>;
  /** The statement that ends a connection. */
  kill(id: number): string;
  /** The fields of an error that asks to repeat the transaction. */
  readonly conflict: object;
}

/** The kill matrices start hundreds of processes, which load only their own driver. */
export const { driver } = await (isPostgres ? import("./postgres-driver.ts") : import("./mysql-driver.ts"));
