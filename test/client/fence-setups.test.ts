// tags: slow
/** The fence with what only one driver or ORM has, and with the ways in which applications set them up. */
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { drizzle } from "drizzle-orm/node-postgres";
import { withReplicas } from "drizzle-orm/pg-core";
import pg from "pg";
import { Sequelize } from "sequelize";
import type { DataSource, EntityManager, TransactionCommitEvent } from "typeorm";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { fromDrizzle } from "../../client/src/databases/postgres/adapters/drizzle.ts";
import { fromKnex } from "../../client/src/databases/postgres/adapters/knex.ts";
import { fromPool } from "../../client/src/databases/postgres/adapters/pg.ts";
import { clientBehind } from "../../client/src/databases/postgres/adapters/pg-handle.ts";
import { fromPrisma } from "../../client/src/databases/postgres/adapters/prisma.ts";
import type { Database, Transaction } from "../../client/src/postgres.ts";
import { givenWarnings } from "../../client/src/warn.ts";
import { useInlineService } from "./inline-service.ts";
import { orms } from "./orms.ts";
import { insert, type Shop, useShops } from "./shop.ts";
import { ENDED, fail, failure, reasonOf, straggler } from "./stragglers.ts";

const newShop = useShops(useInlineService());

const sold = [["coffee"], ["coffee"]];
const sellTo = (queue: string) => async (tx: Transaction<unknown>) => {
  await tx.query(insert, ["coffee"]);
  await tx.send(queue, "coffee");
};

async function connect(title: string) {
  const shop = await newShop();
  const connected = await (orms[title] as (typeof orms)[string])(shop);
  return { ...shop, ...connected, orm: Object(connected.database.orm) };
}

async function start(title: string) {
  const shop = await connect(title);
  return { ...shop, db: await shop.open<unknown>({ outbox: true }, shop.pool ?? shop.database) };
}

async function newClient({ newPool }: Shop) {
  const client = await newPool().connect();
  onTestFinished(() => client.release());
  return client;
}

function listenForWarnings() {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  givenWarnings.clear();
  return () => warn.mock.calls.filter(([, about]) => Object(about).code === "CAIRN_OUTSIDE_TRANSACTION");
}

describe("the handle of pg", () => {
  it("is a client with the connection's properties and events, and keeps a wrapper to itself", async () => {
    const { open, newPool } = await newShop();
    class Client extends pg.Client {
      readonly #name = "till";
      name() {
        return this.#name;
      }
    }
    const db = await open({}, newPool({ max: 1, Client }));
    await db.transaction(async ({ client }) => {
      expect(client instanceof Client && client.name()).toBe("till");
      Object.assign(client, { tenant: 7, query: vi.fn(client.query) });
      await Promise.all([once(client, "notice"), client.query("do $$ begin raise notice 'a'; end $$")]);
      await once(client.query(new pg.Query("select 1")), "end");
      expect(await new Promise((resolve) => client.query("select 1", resolve))).toBeNull();
    });

    expect(await db.transaction(({ client }) => [Object(client).tenant, vi.isMockFunction(client.query)])).toEqual([
      7,
      false,
    ]);
  });

  it.each([false, true])("gives pg one statement at a time, in their order (outbox: %s)", async (outbox) => {
    const { open, newPool, name, both } = await newShop();
    const overlapping: unknown[] = [];
    const pool = newPool().on("connect", (client) => {
      const query = (...given: unknown[]) => {
        if (!Object(client).readyForQuery) overlapping.push(given[0]);
        return Reflect.apply(pg.Client.prototype.query, client, given);
      };
      Object.assign(client, { query });
    });
    const db = await open({ outbox }, pool);
    const items = ["a", "b", "c"];
    const reused = { text: insert };
    const sellAll = ({ client, send }: Transaction<pg.PoolClient>) =>
      items.flatMap((item) => [client.query(Object.assign(reused, { values: [item] })), send(name, item)]);
    await reasonOf(db.transaction((tx) => Promise.all([...items.map((item) => tx.query(insert, [item])), fail()])));
    await db.transaction((tx) => Promise.all(sellAll(tx)));

    await expect.poll(both).toEqual([items, items]);
    expect(overlapping).toEqual([]);
  });

  it("fails a late callback and a late cursor", async () => {
    const client = await (await (await newShop()).open()).transaction((tx) => tx.client);

    await expect(new Promise((_, reject) => client.query("select 1", reject))).rejects.toThrow("has ended");
    await expect(once(client.query(new pg.Query("select 1")), "end")).rejects.toThrow("has ended");
  });
});

