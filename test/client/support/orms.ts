/** Each ORM is loaded when a test needs it: all of them take seconds. */
import type { Knex } from "knex";
import type { Transaction } from "kysely";
import type pg from "pg";
import type { TransactionSql } from "postgres";
import type { Transaction as SequelizeTransaction } from "sequelize";
import type { EntityManager } from "typeorm";
import { expectTypeOf } from "vitest";
import { fromDrizzle } from "../../../client/src/databases/postgres/adapters/drizzle.ts";
import { fromKnex } from "../../../client/src/databases/postgres/adapters/knex.ts";
import { fromKysely } from "../../../client/src/databases/postgres/adapters/kysely.ts";
import { fromPool } from "../../../client/src/databases/postgres/adapters/pg.ts";
import { fromPostgresJs } from "../../../client/src/databases/postgres/adapters/postgres-js.ts";
import { fromPrisma } from "../../../client/src/databases/postgres/adapters/prisma.ts";
import { fromSequelize } from "../../../client/src/databases/postgres/adapters/sequelize.ts";
import { fromTypeOrm } from "../../../client/src/databases/postgres/adapters/typeorm.ts";
import type { Database } from "../../../client/src/postgres.ts";
import { newPrisma } from "./prisma.ts";
import { insert, type Shop } from "./shop.ts";
import { onTestFinished } from "./side-by-side.ts";

/** An adapter, and what an application does with the ORM's own API. */
interface Orm<Tx> {
  readonly database: Database<Tx>;
  /** What `withPostgres` gets instead of the adapter. */
  readonly pool?: pg.Pool;
  add(tx: Tx, item: string): PromiseLike<unknown>;
  nested(tx: Tx, work: (inner: Tx) => Promise<void>): Promise<unknown>;
}

/** For files with concurrent tests. Loading stops the process, on a busy machine until PostgreSQL ends the open transactions. */
export const loadOrms = () =>
  Promise.all(["drizzle-orm/node-postgres", "knex", "kysely", "sequelize", "typeorm"].map((name) => import(name)));

const orm = <Tx>(one: Orm<Tx>) => one as unknown as Orm<unknown>;

const bySavepoint = async (run: (text: string) => Promise<unknown>, work: () => Promise<void>) => {
  await run("savepoint part");
  await work().catch(() => run("rollback to part"));
  await run("release part");
};

const drizzleOrders = async () => {
  const { pgTable, text } = await import("drizzle-orm/pg-core");
  return pgTable("orders", { item: text() });
};

const newPostgresJs = async ({ name, settings: { host, port, user, database } }: Shop) => {
  const { default: postgres } = await import("postgres");
  const client = postgres({
    host,
    port,
    user,
    database,
    onnotice() {},
    connection: { search_path: name, application_name: name },
  });
  onTestFinished(() => client.end({ timeout: 1 }));
  return client;
};

/** Prisma on a pool of the application. */
export async function prismaOnPool({ name, newPool, settings }: Shop) {
  const { PrismaPg } = await import("@prisma/adapter-pg");
  const pool = newPool(settings);
  const client = await newPrisma(new PrismaPg(pool, { schema: name }));
  onTestFinished(() => client.$disconnect());
  return orm<typeof client>({
    database: fromPrisma(client, { timeout: 60_000, maxWait: 60_000 }, { pool }),
    add: (tx, item) => tx.orders.create({ data: { item } }),
    nested: (tx, work) => tx.$transaction(work),
  });
}

