// tags: nightly needs-pgbouncer nightly-on-mariadb nightly-on-mysql nightly-on-newest-postgres
/** A handler of `db.consume` that outlasts a timeout of its database, with each driver. */
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import type pg from "pg";
import { expect, it, onTestFinished } from "vitest";
import { fromPool } from "../../../../client/src/databases/postgres/adapters/pg.ts";
import type { Message } from "../../../../client/src/index.ts";
import type { Database, Transaction } from "../../../../client/src/postgres.ts";
import { advisedTimeouts } from "../../../support/advised-timeouts.ts";
import { startPgbouncer } from "../../../support/servers/postgres.ts";
import { useInlineService } from "../../support/inline-service.ts";
import { insert, intercept, type Shop, useShops } from "../../support/shop.ts";
import { allAdapters } from "../../support/sql/adapters.ts";
import { databaseName, driver, isPostgres } from "../../support/sql/database.ts";
import { postgresOnly } from "../../support/sql/server.ts";

const newShop = useShops(useInlineService());
const IDLE = "idle_in_transaction_session_timeout";
const SECONDS = 2;
const oneAttempt = { maxDeliveries: 1 };
const settings = {
  postgres: [IDLE],
  mariadb: ["idle_transaction_timeout", "idle_write_transaction_timeout", "wait_timeout"],
  mysql: ["wait_timeout"],
}[databaseName];
const [usual = ""] = settings;

/** The client's tables are made first, so that a short timeout can't disturb that on a busy machine. */
async function withTimeout(setting: string, title = Object.keys(allAdapters)[0] as string) {
  const shop = await newShop(oneAttempt);
  const user = await shop.createUser();
  const connect = async () =>
    (allAdapters[title] as (typeof allAdapters)[string])({ ...shop, settings: { ...shop.settings, user } });
  await shop.open({}, shop.newPool({ user }));
  if (isPostgres && setting !== "") await shop.admin.query(`alter role ${user} set ${setting} = ${SECONDS * 1_000}`);
  const orm = await connect();
  if (!isPostgres)
    Object(orm.pool).pool.on("connection", (one: pg.Client) => one.query(`set session ${setting} = ${SECONDS}`));
  await shop.queue.send("a", { key: "a" });
  return { ...shop, user, orm, database: (orm.pool ?? orm.database) as Database<unknown> };
}

/** The job has one attempt. */
async function expectOneRun(
  shop: Shop,
  database: Database<unknown>,
  setting: string,
  work: (signal: AbortSignal, tx: Transaction<unknown>) => unknown,
) {
  const signals: AbortSignal[] = [];
  const db = await shop.open({}, database);
  await using _ = db.consume(
    shop.queue,
    async ({ signal }, tx) => {
      signals.push(signal);
      await tx.query(insert, ["a"]);
      await work(signal, tx);
    },
    { ...shop.quick, leaseSeconds: 600, keepResults: true },
  );
  const reason = expect.stringMatching(new RegExp(`the database's ${setting}: .*db.consumeLong`));
  await expect
    .poll(() => signals.length > 1 || shop.queue.outcome("a", { waitSeconds: 1 }))
    .not.toMatchObject({ state: "pending" });
  expect(signals.map((signal) => signal.reason?.message)).toEqual([reason]);
  expect(await shop.queue.outcome("a")).toMatchObject({ state: "failed", reason });
  expect([shop.errors.at(-1), await shop.items()]).toEqual([reason, []]);
}

const untilAborted = async (signal: AbortSignal) => void (signal.aborted || (await once(signal, "abort")));
const blockThread = () => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, SECONDS * 1_000 + 1_000);

it.for(Object.keys(allAdapters).flatMap((title) => settings.map((setting) => [title, setting] as const)))(
  "%s: the attempt counts, the signal aborts, and the error names %s",
  async ([title, setting]) => {
    const shop = await withTimeout(setting, title);
    await expectOneRun(shop, shop.database, setting, untilAborted);
  },
);

it.for<[string, (signal: AbortSignal, tx: Transaction<unknown>) => unknown]>([
  ["returns", blockThread],
  ["runs a statement", (_, tx) => blockThread() ?? tx.query(insert, ["b"])],
])("the same holds for a handler that blocks the thread, and then %s", async ([, work]) => {
  const shop = await withTimeout(usual);
  await expectOneRun(shop, shop.database, usual, work);
});

