/** The ways to connect that the suite tries. On MySQL, `db.transaction` takes no ORM. */
import { orms, prismaOnPool } from "../orms.ts";
import { isPostgres } from "./database.ts";
import { insert } from "./statements.ts";

type Adapters = typeof orms;

const mysql2: Adapters[string] = ({ newPool, settings }) => ({
  pool: newPool(settings),
  database: undefined as never,
  add: (tx, item) => Object(tx).query(insert, [item]),
  async nested(tx, work) {
    await Object(tx).query("savepoint part");
    await work(tx).catch(() => Object(tx).query("rollback to part"));
    await Object(tx).query("release savepoint part");
  },
});

/** The name of the database's own driver among the adapters. */
export const plainAdapter = isPostgres ? "pg" : "mysql2";

export const adapters: Adapters = isPostgres ? orms : { mysql2 };

export const allAdapters: Adapters = {
  ...adapters,
  ...(isPostgres && { "Prisma with its pool": prismaOnPool }),
};
