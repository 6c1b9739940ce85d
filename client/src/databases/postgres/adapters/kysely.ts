import { warnOfUnknownOptions } from "../../../unknown-options.ts";
import type { Rows } from "../../sql/connection.ts";
import { refuseHttpDriver } from "../../sql/http-drivers.ts";
import type { Database } from "../database.ts";
import { withPool } from "./pg-connections.ts";
import { onKyselyPglite } from "./pglite-kysely.ts";

interface Runner {
  executeQuery(query: never): Promise<unknown>;
}

type IsolationLevel = "read committed" | "repeatable read" | "serializable";

interface Builder<Tx> {
  setIsolationLevel(level: IsolationLevel): Builder<Tx>;
  execute<R>(work: (tx: Tx) => Promise<R>): Promise<R>;
}

interface Kysely<Tx> extends Runner {
  transaction(): Builder<Tx>;
}

export interface KyselyOptions {
  /**
   * The pool of `pg` that Kysely uses. Kysely doesn't listen for its errors, so a restart of PostgreSQL would end the process.
   * With it, the client can also close connections that are silent or read-only. Default: none.
   */
  readonly pool?: object;
  /** The isolation level of each transaction. Default: that of the database. */
  readonly isolationLevel?: IsolationLevel;
}

/**
 * Transactions of Kysely, on a pool or with its `PGliteDialect`.
 *
 * @example
 * import { Cairn } from "cairn-client";
 * import { fromKysely } from "cairn-client/kysely";
 * import { withPostgres } from "cairn-client/postgres";
 * import { Kysely, PostgresDialect } from "kysely";
 * import pg from "pg";
 *
 * const pool = new pg.Pool();
 * const orm = new Kysely<{ orders: { item: string } }>({ dialect: new PostgresDialect({ pool }) });
 * const db = await withPostgres(new Cairn(), fromKysely(orm, { pool }), { schema: "cairn" });
 * await db.transaction(async (tx) => {
 *   await tx.client.insertInto("orders").values({ item: "coffee" }).execute();
 *   await tx.send("payments", { item: "coffee" });
 * });
 */
export const fromKysely = <Tx extends Runner>(db: Kysely<Tx>, options: KyselyOptions = {}): Database<Tx> => {
  warnOfUnknownOptions("fromKysely()", options, ["pool", "isolationLevel"]);
  refuseHttpDriver(db);
  const { pool, isolationLevel } = options;
  const database = withPool<Tx>(pool, {
    orm: db,
    transaction: (work) =>
      (isolationLevel ? db.transaction().setIsolationLevel(isolationLevel) : db.transaction()).execute(work),
    async query(tx, sql, parameters) {
      // As `CompiledQuery.raw` makes it, so that this file needn't load Kysely.
      const query = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
      const compiled = { sql, parameters, query, queryId: { queryId: "cairn" } };
      return (await (tx ?? db).executeQuery(compiled as never)) as { rows: Rows };
    },
  });
  return onKyselyPglite(db, database);
};
