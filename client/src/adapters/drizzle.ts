import type { Database, Rows } from "../databases/postgres/database.ts";
import { withOrderedNesting } from "./nesting.ts";
import { type PgPool, surviveDisconnects } from "./pg.ts";

interface Runner {
  execute(query: never): PromiseLike<unknown>;
}

interface Drizzle<Tx, Config> extends Runner {
  readonly $client?: unknown;
  transaction<R>(work: (tx: Tx) => Promise<R>, config?: Config): Promise<R>;
}

/**
 * Transactions of drizzle, on `pg` or postgres.js. `config` is that of `db.transaction`.
 *
 * @example
 * import { Cairn } from "cairn-client";
 * import { fromDrizzle } from "cairn-client/drizzle";
 * import { withPostgres } from "cairn-client/postgres";
 * import { drizzle } from "drizzle-orm/node-postgres";
 * import { pgTable, text } from "drizzle-orm/pg-core";
 * import pg from "pg";
 *
 * const orders = pgTable("orders", { item: text() });
 * const db = await withPostgres(new Cairn(), fromDrizzle(drizzle(new pg.Pool())));
 * await db.transaction(async (tx) => {
 *   await tx.client.insert(orders).values({ item: "coffee" });
 *   await tx.send("payments", { item: "coffee" });
 * });
 */
export const fromDrizzle = <Tx extends Runner, Config>(
  db: Drizzle<Tx, Config>,
  config?: NoInfer<Config>,
): Database<Tx> => {
  surviveDisconnects(db.$client);
  return withOrderedNesting("transaction", {
    orm: db,
    async transaction(work) {
      const { session } = db as { readonly session?: { readonly client?: PgPool } };
      if (session?.client === undefined || !("totalCount" in session.client)) return db.transaction(work, config);
      // When BEGIN fails, drizzle doesn't return a connection that it has taken. So it gets one that is taken here.
      const client = await session.client.connect();
      const onClient: typeof db = Object.create(db, {
        session: { value: Object.create(session, { client: { value: client } }) },
      });
      return onClient.transaction(work, config).finally(() => client.release());
    },
    async query(tx, sql, params) {
      // A query that is already built, so that this file needn't load a second copy of drizzle.
      const built = { getSQL: () => ({ toQuery: () => ({ sql, params }) }) };
      const result = await (tx ?? db).execute(built as never);
      return Array.isArray(result) ? { rows: [...result] } : (result as { rows: Rows });
    },
  });
};
