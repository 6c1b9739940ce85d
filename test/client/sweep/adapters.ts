/** The drivers and ORMs, set up as an application would, with a small pool. Only the application's process loads them. */
import type { Cairn } from "../../../client/src/index.ts";
import type { Database, PostgresOptions, Transaction, Transactions } from "../../../client/src/postgres.ts";
import { newPrisma } from "../support/prisma.ts";
import { driver, isPostgres } from "../support/sql/database.ts";
import type { Settings } from "../support/sql/server.ts";
import { insert } from "../support/sql/statements.ts";
import { ADVISED, type AdapterName, POOL_SIZE, TIMEOUT_MS, type Timeout } from "./cases.ts";

// biome-ignore lint/suspicious/noExplicitAny: each ORM has its own
type Client = any;

export interface Adapter {
  /** What `withPostgres` or `withMysql` gets. */
  readonly database: Database<Client> | object;
  /** Inserts an order with the ORM's own API. */
  add(tx: Transaction<Client>, item: string): PromiseLike<unknown>;
  /** Runs a nested transaction. */
  nest(client: Client, work: (inner: Client) => Promise<void>): Promise<unknown>;
  /** Inserts an order and sends in a transaction that the ORM owns. */
  within?(item: string, send: (tx: Client) => Promise<unknown>): Promise<unknown>;
  end(): Promise<unknown>;
}

/** An adapter for PostgreSQL, whose `within` follows from the ORM's own way to run a transaction. */
const withOwn = (
  transact: (work: (client: Client) => Promise<unknown>) => Promise<unknown>,
  adapter: Adapter,
): Adapter => ({
  ...adapter,
  within: (item, send) =>
    transact(async (client) => {
      await adapter.add({ client, query: (...given) => client.query(...given) } as Transaction<Client>, item);
      await send(client);
    }),
});

/** For a library without nested transactions. As ORMs do, it reports the work's error, whatever becomes of the rollback. */
async function bySavepoint(run: (text: string) => Promise<unknown>, work: () => Promise<void>): Promise<void> {
  await run("savepoint part");
  await work().catch(async (error) => {
    await run("rollback to savepoint part").catch(ignore);
    throw error;
  });
  await run("release savepoint part");
}

const nestByQuery: Adapter["nest"] = (client, work) =>
  bySavepoint(
    (text) => client.query(text),
    () => work(client),
  );

const nestByMethod: Adapter["nest"] = (client, work) => client.transaction(work);

type Open = (settings: Settings, timeout: Timeout | undefined, schema: string) => Promise<Adapter>;

const ignore = (): void => {};
const LONG_MS = 600_000;

const pgSettings = (settings: Settings, timeout: Timeout | undefined) => ({
  ...settings,
  max: POOL_SIZE,
  ...(timeout?.includes("query_timeout") && { query_timeout: TIMEOUT_MS }),
  ...(timeout === "advised timeouts" && ADVISED),
});

const newPgPool = (settings: Settings, timeout: Timeout | undefined) => driver.newPool(pgSettings(settings, timeout));

const newPostgresJs = async (
  { host, port, user, database }: Settings,
  timeout: Timeout | undefined,
  schema: string,
) => {
  const { default: postgres } = await import("postgres");
  const { query_timeout: advisedMs, ...ofServer } = ADVISED;
  return postgres({
    ...{ host, port, user, database, max: POOL_SIZE, onnotice: ignore },
    ...(timeout === "query_timeout" && { query_timeout: TIMEOUT_MS / 1_000 }),
    ...(timeout === "advised timeouts" && { query_timeout: advisedMs / 1_000 }),
    connection: {
      search_path: schema,
      application_name: schema,
      ...(timeout === "advised timeouts" && ofServer),
    },
  });
};

const drizzleOn = async (orm: Client, end: Adapter["end"]): Promise<Adapter> => {
  const { fromDrizzle } = await import("../../../client/src/databases/postgres/adapters/drizzle.ts");
  const { pgTable, text } = await import("drizzle-orm/pg-core");
  const orders = pgTable("orders", { item: text() });
  return withOwn((work) => orm.transaction(work), {
    database: fromDrizzle(orm),
    add: ({ client }, item) => client.insert(orders).values({ item }),
    nest: nestByMethod,
    end,
  });
};

