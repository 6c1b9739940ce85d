import { createPool, type Pool, type PoolOptions } from "mysql2/promise";
import type pg from "pg";
import { tables, withMysql } from "../../../../client/src/mysql.ts";
import type { Driver, Intercepted } from "./database.ts";

export const asMysql = (pool: pg.Pool) => pool as unknown as Pool;

export const driver: Driver = {
  newPool: ({ max = 10, ...settings }) => createPool({ ...(settings as PoolOptions), connectionLimit: max }) as never,
  open: (cairn, pool, { outbox: _, packs: _packs, ...options }) => withMysql(cairn, pool as Pool, options) as never,
  tables: tables(),
  connect: "getConnection" as never,
  around(pool, around) {
    const take = asMysql(pool).getConnection.bind(pool);
    const known = new Map<number, Intercepted>();
    asMysql(pool).getConnection = async () => {
      const taken = await take();
      const connection = known.get(taken.threadId) ?? { id: taken.threadId, query: taken.query.bind(taken) };
      known.set(connection.id, connection);
      for (const method of ["query", "execute"] as const) {
        const run = taken[method].bind(taken) as (...given: unknown[]) => Promise<unknown>;
        Object.assign(taken, {
          [method]: (...given: unknown[]) => around(Object(given[0]).sql ?? given[0], () => run(...given), connection),
        });
      }
      return taken;
    };
    return pool;
  },
  async rows(pool, sql) {
    const [rows] = await asMysql(pool).query({ sql, rowsAsArray: true });
    return (rows as unknown[][]).map((row) => row.map((value) => (Buffer.isBuffer(value) ? String(value) : value)));
  },
  kill: (id) => `kill ${id}`,
  conflict: { code: "ER_LOCK_DEADLOCK", errno: 1213, sqlState: "40001" },
};
