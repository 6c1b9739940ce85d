import type { Cairn } from "../../client/src/cairn.ts";
import type { ONLY_LOOKS } from "../../client/src/databases/sql/options.ts";
import type { SqlTransactions } from "../../client/src/databases/sql/transactions.ts";
import * as mysql from "../../client/src/mysql.ts";
import { IS_RELAY } from "../../client/src/outbox/heartbeat.ts";
import * as postgres from "../../client/src/postgres.ts";
import { checkMysqlSsl, pgOptionsOf } from "../database-tls.ts";
import type { Kind } from "../database-url.ts";
import { loadDriver } from "../driver.ts";
import { type Listening, listenOn } from "./wake-ups.ts";

export type Relayed = Pick<
  SqlTransactions<unknown, unknown>,
  | "poll"
  | "probe"
  | "outbox"
  | "setAsideRows"
  | "checkIdentity"
  | "databaseId"
  | "resolveSetAside"
  | "takeAsOwn"
  | "stop"
>;

export interface OpenOptions {
  readonly createTables: boolean;
  readonly [ONLY_LOOKS]?: boolean;
  readonly recoverEverySeconds: number;
  readonly onError: (error: unknown) => void;
}

/** A pool, which connects at its first use. */
export interface Pool {
  open(cairn: Cairn, options: OpenOptions & { readonly schema?: string }): Promise<Relayed>;
  /** Runs one text, and returns the rows of a single statement. */
  rows(text: string): Promise<readonly Record<string, unknown>[]>;
  /** Only PostgreSQL has wake-ups. */
  readonly listen: ((listening: Listening) => Promise<void>) | undefined;
  end(): Promise<void>;
}

interface Dialect {
  tables(schema: string | undefined): string;
  poolFor(url: string): Pool;
}

/** A hand-over, a recovery and a poll may run at the same time, and one connection listens for wake-ups. */
const CONNECTIONS = 4;
const CONNECT_MS = 10_000;
/** A relay promises Cairn to keep recovering, and is reported if it stops. */
const AS_RELAY = { serverless: false, [IS_RELAY]: true };

export const dialects: Readonly<Record<Kind, Dialect>> = {
  postgres: {
    tables: (schema) => postgres.tables(schema, { outbox: true }),
    poolFor(connectionString) {
      const { Pool } = driver<typeof import("pg")>("pg", "PostgreSQL");
      const pool = new Pool({
        ...pgOptionsOf(connectionString),
        max: CONNECTIONS,
        connectionTimeoutMillis: CONNECT_MS,
        fallback_application_name: "cairn relay",
      });
      return {
        open: (cairn, options) => postgres.withPostgres(cairn, pool, { ...options, outbox: true, ...AS_RELAY }),
        rows: async (text) => (await pool.query(text)).rows,
        listen: (listening) => listenOn(pool, listening),
        end: () => pool.end(),
      };
    },
  },
  mysql: {
    tables: mysql.tables,
    poolFor(uri) {
      const { createPool } = driver<typeof import("mysql2/promise")>("mysql2/promise", "MySQL and MariaDB");
      checkMysqlSsl(uri);
      const pool = createPool({ uri, connectionLimit: CONNECTIONS, connectTimeout: CONNECT_MS });
      return {
        open: (cairn, options) => mysql.withMysql(cairn, pool, { ...options, ...AS_RELAY }),
        rows: async (text) => (await pool.query(text))[0] as Record<string, unknown>[],
        listen: undefined,
        end: () => pool.end(),
      };
    },
  },
};

const driver = <Module>(entry: string, database: string): Module =>
  loadDriver<Module>(entry, (needed) => new Error(`the relay needs ${needed}`), database);
