/** On MySQL, `db.transaction` runs on mysql2, and the ORMs send with `db.within`. */
import { PrismaMariaDb } from "@prisma/adapter-mariadb";
import { sql } from "drizzle-orm";
import { mysqlTable, text, withReplicas } from "drizzle-orm/mysql-core";
import { drizzle, type MySql2Database } from "drizzle-orm/mysql2";
import knex, { type Knex } from "knex";
import type { Pool, PoolConnection } from "mysql2/promise";
import { onTestFinished } from "vitest";
import { newPrisma } from "../../support/prisma.ts";
import { insert, type Shop } from "../../support/shop.ts";
import { asMysql } from "../../support/sql/mysql-driver.ts";
import { onPrisma, type SetUp, type SetUps } from "./set-up.ts";
import { POOL_SIZE as max } from "./trial.ts";

export const ends = ["commit", "/* a */ COMMIT WORK;", "rollback", "# a\nbegin", "start transaction"];

const SLOW = "do sleep(0.05)";

export const setUps: SetUps = {
  mysql2: (shop) => onMysql2(shop, "query", "release"),
  "mysql2 with execute and end": (shop) => onMysql2(shop, "execute", "end"),
  drizzle: (shop) => onDrizzle(poolOf(shop), (pool) => drizzle(pool)),
  "drizzle with replicas": (shop) =>
    onDrizzle(poolOf(shop), () => withReplicas(Object(drizzle(poolOf(shop))), [drizzle(poolOf(shop))])),
  knex(shop): SetUp<Knex.Transaction> {
    const client = knex({ client: "mysql2", connection: { ...shop.settings }, pool: { min: 0, max } });
    onTestFinished(() => client.destroy());
    return {
      database: poolOf(shop),
      add: (tx, item) => tx("orders").insert({ item }),
      run: (tx, statement) => tx.raw(statement),
      transaction: (work) => client.transaction(work),
      nested: (tx, work) => tx.transaction(work),
      timeOut: (tx) => tx.raw(SLOW).timeout(10),
    };
  },
  async Prisma(shop) {
    const settings = { ...shop.settings, connectionLimit: max, connectTimeout: 60_000, acquireTimeout: 120_000 };
    const client = await newPrisma(new PrismaMariaDb(settings, { useTextProtocol: true }), "mysql");
    onTestFinished(() => client.$disconnect());
    return { ...onPrisma(client, "sleep", () => poolOf(shop)), limits: ["failing branch in a nested transaction"] };
  },
};

const poolOf = ({ newPool }: Shop) => asMysql(newPool({ max }));

const onMysql2 = (shop: Shop, write: "query" | "execute", release: "release" | "end"): SetUp<PoolConnection> => ({
  database: poolOf(shop),
  add: (tx, item) => tx[write as "query"](insert, [item]),
  run: (tx, statement) => tx.query(statement),
  release: (tx) => tx[release](),
  timeOut: (tx) => tx.query({ sql: SLOW, timeout: 10 }),
});

const orders = mysqlTable("orders", { item: text("item") });

function onDrizzle(pool: Pool, connect: (pool: Pool) => MySql2Database): SetUp<MySql2Database> {
  const db = connect(pool);
  return {
    database: pool,
    add: (tx, item) => tx.insert(orders).values({ item }),
    run: (tx, statement) => tx.execute(sql.raw(statement)),
    transaction: (work) => db.transaction(work),
    nested: (tx, work) => tx.transaction(work),
  };
}
