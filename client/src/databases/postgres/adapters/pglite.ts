import type { Rows } from "../../sql/connection.ts";
import type { Database } from "../database.ts";
import { isPglite, onPglite } from "./pglite-connection.ts";

interface Runner {
  query(text: string, values?: unknown[]): Promise<{ readonly rows: unknown[] }>;
}

interface Pglite<Tx> extends Runner {
  transaction<R>(work: (tx: Tx) => Promise<R>): Promise<R>;
  close(): Promise<void>;
}

/**
 * Transactions of PGlite, a PostgreSQL inside your process, for trials and tests. It has one connection, so transactions run one at
 * a time. If a transaction waits for a statement outside its `tx`, that statement rejects after 2 s. Like a pool, the result has
 * a method `end()`, which closes PGlite.
 *
 * To notice such a statement, the adapter wraps the methods `query`, `exec` and `transaction` of your instance. `fromKysely` wraps the
 * executor of the instance that you pass.
 *
 * Only one process may open a data folder at a time, as with `new PGlite("./data")`. If that process is killed, the next one recovers its
 * transactions, provided that the service has kept running.
 *
 * @example
 * import { openCairn } from "cairn-server";
 * import { PGlite } from "@electric-sql/pglite";
 * import { fromPglite } from "cairn-client/pglite";
 *
 * const pglite = new PGlite();
 * await pglite.exec("create table orders (item text)");
 * const { cairn, db } = await openCairn(fromPglite(pglite));
 * const payments = await cairn.queue("payments").declare();
 * await db.transaction(async (tx) => {
 *   await tx.client.sql`insert into orders (item) values ('coffee')`;
 *   await tx.send(payments, { item: "coffee" });
 * });
 * await cairn.stop();
 * await pglite.close();
 */
export const fromPglite = <Tx extends Runner>(pglite: Pglite<Tx>): Database<Tx> & { end(): Promise<void> } => {
  if (!isPglite(pglite)) {
    throw new TypeError(
      "fromPglite needs the result of new PGlite(), or of await PGlite.create(). For drizzle on PGlite, use fromDrizzle",
    );
  }
  return {
    ...onPglite(pglite),
    orm: pglite,
    end: () => pglite.close(),
    transaction: (work) => pglite.transaction(work),
    query: async (tx, text, values) => ({ rows: (await (tx ?? pglite).query(text, [...values])).rows as Rows }),
  };
};
