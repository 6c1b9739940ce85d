// tags: nightly nightly-on-mariadb nightly-on-mysql
/** The client commits only work that it has begun, and that has not failed. */
import pg from "pg";
import { describe, it, vi } from "vitest";
import { fromKysely } from "../../../../client/src/databases/postgres/adapters/kysely.ts";
import { useInlineService } from "../../support/inline-service.ts";
import { loadOrms } from "../../support/orms.ts";
import { insert, type Shop, useShops } from "../../support/shop.ts";
import { expect, onTestFinished, useSideBySide } from "../../support/side-by-side.ts";
import { allAdapters } from "../../support/sql/adapters.ts";
import { driver, isPostgres } from "../../support/sql/database.ts";
import { postgresOnly } from "../../support/sql/server.ts";

useSideBySide();
if (isPostgres) await loadOrms();
const newShop = useShops(useInlineService());

const LOST = "insert into orders (item) values ('lost')";
const SOLD = [["coffee"], ["coffee"]];
const ignore = (): void => {};

const kyselyWithoutPool: (typeof allAdapters)[string] = async ({ newPool }) => {
  const { Kysely, PostgresDialect, sql } = await import("kysely");
  return {
    database: fromKysely(new Kysely({ dialect: new PostgresDialect({ pool: newPool() }) })) as never,
    add: (tx, item) => sql`insert into orders (item) values (${item})`.execute(tx as never),
    nested: () => Promise.reject(new Error("no test nests with this adapter")),
  };
};

const onPg = Object.keys(allAdapters).filter((title) => !title.includes("postgres.js"));

/** The ORMs hide their clients of `pg`, so this notes the one that has got the last statement. Such tests run one at a time. */
async function startOnPg(title: string, outbox: boolean) {
  const shop = await newShop();
  const orm = await (allAdapters[title] ?? kyselyWithoutPool)(shop);
  let last: pg.Client | undefined;
  const { query } = pg.Client.prototype;
  const spy = vi.spyOn(pg.Client.prototype, "query").mockImplementation(function (this: pg.Client, ...given) {
    if (Object(this).connectionParameters.application_name === shop.name) last = this;
    return Reflect.apply(query, this, given);
  });
  onTestFinished(() => spy.mockRestore());
  const db = await shop.open<unknown>({ outbox }, orm.pool ?? orm.database);
  const sell = async (): Promise<void> => {
    await db.transaction(async (tx) => {
      await orm.add(tx.client, "coffee");
      await tx.send(shop.name, "coffee");
    });
    if (outbox) await db.flush();
  };
  return { ...shop, ...orm, db, sell, lastClient: () => last as pg.Client };
}

postgresOnly.describe("work that other code has left open in the pool", () => {
  it.each([...onPg, "Kysely without pool"])("is rolled back with %s", async (title) => {
    const { db, sell, lastClient, both } = await startOnPg(title, true);
    for (const call of [() => db.recover(), sell]) {
      await lastClient().query(`begin; ${LOST}`);
      await call();
    }

    expect(await both()).toEqual(SOLD);
  });

  it.each(onPg)("fails no transaction of %s if it has failed itself", async (title) => {
    const { sell, lastClient, both } = await startOnPg(title, false);
    await lastClient().query(`begin; ${LOST}; select 1 / 0`).catch(ignore);
    await sell();

    await expect.poll(both).toEqual(SOLD);
  });

  it.each([
    ["the server omits its warning", (client: pg.Client) => client.query("set client_min_messages = error")],
    ["pg doesn't show the status", (client: pg.Client) => Object.assign(client, { getTransactionStatus: undefined })],
  ])("is noticed even if %s", async (_, hide) => {
    const { sell, lastClient, both } = await startOnPg("pg", false);
    await hide(lastClient());
    await lastClient().query(`begin; ${LOST}`);
    await sell();

    await expect.poll(both).toEqual(SOLD);
  });

  it("stays open if a test helper under Kysely replaces BEGIN with a savepoint", async () => {
    const { sell, lastClient, items } = await startOnPg("Kysely without pool", false);
    const client = lastClient();
    const query: (text: string, values?: unknown[]) => Promise<pg.QueryResult> = client.query.bind(client);
    const replaced: Record<string, string> = { begin: "savepoint t", commit: "release t", rollback: "rollback to t" };
    await query("begin; insert into orders (item) values ('fixture')");
    Object.assign(client, { query: (text: string, values?: unknown[]) => query(replaced[text] ?? text, values) });
    await sell();
    await query("commit");

    expect(await items()).toEqual(["fixture", "coffee"]);
  });
});

postgresOnly.it.each(onPg)("with %s, a transaction fails if pg has dropped its ROLLBACK TO", async (title) => {
  const { db, add, nested, lastClient, sell, admin, name, both } = await startOnPg(title, false);
  const locker = await admin.connect();
  onTestFinished(() => locker.release(true));
  await locker.query(`select pg_advisory_lock(hashtext('${name}'))`);
  const importing = db.transaction(async (tx) => {
    let settings: { query_timeout?: number } = {};
    await nested(tx.client, async (inner) => {
      await add(inner, "lost");
      // Only the wait and the rollback get the timeout, so that a slow machine fails nothing else.
      settings = Object(lastClient()).connectionParameters;
      settings.query_timeout = 50;
      await tx.query(`select pg_advisory_xact_lock(hashtext('${name}'))::text`);
    }).catch(ignore);
    settings.query_timeout = 0;
    await locker.query("select pg_advisory_unlock_all()");
  });
  await expect(importing).rejects.toThrow("query_timeout has ended a statement for a savepoint");
  await sell();

  await expect.poll(both).toEqual(SOLD);
});

describe.concurrent("on a pool with one connection, which other code has left in a transaction,", () => {
  const start = async (shop: Shop, pool: pg.Pool) => {
    const db = await shop.open({ outbox: true }, pool);
    const sell = async (): Promise<void> => {
      await db.transaction((tx) => tx.query(insert, ["coffee"]).then(() => tx.send(shop.name, "coffee")));
      await db.flush();
    };
    return { db, sell };
  };
  const run = async (pool: pg.Pool, ...statements: readonly string[]): Promise<void> => {
    const connection = await pool[driver.connect]();
    for (const text of statements) await connection.query(text);
    connection.release();
  };

  it.each(["the start", "a recovery", "a transaction"])("%s commits none of that work", async (call) => {
    const shop = await newShop();
    const pool = shop.newPool({ max: 1 });
    if (call === "the start") await run(pool, "begin", LOST);
    const { db, sell } = await start(shop, pool);
    if (call !== "the start") await run(pool, "begin", LOST);
    if (call === "a recovery") await db.recover();
    await sell();

    expect(await shop.both()).toEqual(SOLD);
  });

  if (isPostgres) return;

  it("a transaction commits no ordinary statement that has run without autocommit", async () => {
    const shop = await newShop();
    const pool = shop.newPool({ max: 1 });
    await run(pool, "set autocommit = 0");
    const { sell } = await start(shop, pool);
    await run(pool, LOST);
    await sell();

    expect(await shop.both()).toEqual(SOLD);
  });

  it("only the first transaction spends a ROLLBACK", async () => {
    const shop = await newShop();
    const statements: string[] = [];
    const pool = driver.around(shop.newPool({ max: 1 }), (text, send) => {
      statements.push(text);
      return send();
    });
    await run(pool, "begin", LOST);
    const { sell } = await start(shop, pool);
    await run(pool, "select item from orders");
    await sell();

    expect(statements.filter((text) => text === "rollback")).toHaveLength(1);
  });
});
