// tags: slow nightly-on-mariadb nightly-on-mysql nightly-on-newest-postgres
/** What a recovery tells Cairn about the outbox, and what that costs. */
import { expect, it, onTestFinished, vi } from "vitest";
import { COUNTED_ROWS } from "../../../client/src/outbox/heartbeat.ts";
import { client } from "../../support/http/client.ts";
import { useHttpApi } from "../../support/http-api.ts";
import { outboxOf } from "../../support/steps/outboxes.ts";
import { isFull } from "../../support/suite/size.ts";
import { intercept, type Shop, useShops } from "../support/shop.ts";
import { byDialect, driver, isPostgres } from "../support/sql/database.ts";

const newShop = useShops(await useHttpApi());

const entryOf = async (shop: Shop) =>
  outboxOf(client(shop.url), String((await shop.column("select id from cairn_databases"))[0]));

function spiedPool(shop: Shop) {
  const statements: string[] = [];
  const pool = driver.around(shop.newPool(), (text, run) => {
    statements.push(text);
    return run();
  });
  return { pool, statements };
}

const isCount = (text: string) => text.includes(" as aside");

it("a recovery reports the rows with one statement, and with no call of its own", async () => {
  const shop = await newShop();
  const { pool, statements } = spiedPool(shop);
  const db = await shop.open({ outbox: true }, pool);
  await db.recover();
  const heartbeats: string[] = [];
  intercept(({ path, headers = {} }) => void heartbeats.push(`${path.split("/")[1]} ${headers["cairn-heartbeat"]}`));
  statements.length = 0;
  await db.recover();
  expect(statements.filter(isCount)).toHaveLength(1);
  const name = isPostgres ? `${shop.settings.database}.${shop.name}` : shop.name;
  expect(heartbeats).toEqual([
    "sessions undefined",
    `sessions name=${name}&waiting=0&setAside=0&more=false&oldestAgeSeconds=0`,
    "dtx undefined",
  ]);

  const past = byDialect({ postgres: "now() - interval '1 hour'", mysql: "utc_timestamp() - interval 1 hour" });
  await shop.admin.query(
    `insert into cairn_outbox (queue, body, created_at, set_aside)
     values ('missing', '1', '2001-01-01', 'wrong'), ('missing', '2', ${past}, null), ('missing', '3', '2999-01-01', null)`,
  );
  await db.recover();
  const entry = await entryOf(shop);
  expect(entry).toMatchObject({ name, waiting: 2, setAside: 1, more: false });
  expect(Math.floor(Number(entry?.oldestAgeSeconds) / 600)).toBe(6);
  expect(entry).not.toHaveProperty("relay");
});

it("heartbeats return after a count has failed", async () => {
  const shop = await newShop();
  let counts = 0;
  const pool = driver.around(shop.newPool(), (text, run) =>
    isCount(text) && counts++ === 0 ? Promise.reject(new Error("the database is restarting")) : run(),
  );
  const db = await shop.open({ outbox: true }, pool);
  await db.recover();
  expect(await entryOf(shop)).toBeUndefined();
  await db.recover();
  expect(await entryOf(shop)).toMatchObject({ waiting: 0 });
});

it.each(["2999-01-01", ...(isPostgres ? ["infinity", "-infinity"] : ["1000-01-01"])])(
  "a row from %s doesn't fail the heartbeat",
  async (time) => {
    const shop = await newShop();
    const db = await shop.open({ outbox: true });
    await shop.admin.query(`insert into cairn_outbox (queue, body, created_at) values ('missing', '1', '${time}')`);
    await db.recover();
    expect(await entryOf(shop)).toMatchObject({ waiting: 1 });
  },
);

it("the statement reads the same rows, however many wait", async () => {
  const shop = await newShop();
  const { pool, statements } = spiedPool(shop);
  const db = await shop.open({ outbox: true }, pool);
  await db.recover();
  const text = String(statements.find(isCount));
  const connection = await shop.admin[driver.connect]();
  onTestFinished(() => connection.release());
  const rows = (sql: string) => driver.rows(connection as never, sql);
  const digits =
    "(select 0 as n union all select 1 union all select 2 union all select 3 union all select 4 union all select 5 union all select 6 union all select 7 union all select 8 union all select 9)";
  const fill = (power: number) => {
    const tables = Array.from({ length: power }, (_, i) => `${digits} as d${i}`);
    return connection.query(`insert into cairn_outbox (queue, body) select 'missing', '1' from ${tables.join()}`);
  };
  /** The buffers on PostgreSQL, and the rows on MySQL. */
  const cost = byDialect({
    async postgres() {
      const plan = await rows(`explain (analyze, buffers, format json) ${text.replace("$1", "'public'")}`);
      const { Plan } = Object(plan[0]?.[0])[0];
      return Plan["Shared Hit Blocks"] + Plan["Shared Read Blocks"];
    },
    async mysql() {
      const reads = async () => Number((await rows("show session status like 'Handler_read_next'"))[0]?.[1]);
      const before = await reads();
      await rows(text);
      return (await reads()) - before;
    },
  });
  // The statistics of an outbox say that it is empty.
  const analyze = () =>
    connection.query(byDialect({ postgres: "analyze cairn_outbox", mysql: "analyze table cairn_outbox" }));
  await analyze();
  await fill(3);
  const ofFew = await cost();
  await fill(isFull ? 6 : 5);
  const stale = await cost();
  await analyze();
  expect(ofFew).toBeGreaterThan(5);
  // A larger index has a further level.
  expect(Math.max(stale, await cost())).toBeLessThanOrEqual(ofFew + 3);
  // The hand-over of so many rows would take long.
  intercept(({ path }) => path === "/dtx" && Promise.resolve(Response.json({}, { status: 403 })));
  await expect(db.recover()).rejects.toThrow();
  expect(await entryOf(shop)).toMatchObject({ waiting: COUNTED_ROWS, more: true });
  await connection.query("truncate table cairn_outbox");
});

it("only the handler of CairnRecovery promises a period", async () => {
  const shop = await newShop();
  const db = await shop.open({ outbox: true });
  await db.recoveryHandler();
  vi.stubEnv("CAIRN_RECOVERY_SECONDS", "1800");
  onTestFinished(() => void vi.unstubAllEnvs());
  await db.recover();
  const timed = await shop.open({ outbox: true, recoverEverySeconds: 30 });
  await timed.stop();
  expect(await entryOf(shop)).not.toHaveProperty("relay");
  await db.recoveryHandler();
  expect(await entryOf(shop)).toMatchObject({ relay: { periodSeconds: 1_800, silent: false } });
});

it.each(["fails", "waits for a lock"])("a recovery goes on without a heartbeat if the statement %s", async (fault) => {
  const shop = await newShop();
  const held = Promise.withResolvers<void>();
  let counts = 0;
  const pool = driver.around(shop.newPool(), (text, run) => {
    if (!isCount(text)) return run();
    counts++;
    return fault === "fails" ? Promise.reject(new Error("permission denied")) : held.promise.then(run);
  });
  const db = await shop.open({ outbox: true, databaseTimeoutMs: Number.POSITIVE_INFINITY }, pool);
  onTestFinished(() => held.resolve());
  await Promise.all([db.recover(), db.recover()]);
  expect([counts, await entryOf(shop)]).toEqual([1, undefined]);
});
