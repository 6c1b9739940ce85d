// tags: slow
/** When a call returns, its transaction has ended or its connection is closed. `sweep/` tries faults of the wire; these come from the ORM. */
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { describe, it, vi } from "vitest";
import { fromKysely } from "../../../../client/src/databases/postgres/adapters/kysely.ts";
import { fromPrisma } from "../../../../client/src/databases/postgres/adapters/prisma.ts";
import { fromSequelize } from "../../../../client/src/databases/postgres/adapters/sequelize.ts";
import { type Database, type Transaction, withPostgres } from "../../../../client/src/postgres.ts";
import { givenWarnings } from "../../../../client/src/warn.ts";
import { useInlineService } from "../../support/inline-service.ts";
import { loadOrms } from "../../support/orms.ts";
import { insert, type Shop, useShops } from "../../support/shop.ts";
import { expect, onTestFinished, useSideBySide } from "../../support/side-by-side.ts";
import { allAdapters } from "../../support/sql/adapters.ts";

useSideBySide();
await loadOrms();
const newShop = useShops(useInlineService());

async function start(title: string, options = {}, settings: pg.PoolConfig = {}) {
  const shop = await newShop();
  const orm = await (allAdapters[title] as (typeof allAdapters)[string])({
    ...shop,
    settings: { ...shop.settings, ...settings } as never,
  });
  return { ...shop, ...orm, shop, db: await shop.open<unknown>(options, orm.pool ?? orm.database) };
}

/** Holds a lock for which the returned statement waits. */
async function holdLock({ admin, name, column }: Shop) {
  const locker = await admin.connect();
  await locker.query(`begin; select pg_advisory_xact_lock(hashtext('${name}'))`);
  let released: Promise<void> | undefined;
  const release = () => {
    released ??= locker.query("commit").then(() => locker.release());
    return released;
  };
  onTestFinished(release);
  const waiters = `select 1 from pg_locks where not granted and objid = hashtext('${name}')::oid`;
  const waiting = async () => (await column(waiters)).length;
  return { release, waiting, statement: `select pg_advisory_xact_lock_shared(hashtext('${name}'))::text` };
}

const onPg = Object.keys(allAdapters).filter((title) => !title.includes("postgres.js"));

it.each(onPg)("with %s, no later caller commits an order whose ROLLBACK has timed out", async (title) => {
  const { db, shop, add, name, both } = await start(title);
  const lock = await holdLock(shop);
  // Only the first order's connection gets the timeout, so that a slow machine fails nothing else. The ORMs hide that connection.
  let client: pg.Client | undefined;
  const { query } = pg.Client.prototype;
  const spy = vi.spyOn(pg.Client.prototype, "query").mockImplementation(function (this: pg.Client, ...given) {
    if ((Object(given[0]).text ?? given[0]) === lock.statement) {
      client = this;
      Object(this).connectionParameters.query_timeout = 200;
    }
    return Reflect.apply(query, this, given);
  });
  onTestFinished(() => spy.mockRestore());
  const failing = db.transaction(async (tx) => add(tx.client, "lost").then(() => tx.query(lock.statement)));
  await expect(failing).rejects.toThrow();
  expect(Object(client).connection.stream.destroyed).toBe(true);
  await lock.release();
  await db.transaction(async (tx) => add(tx.client, "coffee").then(() => tx.send(name, "coffee")));

  await expect.poll(both).toEqual([["coffee"], ["coffee"]]);
});

describe.concurrent("the client leaves a connection alone", () => {
  /** More than the watchdog needs to give a connection up. */
  const outlastWatchdog = () => sleep(3_000);

  it("that Sequelize has released before its hooks", async () => {
    const { db, database, shop, name, errors } = await start("Sequelize", { outbox: true, databaseTimeoutMs: 400 });
    const lock = await holdLock(shop);
    let reports: Promise<unknown> | undefined;
    await db.transaction(async (tx) => {
      await tx.send(name, "coffee");
      Object(tx.client).afterCommit(() => {
        reports = Promise.all([1, 2, 3].map(() => Object(database.orm).query(lock.statement)));
        return outlastWatchdog();
      });
    });
    await lock.release();

    expect([await reports, errors]).toEqual([expect.any(Array), []]);
  });

  it("while a subscriber of TypeORM is slow", async () => {
    const { db, database, name, errors } = await start("TypeORM", { databaseTimeoutMs: 400 });
    const afterTransactionCommit = vi.fn().mockImplementationOnce(outlastWatchdog);
    Object(database.orm).dataSource.subscribers.push({ afterTransactionCommit });
    await db.transaction((tx) => tx.send(name, "coffee"));

    expect(errors).toEqual([]);
  });

  it.each(["Prisma", "Prisma with its pool"])("that %s has released at its own timeout", async (title) => {
    const { shop, database } = await start(title);
    const prisma = Object(database.orm);
    const options = { timeout: 60_000, maxWait: 60_000 };
    const db = await shop.open({}, fromPrisma(prisma, options));
    const lock = await holdLock(shop);
    const stopping = new AbortController();
    let reports: Promise<unknown> | undefined;
    const order = async (tx: Transaction<unknown>) => {
      await expect.poll(() => tx.query("select 1").then(String, () => "ended")).toBe("ended");
      reports = Promise.all([1, 2, 3].map(async () => prisma.$queryRawUnsafe(lock.statement)));
      await expect.poll(lock.waiting).toBe(3);
      stopping.abort(new Error("stopped"));
    };
    options.timeout = 500;
    // On a slow machine, the time may be over before the function begins.
    while (reports === undefined) await expect(db.transaction(order, { signal: stopping.signal })).rejects.toThrow();
    await outlastWatchdog();
    await lock.release();

    expect(await reports).toHaveLength(3);
  });
});