it.each(["pg", "TypeORM"])("release() does nothing inside the function, with %s", async (title) => {
  const { db, name, both } = await start(title);
  await db.transaction(async (tx) => {
    await Object(tx.client).release();
    await sellTo(name)(tx);
  });

  await expect.poll(both).toEqual(sold);
});

describe("drizzle", () => {
  it("takes one connection with replicas, and frees it after a cancel", async () => {
    const { open, newPool, name, both } = await newShop();
    const db = await open({}, fromDrizzle(withReplicas(drizzle(newPool({ max: 1 })), [drizzle(newPool())])));
    const stopping = new AbortController();
    const hang = async (tx: Transaction<unknown>) => {
      await sellTo(name)(tx);
      setImmediate(() => stopping.abort(failure));
      await tx.query("select pg_sleep(1000)");
    };
    await expect(db.transaction(hang, { signal: stopping.signal })).rejects.toBe(failure);
    await db.transaction(sellTo(name));

    await expect.poll(both).toEqual(sold);
  });

  it("lets transactions and background work take turns on a single client", async () => {
    const shop = await newShop();
    const orm = drizzle(await newClient(shop));
    const db = await shop.open({ outbox: true }, fromDrizzle(orm));
    const lose = async () => {
      for (let count = 0; count < 20; count++) await orm.execute("insert into orders (item) values ('lost')");
      throw failure;
    };
    const running = [db.transaction(lose), db.transaction(sellTo(shop.name)), orm.transaction(lose), db.recover()];

    expect(await Promise.all(running.map(reasonOf))).toEqual(["no milk", "no error", "no milk", "no error"]);
    await expect.poll(shop.both).toEqual(sold);
  });

  it("reports the error of a failed COMMIT, after which it rolls back", async () => {
    const { db, name, refuseDuplicatesAtCommit } = await start("drizzle");
    await refuseDuplicatesAtCommit();
    const selling = db.transaction((tx) => sellTo(name)(tx).then(() => sellTo(name)(tx)));

    await expect(selling).rejects.toMatchObject({ cause: { code: "23505" } });
  });
});

it.each<[string, (orm: never) => Database<unknown>]>([
  ["drizzle", fromDrizzle],
  ["knex", fromKnex],
])(
  "an outer transaction of %s in the asynchronous context survives a failed one of the client",
  async (title, adapt) => {
    const { orm, open, name, add, items } = await connect(title);
    const current = new AsyncLocalStorage<typeof orm>();
    const routed = new Proxy(orm, {
      get(_, field) {
        const owner = current.getStore() ?? orm;
        return field === "transaction" ? owner.transaction.bind(owner) : owner[field];
      },
    });
    const db = await open<unknown>({ outbox: true }, adapt(routed as never));
    await orm.transaction(async (outer: unknown) => {
      await expect(current.run(outer, () => db.transaction((tx) => sellTo(name)(tx).then(fail)))).rejects.toBe(failure);
      await add(outer, "tea");
    });

    expect(await items()).toEqual(["tea"]);
  },
);

it("Sequelize doesn't run a late statement on its pool if it keeps the transaction in a namespace", async () => {
  const { db, orm, items } = await start("Sequelize");
  const contexts = new AsyncLocalStorage<Map<string, unknown>>();
  Sequelize.useCLS({
    bind() {},
    run: (work: () => void) => contexts.run(new Map(contexts.getStore()), work),
    get: (name: string) => contexts.getStore()?.get(name),
    set: (name: string, value: unknown) => contexts.getStore()?.set(name, value),
  });
  onTestFinished(() => void Reflect.deleteProperty(Sequelize, "_cls"));
  for (const owner of [db, orm]) {
    const late = straggler();
    await reasonOf(owner.transaction(() => late.failBeside(() => orm.models.order.create({ item: "late" }))));
    expect(await late.resume()).toMatch(ENDED);
  }
  await orm.models.order.create({ item: "tea" });

  expect(await items()).toEqual(["tea"]);
});

