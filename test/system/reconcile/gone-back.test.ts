// tags: nightly needs-python not-on-postgres-store not-on-dynamodb
/** A store that has gone back without any command of Cairn is held, and `cairn reconcile` then repairs it. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";
import { expect, it, onTestFinished } from "vitest";
import type { StoreStatus } from "../../../client/src/api.ts";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { startCairn } from "../../../local/index.ts";
import { useMysql } from "../../support/mysql.ts";
import { programOf } from "../../support/needs/python.ts";
import { usePostgres } from "../../support/postgres.ts";
import { LONG, run, startRelay, untilSaid } from "../cli/relay.ts";
import { newFolder } from "../disk/rig.ts";
import { onMysql } from "./mysql.ts";
import { type Application, depthOf, onPostgres, openSite, type Site, type StoreKind } from "./site.ts";

const postgres = usePostgres();
const mysql = useMysql("mariadb");
const HOURS = 3_600;
const GONE_BACK = /has gone back.*cairn reconcile/;

type Database = "postgres" | "mysql";

const isHeld = async ({ cairn }: Site): Promise<boolean> =>
  (await cairn.connection.call<StoreStatus>("GET", "/store/status")).isHeld === true;

/** Order 1 waits in the snapshot. After it, that order is paid, and order 2 is sent. The newest record is one that the snapshot knows. */
async function begin(kind: StoreKind, database: Database, before?: (site: Site, app: Application) => Promise<unknown>) {
  const site = await openSite(kind, postgres);
  const app = await (database === "mysql" ? onMysql(site, mysql) : onPostgres(site, postgres));
  const { db } = app;
  await app.query("create table items (item varchar(100))");
  const orders = await site.cairn.queue<string>("orders").declare();
  const send = (order: string) => db.transaction((tx) => tx.send(orders, order)).then(() => db.flush());
  const paid = async () => (await app.query("select item from items order by item")).map(({ item }) => item).join();
  const consume = () =>
    db.consume(orders, ({ body }, tx) => tx.query(`insert into items values ('${body}')`), { onError() {} });
  const payAll = async (): Promise<string> => {
    const consumer = consume();
    await expect.poll(() => depthOf(site, "orders"), LONG).toBe(0);
    await consumer.stop();
    return paid();
  };
  await send("1");
  const [early] = await app.query("select gtrid from cairn_transactions where outcome = 'committed'");
  await before?.(site, app);
  const goBack = await site.snapshot();
  await payAll();
  await send("2");
  const now = database === "mysql" ? "utc_timestamp(6)" : "now()";
  await app.query(`update cairn_transactions set decided_at = ${now} where gtrid = '${early?.gtrid}'`);
  const repair = async (): Promise<void> => {
    await site.kill();
    if (kind === "dynamodb") {
      expect(await site.run(...site.reconciling())).toMatchObject({ err: expect.stringContaining("store repair") });
      await site.run("store", "repair", ...site.flags());
    }
    await site.succeeds(...site.reconciling());
    await site.start();
  };
  return { site, app, db, paid, consume, payAll, goBack, repair };
}

it.each<[StoreKind, Database]>([
  ["sqlite", "postgres"],
  ["postgres", "mysql"],
  ["dynamodb", "postgres"],
])("a store in %s is held at the first prepare of %s, and loses nothing", async (kind, database) => {
  const { site, app, db, paid, consume, payAll, goBack, repair } = await begin(kind, database);
  await goBack();
  const consumer = consume();
  await expect.poll(() => isHeld(site), LONG).toBe(true);
  await consumer.stop({ withinMs: 100 });
  expect(site.log()).toMatch(GONE_BACK);
  expect(await site.run("queues", "--url", site.url)).toMatchObject({ out: expect.stringMatching(GONE_BACK) });
  const prefix = database === "postgres" ? "cairn." : "";
  await app.query(`insert into ${prefix}cairn_outbox (queue, body) values ('orders', '"3"')`);
  expect(await paid()).toBe("1");

  await repair();
  await db.recover();
  await db.flush();
  expect([await payAll(), await isHeld(site)]).toEqual(["1,2,3", false]);
});