describe.concurrent("a transaction rejects", () => {
  it("if its COMMIT fails, although Sequelize repeats failed statements", async () => {
    const { settings, admin, open, name, both } = await newShop();
    const { Sequelize } = await import("sequelize");
    const { host, port, user: username, database, ...dialectOptions } = settings;
    const place = { host, port, username, database, dialectOptions };
    const retry = { max: 3, match: [], backoffBase: 0 };
    const sequelize = new Sequelize({ dialect: "postgres", logging: false, retry, ...place });
    onTestFinished(() => sequelize.close());
    const db = await open({ outbox: true }, fromSequelize(sequelize));
    await admin.query("alter table orders add unique (item) deferrable initially deferred");
    const selling = db.transaction(async (tx) => {
      for (const item of ["coffee", "coffee"]) await tx.query(insert, [item]);
      await tx.send(name, "coffee");
    });

    await expect(selling).rejects.toMatchObject({ original: { code: "23505" } });
    expect(await both()).toEqual([[], []]);
  });

  it("if TypeORM takes its COMMIT for the end of a savepoint", async () => {
    const { db, add, name, both } = await start("TypeORM", { outbox: true });
    const selling = db.transaction(async (tx) => {
      await add(tx.client, "lost");
      await Object(tx.client).queryRunner.startTransaction();
    });
    await expect(selling).rejects.toMatchObject({
      cause: { message: expect.stringContaining("left a transaction open") },
    });
    await db.transaction(async (tx) => add(tx.client, "coffee").then(() => tx.send(name, "coffee")));
    await db.flush();

    expect(await both()).toEqual([["coffee"], ["coffee"]]);
  });
});

it.concurrent.each(["before", "after"])(
  "a hand-over loses nothing if it times out %s its deletion has arrived, and the adapter loses the ROLLBACK",
  async (when) => {
    const { newPool, open, name, admin, bodies, column } = await newShop();
    const pool = newPool({ max: 1 });
    let hasFailed = false;
    const careless: Database<pg.PoolClient> = {
      async transaction(work) {
        const client = await pool.connect();
        const run = async () => {
          await client.query("begin");
          const result = await work(client);
          await client.query("commit");
          return result;
        };
        return run().finally(() => client.release());
      },
      async query(tx, text, values) {
        const fails = !hasFailed && /delete from \S*cairn_outbox\b/.test(text);
        hasFailed ||= fails;
        const result = fails && when === "before" ? undefined : await (tx ?? pool).query(text, [...values]);
        if (fails || result === undefined) throw new Error("no answer in time");
        return result;
      },
    };
    const db = await open({ outbox: true }, careless);
    await admin.query(`insert into cairn_outbox (queue, body) select '${name}', n from generate_series(1, 3) as n`);
    await db.flush();
    await db.transaction((tx) => tx.query(insert, ["coffee"]));
    await db.flush();

    expect(hasFailed).toBe(true);
    await expect.poll(bodies).toEqual([1, 2, 3]);
    expect(await column("select id from cairn_outbox")).toEqual([]);
  },
);

describe("an adapter that can't close its connections is noticed", () => {
  const listen = () => {
    const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
    onTestFinished(() => warn.mockRestore());
    // Each text is given once in a process.
    givenWarnings.clear();
    return () =>
      warn.mock.calls.filter(([, about]) => Object(about).code === "CAIRN_HIDDEN_CONNECTIONS").map(([text]) => text);
  };
  const open = async ({ cairn, name }: Shop, database: Database<unknown>) => {
    const db = await withPostgres(cairn, database, { schema: name, recoverEverySeconds: 0 });
    onTestFinished(() => db.stop());
    return db;
  };
  const newKysely = async (pool: pg.Pool) => {
    const { Kysely, PostgresDialect } = await import("kysely");
    return new Kysely({ dialect: new PostgresDialect({ pool }) });
  };

  it("at the start, which fails if it shows a query_timeout", async () => {
    const [shop, warnings] = [await newShop(), listen()];
    const { drizzle } = await import("drizzle-orm/node-postgres");
    const { fromDrizzle } = await import("../../../../client/src/databases/postgres/adapters/drizzle.ts");
    const pool = shop.newPool({ query_timeout: 60_000 });
    await open(shop, fromDrizzle(drizzle(pool)));
    expect(warnings()).toEqual([]);
    const client = await pool.connect();
    onTestFinished(() => client.release());

    await expect(open(shop, fromDrizzle(drizzle(client)))).rejects.toThrow("statement_timeout instead");
  });

  it("at the first timeout, if it hides the setting", async () => {
    const [shop, warnings] = [await newShop(), listen()];
    const pool = shop.newPool({ maxUses: 1 });
    const db = await open(shop, fromKysely(await newKysely(pool)));
    const lock = await holdLock(shop);
    Object.assign(pool.options, { query_timeout: 200 });
    await expect(db.transaction((tx) => tx.query(lock.statement))).rejects.toThrow("timeout");

    expect(warnings()).toEqual([expect.stringContaining("query_timeout")]);
  });

  it("in a function", async () => {
    const [shop, warnings] = [await newShop(), listen()];
    vi.stubEnv("AWS_LAMBDA_FUNCTION_NAME", "shop");
    onTestFinished(() => void vi.unstubAllEnvs());
    const pool = shop.newPool();
    await open(shop, fromKysely(await newKysely(pool), { pool }));
    expect(warnings()).toEqual([]);
    await open(shop, fromKysely(await newKysely(shop.newPool())));

    expect(warnings()).toEqual([expect.stringContaining("frozen")]);
  });
});