it("Prisma's timeout doesn't commit the second statement of an operation", async () => {
  const shop = await connect("Prisma");
  const extended = shop.orm.$extends({});
  const options = { timeout: 987_654, maxWait: 60_000 };
  const db = await shop.open({ outbox: true }, fromPrisma(extended, options));
  const locker = await newClient(shop);
  // It reads first, and then inserts.
  const upsert = async (client: unknown) =>
    Object(client).orders.upsert({ where: { id: 1 }, update: {}, create: { item: "lost" } });
  for (const begin of [() => db.transaction((tx) => upsert(tx.client)), () => extended.$transaction(upsert, options)]) {
    await db.flush();
    await locker.query("begin; lock table orders");
    using timers = vi.spyOn(globalThis, "setTimeout");
    const reason = reasonOf(begin());
    await expect.poll(shop.activity).toContainEqual(expect.stringContaining('"orders"'));
    for (const [expire, ms] of timers.mock.calls) if (ms === options.timeout) expire();
    await locker.query("commit");
    expect(await reason).toMatch(ENDED);
  }

  expect(await shop.items()).toEqual([]);
});

it("Prisma gives no open transaction back to the pool if it commits after a failure", async () => {
  const { db, orm, add, items } = await start("Prisma");
  await db.stop();
  const running = orm.$transaction(
    (tx: unknown) =>
      add(tx, "lost").then(() => {
        // It does so if a nested transaction returns between its two rollbacks.
        const { transaction } = orm._engine;
        vi.spyOn(orm._engine, "transaction").mockImplementationOnce((_, ...rest) =>
          transaction.call(orm._engine, "commit", ...rest),
        );
        return fail();
      }),
    { timeout: 60_000, maxWait: 60_000 },
  );
  await expect(running).rejects.toBe(failure);
  await orm.$transaction((tx: unknown) => add(tx, "tea"), { timeout: 60_000, maxWait: 60_000 });

  expect(await items()).toEqual(["tea"]);
});

describe("TypeORM", () => {
  it("lets its subscribers write after the end", async () => {
    const { db, orm, add, items } = await start("TypeORM");
    const hook = ({ manager, queryRunner: { data } }: TransactionCommitEvent) => data.item && add(manager, data.item);
    (orm.dataSource as DataSource).subscribers.push({ afterTransactionCommit: hook, afterTransactionRollback: hook });
    const note = async (manager: unknown, item: string) => Object.assign(Object(manager).queryRunner.data, { item });
    await db.transaction(({ client }) => note(client, "a"));
    await reasonOf(db.transaction(({ client }) => note(client, "b").then(fail)));
    await reasonOf(orm.transaction((manager: unknown) => note(manager, "c").then(fail)));

    expect(await items()).toEqual(["a", "b", "c"]);
  });

  it("leaves no transaction open after it has miscounted its savepoints", async () => {
    const { db, orm, activity } = await start("TypeORM");
    const running = orm.transaction((manager: EntityManager) => manager.queryRunner?.startTransaction());
    await expect(running).rejects.toThrow("nothing was committed");
    await db.stop();

    expect(await activity()).toEqual([]);
  });
});

