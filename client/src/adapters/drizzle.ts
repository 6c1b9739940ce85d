import type { Database, Rows } from "../databases/postgres/database.ts";
import { withOrderedNesting } from "./nesting.ts";
import { surviveDisconnects } from "./pg.ts";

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
    transaction: (work) => db.transaction(work, config),
    async query(tx, sql, params) {
      // A query that is already built, so that this file needn't load a second copy of drizzle.
      const built = { getSQL: () => ({ toQuery: () => ({ sql, params }) }) };
      const result = await (tx ?? db).execute(built as never);
      return Array.isArray(result) ? { rows: [...result] } : (result as { rows: Rows });
    },
  });
};