const kysely =
  (givesPool: boolean): Open =>
  async (settings, timeout) => {
    const { fromKysely } = await import("../../../client/src/databases/postgres/adapters/kysely.ts");
    const { Kysely, PostgresDialect, sql } = await import("kysely");
    const pool = newPgPool(settings, timeout);
    // Without these listeners, any reset would end the process.
    if (!givesPool) pool.on("error", ignore).on("connect", (client) => client.on("error", ignore));
    const orm = new Kysely({ dialect: new PostgresDialect({ pool }) });
    return withOwn((work) => orm.transaction().execute(work), {
      database: fromKysely(orm, givesPool ? { pool } : {}),
      add: ({ client }, item) => client.insertInto("orders").values({ item }).execute(),
      nest: (client, work) =>
        bySavepoint(
          (text) => sql.raw(text).execute(client),
          () => work(client),
        ),
      end: () => pool.end(),
    });
  };

const prismaLimits = (timeout: Timeout | undefined) => ({
  timeout: timeout === "Prisma's timeout" ? TIMEOUT_MS : LONG_MS,
  maxWait: LONG_MS,
});

const prisma =
  (givesPool: boolean): Open =>
  async (settings, timeout, schema) => {
    const { fromPrisma } = await import("../../../client/src/databases/postgres/adapters/prisma.ts");
    const { PrismaPg } = await import("@prisma/adapter-pg");
    const pool = givesPool ? newPgPool(settings, timeout) : undefined;
    const orm = await newPrisma(new PrismaPg(pool ?? pgSettings(settings, timeout), { schema }));
    return withOwn((work) => orm.$transaction(work, prismaLimits(timeout)), {
      database: fromPrisma(orm, prismaLimits(timeout), pool && { pool }),
      add: ({ client }, item) => client.orders.create({ data: { item } }),
      nest: (client, work) => client.$transaction(work),
      end: () => orm.$disconnect().then(() => pool?.end()),
    });
  };

const mysql2: Open = async (settings, timeout) => {
  const pool = driver.newPool({ ...settings, max: POOL_SIZE });
  if (timeout === "lock_wait_timeout")
    Object(pool).pool.on("connection", (one: Client) => one.query("set session lock_wait_timeout = 1", ignore));
  const limit = timeout === "mysql2's timeout" && { timeout: TIMEOUT_MS };
  return {
    database: pool,
    add: (tx, item) => tx.query({ sql: insert, ...limit } as never, [item]),
    nest: nestByQuery,
    end: () => pool.end(),
  };
};

/** On MySQL, the client has a pool of mysql2, and the ORM has its own transactions. */
const besideMysql2 =
  (open: (...given: Parameters<Open>) => Promise<Required<Pick<Adapter, "within" | "end">>>): Open =>
  async (...given) => {
    const [own, { within, end }] = [await mysql2(...given), await open(...given)];
    return { ...own, within, end: () => Promise.allSettled([end(), own.end()]) };
  };

const prismaOnMariadb = (useTextProtocol: boolean): Open =>
  besideMysql2(async (settings, timeout) => {
    const { PrismaMariaDb } = await import("@prisma/adapter-mariadb");
    const limits = { connectionLimit: 1, connectTimeout: LONG_MS, acquireTimeout: 2 * LONG_MS };
    const orm = await newPrisma(new PrismaMariaDb({ ...settings, ...limits }, { useTextProtocol }), "mysql");
    return {
      within: (item, send) =>
        orm.$transaction(
          (tx: Client) => tx.orders.create({ data: { item } }).then(() => send(tx)),
          prismaLimits(timeout),
        ),
      end: () => orm.$disconnect(),
    };
  });