describe("within", () => {
  it("commits at once on a bare connection, unless it waits behind a ROLLBACK", async () => {
    const shop = await start("pg");
    const client = await newClient(shop);
    const sendBehind = (text: string) =>
      Promise.all([client.query(text), shop.db.within(client).send(shop.name, text)]);
    await client.query("begin");
    await expect(sendBehind("rollback")).rejects.toThrow("has been rolled back");
    await sendBehind("select 1");
    await shop.db.flush();

    expect(await shop.bodies()).toEqual(["select 1"]);
  });

  it("joins the transaction of TypeORM's query runner", async () => {
    const { db, orm, name, bodies } = await start("TypeORM");
    const runner = (orm.dataSource as DataSource).createQueryRunner();
    for (const end of ["rollbackTransaction", "commitTransaction"] as const) {
      await runner.startTransaction();
      await db.within(runner).send(name, end);
      await runner[end]();
    }
    await runner.release();
    await db.flush();

    expect(await bodies()).toEqual(["commitTransaction"]);
  });

  it.each<[string, (orm: ReturnType<ObjectConstructor>) => unknown]>([
    ["Prisma", (orm) => orm.$extends({})],
    ["TypeORM", (orm) => orm.dataSource],
    ["knex", (orm) => orm.withUserParams({})],
    ["drizzle", (orm) => withReplicas(orm, [orm])],
    ["drizzle on postgres.js", (orm) => withReplicas(orm, [orm])],
  ])("refuses an object of %s that would take another connection", async (title, derive) => {
    const { db, orm } = await start(title);

    expect(() => db.within(derive(orm))).toThrow("needs a transaction");
  });

  it("warns of an object of Kysely that may take another connection", async () => {
    const { db, orm, name } = await start("Kysely");
    const warnings = listenForWarnings();
    db.within(orm.withSchema(name));

    expect(warnings()).toHaveLength(1);
  });
});

describe("the start", () => {
  it("finds the fence of each adapter in place", async () => {
    const warnings = listenForWarnings();
    for (const title of Object.keys(orms)) await start(title);

    expect(warnings()).toEqual([]);
  });

  const without = <T extends object>(value: T, hidden: RegExp): T =>
    new Proxy(value, {
      get(_, name) {
        const field = hidden.test(String(name)) ? undefined : Reflect.get(value, name);
        return typeof field === "function" ? field.bind(value) : field;
      },
    });

  it.each<[string, (shop: Awaited<ReturnType<typeof connect>>) => Database<unknown>]>([
    ["Prisma", ({ orm }) => fromPrisma(without(orm, /^_/), { timeout: 60_000, maxWait: 60_000 })],
    [
      "drizzle",
      ({ orm }) =>
        fromDrizzle({
          execute: (query) => orm.execute(query),
          transaction: (work) => orm.transaction((tx: never) => work(without(tx, /session/))),
        }),
    ],
    [
      "pg",
      ({ newPool }) => {
        const { query, transaction } = fromPool(newPool());
        return { query, transaction: (work) => transaction((handle) => work(clientBehind(handle))) };
      },
    ],
  ])("warns once of %s in an unknown shape, whose transactions keep working", async (title, adapt) => {
    const shop = await connect(title);
    const warnings = listenForWarnings();
    for (const outbox of [false, true]) {
      await (await shop.open({ outbox }, adapt(shop))).transaction(sellTo(shop.name));
      expect(warnings()).toHaveLength(1);
    }

    await expect.poll(shop.bodies).toEqual(["coffee", "coffee"]);
  });
});

// Version 3 would write its statements and its ROLLBACK to the closed socket, which throws an uncaught exception.
it("postgres.js hears nothing more of a function whose connection the server has ended", async () => {
  const { open, database, orm, endConnections } = await connect("postgres.js");
  const db = await open({}, database);
  await db.recover();
  const { begin } = orm;
  const onEnd = vi.fn();
  using beginning = vi
    .spyOn(orm, "begin")
    .mockImplementationOnce((mode, work) =>
      begin(mode, (sql: unknown) => (work as (sql: unknown) => Promise<unknown>)(sql).finally(onEnd)),
    );
  const running = db.transaction(async (tx) => {
    await endConnections();
    await reasonOf(beginning.mock.results[0]?.value);
    await new Promise(setImmediate);
    await tx.query("select 1");
  });
  await expect(running).rejects.toThrow(/terminating connection|CONNECTION_CLOSED/);
  await db.transaction((tx) => tx.query("select 1"));

  expect(onEnd).not.toHaveBeenCalled();
});
