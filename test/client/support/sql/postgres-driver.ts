import pg from "pg";
import { tables, withPostgres } from "../../../../client/src/postgres.ts";
import type { Driver } from "./database.ts";

export const driver: Driver = {
  newPool: (settings) => new pg.Pool(settings),
  open: (cairn, pool, options) => withPostgres(cairn, pool as never, options),
  // Without the statement for the schema, and without its name, so that the tables land in each shop's own.
  tables: tables("cairn", { outbox: true }).replace(/^.*\n/, "").replaceAll('"cairn".', ""),
  connect: "connect",
  around: (pool, around) =>
    pool.on("connect", (client) => {
      const query = client.query.bind(client) as (...given: unknown[]) => Promise<unknown>;
      const connection = { id: Object(client).processID, query };
      Object.assign(client, {
        // The pool's own `query` passes a callback.
        query: (...given: unknown[]) =>
          typeof given.at(-1) === "function"
            ? query(...given)
            : around(String(given[0]), () => query(...given), connection),
      });
    }),
  rows: async (pool, text) => (await pool.query({ text, rowMode: "array" })).rows,
  kill: (id) => `select pg_terminate_backend(${id})`,
  conflict: { code: "40001" },
};
