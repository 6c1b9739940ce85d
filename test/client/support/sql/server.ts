import type pg from "pg";
import { describe, it } from "vitest";
import { isPostgres } from "./database.ts";

export interface Settings {
  readonly host: string;
  readonly port: number;
  readonly user: string;
  readonly database: string;
  readonly options?: string;
}

export interface SqlServer {
  /** The superuser, in a database that the tests of a file share. */
  readonly settings: Settings;
  readonly pool: pg.Pool;
  /** Lasts until the end of the test. */
  newSchema(name: string): Promise<Schema>;
}

type Undo = () => Promise<unknown>;

/** A schema with the table `orders`, and what a test does to it from outside. */
export interface Schema {
  readonly settings: Settings;
  /** A superuser, whose `query` takes several statements. */
  readonly admin: pg.Pool;
  newPool(more?: pg.PoolConfig): pg.Pool;
  newSerializablePool(more?: pg.PoolConfig): pg.Pool;
  /** Ends all but those of `admin`. */
  endConnections(): Promise<unknown>;
  /** The statements of all connections that are not idle, except those of `admin`. */
  activity(): Promise<unknown[]>;
  /** Waits until no transaction has a lock in `orders`. */
  waitForLocks(): Promise<unknown>;
  /** Returns a user that has privileges only in this schema. The next three apply to it, and end its connections. */
  createUser(): Promise<string>;
  refuseLogins(): Promise<Undo>;
  useUpConnections(): Promise<Undo>;
  /** On MySQL, this applies to the whole server. */
  refuseWrites(): Promise<Undo>;
  /** A transaction with two equal items fails after its prepare, with "duplicate key". */
  refuseDuplicatesAtCommit(onlyItem?: string): Promise<unknown>;
}

export const { useSqlServer } = await (isPostgres ? import("./postgres-server.ts") : import("./mysql-server.ts"));

const nothing = Object.assign(() => {}, { each: () => () => {}, for: () => () => {} });

/** For tests of what only PostgreSQL has, and for tests without an SQL database, which need only one run. */
export const postgresOnly: { it: typeof it; describe: typeof describe } = isPostgres
  ? { it, describe }
  : ({ it: nothing, describe: nothing } as never);