postgresOnly.it("with an adapter that hides its connections, the handler's next statement shows it", async () => {
  const shop = await withTimeout(IDLE);
  const { transaction, query } = fromPool(shop.orm.pool as pg.Pool);
  const hiding: Database<pg.PoolClient> = {
    transaction: (work) => transaction(work),
    query: (tx, text, values) => query(tx, text, values),
  };
  const isOver = async () => (await shop.activity()).length === 0;
  await expectOneRun(shop, hiding as Database<unknown>, IDLE, () => expect.poll(isOver).toBe(true));
});

postgresOnly.it("PgBouncer's own timeout counts, too", async () => {
  const shop = await withTimeout("");
  const { host, port, database } = shop.settings;
  const server = { connection: { host, port, database, user: shop.user }, stop: async () => {} };
  const pooler = await startPgbouncer(server, { setting: `idle_transaction_timeout = ${SECONDS}` });
  onTestFinished(() => pooler.stop());
  await shop.admin.query(`alter role ${shop.user} set search_path = ${shop.name}`);
  const pool = shop.newPool({ ...pooler.connection, options: undefined });
  await expectOneRun(shop, pool as never, "idle_transaction_timeout of PgBouncer", untilAborted);
});

postgresOnly.it("so does the transaction_timeout of PostgreSQL 17, even during a statement", async ({ skip }) => {
  const shop = await withTimeout("");
  skip((await shop.column("select name from pg_settings where name = 'transaction_timeout'")).length === 0);
  await expectOneRun(shop, shop.database, "transaction_timeout", async (_, tx) => {
    await tx.query("set local transaction_timeout = 500");
    await tx.query("select pg_sleep(600)");
  });
});

it("the client ends no statement by the id of a lost connection, which may be another's after a restart", async () => {
  const shop = await newShop();
  const statements: string[] = [];
  const pool = driver.around(shop.newPool(), (text, run) => {
    statements.push(text);
    return run();
  });
  const db = await shop.open({}, pool);
  await shop.queue.send("a", { key: "a" });
  let runs = 0;
  const handle = ({ signal }: Message) => runs++ === 0 && shop.endConnections().then(() => untilAborted(signal));
  await using _ = db.consume(shop.queue, handle, { ...shop.quick, keepResults: true });
  expect(await shop.queue.outcome("a", { waitSeconds: 100 })).toMatchObject({ state: "done" });
  expect(statements.filter((text) => /^kill|pg_cancel_backend/.test(text))).toEqual([]);
});

it("a timeout while the client waits for Cairn doesn't count", async () => {
  const shop = await withTimeout(usual);
  const isOver = async () => (await shop.activity()).length === 0;
  let prepares = 0;
  intercept(
    ({ path, pass }) => path.endsWith("/prepare") && prepares++ === 0 && expect.poll(isOver).toBe(true).then(pass),
  );
  const db = await shop.open({}, shop.database);
  await using _ = db.consume(shop.queue, (_, tx) => tx.query(insert, ["a"]).then(() => {}), {
    ...shop.quick,
    keepResults: true,
  });
  expect(await shop.queue.outcome("a", { waitSeconds: 100 })).toMatchObject({ state: "done" });
  expect([await shop.items(), shop.errors.join()]).toEqual([["a"], expect.not.stringContaining("consumeLong")]);
  expect(shop.errors).not.toEqual([]);
});

postgresOnly.it("a long job commits with the manual's timeouts, although it outlasts each of them", async () => {
  const shop = await newShop(oneAttempt);
  const db = await shop.open({}, shop.newPool(advisedTimeouts([IDLE, 5_000])));
  await shop.queue.send("a", { key: "a" });
  let runs = 0;
  const work = async () => {
    await sleep(runs++ === 0 ? 5_500 : 0);
    return async (tx: Transaction<unknown>) => void (await tx.query(insert, ["a"]));
  };
  await using _ = db.consumeLong(shop.queue, work, { ...shop.quick, keepResults: true });
  expect(await shop.queue.outcome("a", { waitSeconds: 100 })).toMatchObject({ state: "done" });
  expect([runs, await shop.items()]).toEqual([1, ["a"]]);
});
