import pg from "pg";
import { afterAll, beforeAll } from "vitest";
import { type PostgresServer, startPostgres, urlOf } from "./servers/postgres.ts";

export interface PostgresUnderTest {
  readonly pool: pg.Pool;
  readonly url: string;
  /** For child processes that connect as `pg` does by default. */
  readonly env: Readonly<Record<string, string>>;
}

/** A real PostgreSQL for the tests of a file. `settings` are those of `postgresql.conf`. */
export function usePostgres(...settings: readonly string[]): PostgresUnderTest {
  let server: PostgresServer | undefined;
  let pool: pg.Pool | undefined;
  beforeAll(async () => {
    server = await startPostgres("fsync=off", ...settings);
    pool = new pg.Pool({ ...server.connection, max: 50 });
    // Tests end connections on purpose.
    pool.on("error", () => {});
  });
  afterAll(async () => {
    await pool?.end();
    await server?.stop();
  });
  return {
    get pool() {
      if (pool === undefined) throw new Error("PostgreSQL was not started");
      return pool;
    },
    get url() {
      if (server === undefined) throw new Error("PostgreSQL was not started");
      return urlOf(server);
    },
    get env() {
      if (server === undefined) throw new Error("PostgreSQL was not started");
      const { host, port, user, database } = server.connection;
      return { PGHOST: host, PGPORT: String(port), PGUSER: user, PGDATABASE: database };
    },
  };
}