/** `level` goes to each adapter that takes an isolation level, which `pg` doesn't. */
export const orms: Record<string, (shop: Shop, level?: "serializable") => Orm<unknown> | Promise<Orm<unknown>>> = {
  pg({ newPool, settings }) {
    const pool = newPool(settings);
    return orm({
      pool,
      database: fromPool(pool),
      add: (tx, item) => tx.query(insert, [item]),
      nested: (tx, work) =>
        bySavepoint(
          (text) => tx.query(text),
          () => work(tx),
        ),
    });
  },
  async drizzle({ newPool, settings }, level) {
    const [{ drizzle }, orders] = [await import("drizzle-orm/node-postgres"), await drizzleOrders()];
    return orm({
      database: fromDrizzle(drizzle(newPool(settings)), level && { isolationLevel: level }),
      add: (tx, item) => tx.insert(orders).values({ item }),
      nested: (tx, work) => tx.transaction(work),
    });
  },
  async "drizzle on postgres.js"(shop, level) {
    const [{ drizzle }, orders] = [await import("drizzle-orm/postgres-js"), await drizzleOrders()];
    return orm({
      database: fromDrizzle(drizzle(await newPostgresJs(shop)), { isolationLevel: level ?? "read committed" }),
      add: (tx, item) => tx.insert(orders).values({ item }),
      nested: (tx, work) => tx.transaction(work),
    });
  },
  async knex({ settings }, level) {
    const { default: knex } = await import("knex");
    const client = knex({ client: "pg", connection: settings });
    onTestFinished(() => client.destroy());
    const database = fromKnex(client, level && { isolationLevel: level });
    expectTypeOf(database).toEqualTypeOf<Database<Knex.Transaction>>();
    return orm({
      database,
      add: (tx, item) => tx("orders").insert({ item }),
      nested: (tx, work) => tx.transaction(work),
    });
  },
  async Kysely({ newPool, settings }, level) {
    const { CamelCasePlugin, Kysely, PostgresDialect, sql } = await import("kysely");
    type Tables = { orders: { item: string } };
    const pool = newPool(settings);
    const database = fromKysely(
      new Kysely<Tables>({ dialect: new PostgresDialect({ pool }), plugins: [new CamelCasePlugin()] }),
      { pool, ...(level && { isolationLevel: level }) },
    );
    expectTypeOf(database).toEqualTypeOf<Database<Transaction<Tables>>>();
    return orm({
      database,
      add: (tx, item) => tx.insertInto("orders").values({ item }).execute(),
      nested: (tx, work) =>
        bySavepoint(
          (text) => sql.raw(text).execute(tx),
          () => work(tx),
        ),
    });
  },
  async "postgres.js"(shop, level) {
    const database = fromPostgresJs(await newPostgresJs(shop), level && `isolation level ${level}`);
    expectTypeOf(database).toEqualTypeOf<Database<TransactionSql>>();
    return orm({
      database,
      add: (tx, item) => tx`insert into orders (item) values (${item})`,
      nested: (tx, work) => tx.savepoint(work),
    });
  },
  // Its types exist only after generating: the test of the examples checks them.
  async Prisma({ name, settings }, level) {
    const { PrismaPg } = await import("@prisma/adapter-pg");
    const client = await newPrisma(new PrismaPg(settings, { schema: name }));
    onTestFinished(() => client.$disconnect());
    return orm<typeof client>({
      database: fromPrisma(client, {
        timeout: 60_000,
        maxWait: 60_000,
        ...(level && { isolationLevel: "Serializable" }),
      }),
      add: (tx, item) => tx.orders.create({ data: { item } }),
      nested: (tx, work) => tx.$transaction(work),
    });
  },
  async Sequelize({ settings: { host, port, user: username, database: name, ...dialectOptions } }, level) {
    const { DataTypes, Sequelize, Transaction } = await import("sequelize");
    const place = { host, port, username, database: name, dialectOptions };
    const sequelize = new Sequelize({ dialect: "postgres", logging: false, pool: { max: 10 }, ...place });
    onTestFinished(() => sequelize.close());
    const Order = sequelize.define("order", { item: DataTypes.TEXT }, { timestamps: false });
    const database = fromSequelize(sequelize, level && { isolationLevel: Transaction.ISOLATION_LEVELS.SERIALIZABLE });
    expectTypeOf(database).toEqualTypeOf<Database<SequelizeTransaction>>();
    return orm({
      database,
      add: (transaction, item) => Order.create({ item }, { transaction }),
      // Sequelize gives a savepoint inside a savepoint the same name, so only the outermost transaction may be the parent.
      nested: (tx, work) => sequelize.transaction({ transaction: Object(tx).parent ?? tx }, work),
    });
  },
  async TypeORM({ settings }, level) {
    const { DataSource, EntitySchema } = await import("typeorm");
    const entity = new EntitySchema<{ item: string }>({
      name: "orders",
      columns: { item: { type: "text", primary: true } },
    });
    const source = await new DataSource({ type: "postgres", extra: settings, entities: [entity] }).initialize();
    onTestFinished(() => source.destroy());
    const database = fromTypeOrm(source, level && "SERIALIZABLE");
    expectTypeOf(database).toEqualTypeOf<Database<EntityManager>>();
    return orm({
      database,
      add: (tx, item) => tx.insert(entity, { item }),
      nested: (tx, work) => tx.transaction(work),
    });
  },
};
