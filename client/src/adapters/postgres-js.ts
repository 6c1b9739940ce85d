import type { Database, Rows } from "../databases/postgres/database.ts";

interface Runner {
  unsafe(text: string, values: never[]): { execute(): PromiseLike<unknown> };
}

interface Sql<Tx> extends Runner {
  begin(options: string, work: (tx: Tx) => unknown): Promise<unknown>;
}

/**
 * Transactions of postgres.js. `options` follow BEGIN, such as "isolation level serializable".
 *
 * @example
 * import { Cairn } from "cairn-client";
 * import { fromPostgresJs } from "cairn-client/postgres-js";
 * import { withPostgres } from "cairn-client/postgres";
 * import postgres from "postgres";
 *
 * const sql = postgres({ onnotice: () => {} });
 * const db = await withPostgres(new Cairn(), fromPostgresJs(sql));
 * await db.transaction(async (tx) => {
 *   await tx.client`insert into orders (item) values ('coffee')`;
 *   await tx.send("payments", { item: "coffee" });
 * });
 */
export const fromPostgresJs = <Tx extends Runner>(sql: Sql<Tx>, options = ""): Database<Tx> => ({
  orm: sql,
  transaction: <R>(work: (tx: Tx) => Promise<R>) => sql.begin(options, work) as Promise<R>,
  query: async (tx, text, values) => ({
    rows: [...((await (tx ?? sql).unsafe(text, [...values] as never[]).execute()) as Rows)],
  }),
});