it.each<Database>(["postgres", "mysql"])("%s shows it after more than a day without a commit", async (database) => {
  const { site, db, goBack } = await begin("sqlite", database);
  await db.recover();
  await site.passTime(30 * HOURS);
  await goBack();
  await expect(db.recover()).rejects.toThrow(GONE_BACK);
  expect(await isHeld(site)).toBe(true);
});

it("a transaction that has the pool's only connection is stopped, too", async () => {
  const { site, app, goBack } = await begin("sqlite", "postgres");
  const pool = new pg.Pool({ connectionString: app.url, max: 1 });
  site.closers.push(() => pool.end());
  const db = await withPostgres(new Cairn({ url: site.url, retryForMs: 3_000 }), pool, { recoverEverySeconds: 0 });
  const change = () => db.transaction((tx) => tx.cancelTimer("orders", "none"));
  await site.kill().then(() => site.start());
  await change();
  await goBack();
  await expect(change()).rejects.toThrow();
  await expect(change()).rejects.toThrow(GONE_BACK);
});

it("a timer that was cancelled since, and has fired before the hold, sends no job", async () => {
  const { site, db, payAll, goBack, repair } = await begin("sqlite", "postgres", (_, { db }) =>
    db.transaction(async (tx) => {
      for (const key of ["cancelled", "kept"]) await tx.schedule("orders", key, key, { inSeconds: HOURS });
    }),
  );
  await db.transaction((tx) => tx.cancelTimer("orders", "cancelled"));
  await site.kill();
  await site.passTime(2 * HOURS);
  await goBack();
  await expect.poll(() => depthOf(site, "orders"), LONG).toBe(3);
  await expect(db.recover()).rejects.toThrow(GONE_BACK);
  await repair();
  expect(await payAll()).toBe("1,2,kept");
});

it("a relay notices it at its first recovery", async () => {
  const { site, app, goBack } = await begin("sqlite", "mysql");
  await goBack();
  await untilSaid(startRelay({ DATABASE_URL: app.url, CAIRN_URL: site.url }), "has gone back");
  expect(await isHeld(site)).toBe(true);
});

it("a worker in Python notices it without a relay, and pays nothing twice", async () => {
  const { site, app, paid, goBack, repair } = await begin("sqlite", "postgres");
  await goBack();
  const folder = newFolder();
  writeFileSync(
    join(folder, "shop.py"),
    `import cairn, libraries as db
app = cairn.App(db.database)
app.queue("orders", str).handler()(lambda job, tx: db.write(tx, job.body))`,
  );
  const PYTHONPATH = ["../../../python", "../python"].map((path) => join(import.meta.dirname, path));
  const env = { DATABASE_URL: app.url, CAIRN_URL: site.url, LIBRARY: "psycopg", IS_MARIADB: "false" };
  run(programOf("newest"), ["-B", "-m", "cairn", "shop:app"], {
    ...env,
    PYTHONPATH: [...PYTHONPATH, folder].join(":"),
  });
  await expect.poll(() => isHeld(site), LONG).toBe(true);
  await repair();
  await expect.poll(() => depthOf(site, "orders"), LONG).toBe(0);
  expect([await paid(), await isHeld(site)]).toEqual(["1,2", false]);
});

it.each<Database>(["postgres", "mysql"])("%s refuses a further store until it is resumed", async (database) => {
  const { site, db } = await begin("sqlite", database);
  const change = () => db.transaction((tx) => tx.cancelTimer("orders", "none"));
  await site.lose();
  await site.start();
  await site.cairn.queue("orders").declare();
  await expect(db.recover()).rejects.toThrow("has committed with another Cairn store");
  await expect(change()).rejects.toThrow("has committed with another Cairn store");
  await db.takeAsOwn();
  await change();
  expect(await isHeld(site)).toBe(false);
});

it("the temporary store of a test needs no command", async () => {
  const { app } = await begin("sqlite", "postgres");
  await using service = await startCairn();
  const cairn = new Cairn({ url: service.url });
  const pool = new pg.Pool({ connectionString: app.url });
  onTestFinished(() => pool.end());
  const queue = await cairn.queue("orders").declare();
  await using db = await withPostgres(cairn, pool, { recoverEverySeconds: 0 });
  await db.transaction((tx) => tx.schedule(queue, "t", "a", { inSeconds: HOURS }));
  expect(await queue.timer("t")).toBeDefined();
});
