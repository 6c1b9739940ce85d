import type { Database, Rows } from "../databases/postgres/database.ts";

interface Runner {
  raw(text: string): { options(options: object): PromiseLike<unknown> };
}

interface Knex<Tx, Config> extends Runner {
  transaction<R>(work: (tx: Tx) => Promise<R>, config?: Config): Promise<R>;
}

/**
 * Transactions of knex, with the client `pg`. `config` is that of `knex.transaction`.
 *
 * @example
 * import { Cairn } from "cairn-client";
 * import { fromKnex } from "cairn-client/knex";
 * import { withPostgres } from "cairn-client/postgres";
 * import knex from "knex";
 *
 * const orm = knex({ client: "pg", connection: {} });
 * const db = await withPostgres(new Cairn(), fromKnex(orm));
 * await db.transaction(async (tx) => {
 *   await tx.client("orders").insert({ item: "coffee" });
 *   await tx.send("payments", { item: "coffee" });
 * });
 */
export const fromKnex = <Tx extends Runner, Config>(
  knex: Knex<Tx, Config>,
  config?: NoInfer<Config>,
): Database<Tx> => ({
  orm: knex,
  transaction: (work) => knex.transaction(work, config),
  // The options go to `pg` as they are. knex's own bindings would take each question mark for a placeholder.
  query: async (tx, text, values) => (await (tx ?? knex).raw(text).options({ text, values })) as { rows: Rows },
  // knex refuses the statements of a transaction that has ended.
  abandon: () => {},
});