const adapters: Record<AdapterName, Open> = {
  async pg(settings, timeout) {
    const pool = newPgPool(settings, timeout);
    // As the documentation of `pg` shows it.
    const transact = async (work: (client: Client) => Promise<unknown>): Promise<void> => {
      const client = await pool.connect();
      try {
        await client.query("begin");
        await work(client);
        await client.query("commit");
      } catch (error) {
        await client.query("rollback");
        throw error;
      } finally {
        client.release();
      }
    };
    return withOwn(transact, {
      database: pool,
      add: (tx, item) => tx.query(insert, [item]),
      nest: nestByQuery,
      end: () => pool.end(),
    });
  },
  async drizzle(settings, timeout) {
    const { drizzle } = await import("drizzle-orm/node-postgres");
    const pool = newPgPool(settings, timeout);
    return drizzleOn(drizzle(pool), () => pool.end());
  },
  async "drizzle on postgres.js"(...given) {
    const { drizzle } = await import("drizzle-orm/postgres-js");
    const sql = await newPostgresJs(...given);
    return drizzleOn(drizzle(sql), () => sql.end({ timeout: 0 }));
  },
  async knex(settings, timeout) {
    const { fromKnex } = await import("../../../client/src/databases/postgres/adapters/knex.ts");
    const { default: knex } = await import("knex");
    const pool = { min: 0, max: POOL_SIZE };
    const orm = knex({ client: "pg", connection: pgSettings(settings, timeout), pool, log: { warn: ignore } });
    return withOwn((work) => orm.transaction(work), {
      database: fromKnex(orm),
      add({ client }, item) {
        const query = client("orders").insert({ item });
        return timeout?.startsWith("knex") ? query.timeout(TIMEOUT_MS, { cancel: timeout.endsWith("cancel") }) : query;
      },
      nest: nestByMethod,
      end: () => orm.destroy(),
    });
  },
  Kysely: kysely(true),
  "Kysely without pool": kysely(false),
  async "postgres.js"(...given) {
    const { fromPostgresJs } = await import("../../../client/src/databases/postgres/adapters/postgres-js.ts");
    const sql = await newPostgresJs(...given);
    return withOwn((work) => sql.begin(work), {
      database: fromPostgresJs(sql),
      add: ({ client }, item) => client`insert into orders (item) values (${item})`,
      nest: (client, work) => client.savepoint(work),
      end: () => sql.end({ timeout: 0 }),
    });
  },
  Prisma: prisma(true),
  "Prisma without pool": prisma(false),
  async Sequelize(settings, timeout) {
    const { fromSequelize } = await import("../../../client/src/databases/postgres/adapters/sequelize.ts");
    const { DataTypes, Sequelize } = await import("sequelize");
    const { host, port, user: username, database, max, ...dialectOptions } = pgSettings(settings, timeout);
    const orm = new Sequelize({
      ...{ dialect: "postgres", logging: false, host, port, username, database, dialectOptions, pool: { max } },
      ...(timeout?.startsWith("retry") && { retry: { max: 3 } }),
    });
    const Order = orm.define("order", { item: DataTypes.TEXT }, { timestamps: false });
    return withOwn((work) => orm.transaction(work), {
      database: fromSequelize(orm),
      // Sequelize would also repeat this statement after its timeout, and so insert two rows in one transaction.
      add: ({ client }, item) => Order.create({ item }, { transaction: client, retry: { max: 1 } } as object),
      nest: (transaction, work) => orm.transaction({ transaction }, work),
      end: () => orm.close(),
    });
  },
  async TypeORM(settings, timeout) {
    const { fromTypeOrm } = await import("../../../client/src/databases/postgres/adapters/typeorm.ts");
    const { DataSource, EntitySchema } = await import("typeorm");
    const orders = new EntitySchema({ name: "orders", columns: { item: { type: "text", primary: true } } });
    const source = new DataSource({ type: "postgres", extra: pgSettings(settings, timeout), entities: [orders] });
    return withOwn((work) => source.transaction(work), {
      database: fromTypeOrm(await source.initialize()),
      add: ({ client }, item) => client.insert(orders, { item }),
      nest: nestByMethod,
      end: () => source.destroy(),
    });
  },
  mysql2,
  "knex on mysql2": besideMysql2(async (settings) => {
    const { default: knex } = await import("knex");
    const orm = knex({
      client: "mysql2",
      connection: { ...settings },
      pool: { min: 0, max: 1 },
      log: { warn: ignore },
    });
    return {
      within: (item, send) =>
        orm.transaction((tx) =>
          tx("orders")
            .insert({ item })
            .then(() => send(tx)),
        ),
      end: () => orm.destroy(),
    };
  }),
  "drizzle on mysql2": besideMysql2(async (settings) => {
    const { drizzle } = await import("drizzle-orm/mysql2");
    const pool = driver.newPool({ ...settings, max: 1 });
    const orm = drizzle(pool as Client);
    return {
      within: (item, send) =>
        orm.transaction((tx) => tx.execute(`insert into orders (item) values ('${item}')`).then(() => send(tx))),
      end: () => pool.end(),
    };
  }),
  "Prisma on mariadb": prismaOnMariadb(false),
  "Prisma on mariadb with useTextProtocol": prismaOnMariadb(true),
};

export interface Opened extends Adapter {
  readonly db: Transactions<Client>;
}

export async function openAdapter(
  name: AdapterName,
  [settings, timeout, schema]: Parameters<Open>,
  cairn: Cairn,
  options: PostgresOptions,
): Promise<Opened> {
  const adapter = await adapters[name](settings, timeout, schema);
  try {
    return {
      ...adapter,
      db: await driver.open(cairn, adapter.database, { ...options, ...(isPostgres && { schema }) }),
    };
  } catch (error) {
    adapter.end().catch(ignore);
    throw error;
  }
}
