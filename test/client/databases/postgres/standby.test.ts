// tags: slow nightly-on-newest-postgres
/**
 * A real primary with a synchronous standby. A commit whose wait for the standby is interrupted is visible on the primary, and a
 * failover would lose it. So Cairn must learn of it only when the standby has it.
 */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import pg from "pg";
import { afterAll, describe, expect, it, onTestFinished } from "vitest";
import { fromPool } from "../../../../client/src/databases/postgres/adapters/pg.ts";
import type { PostgresOptions } from "../../../../client/src/databases/postgres/participant.ts";
import { Cairn } from "../../../../client/src/index.ts";
import { type Database, type Transaction, withPostgres } from "../../../../client/src/postgres.ts";
import { startPostgres, startStandby } from "../../../support/servers/postgres.ts";
import { aMinuteLater, down, intercept } from "../../support/calls.ts";
import { useInlineService } from "../../support/inline-service.ts";
import { orms } from "../../support/orms.ts";
import { insert, unhurried } from "../../support/shop.ts";

const service = useInlineService();
const primary = await startPostgres("fsync=off", "wal_sender_timeout=0");

/** The way of the log to the standby. While it is paused, commits wait. */
const fromPrimary = new Set<Socket>();
const link = createServer({ noDelay: true }, (near) => {
  const far = connect({ host: "127.0.0.1", port: primary.connection.port, noDelay: true });
  fromPrimary.add(far.on("data", (chunk) => near.write(chunk)).on("end", () => near.end()));
  near.pipe(far);
  for (const socket of [near, far]) socket.on("error", () => {});
});
await once(link.listen(0, "127.0.0.1"), "listening");
const viaLink = { ...primary.connection, port: (link.address() as AddressInfo).port };
const standby = await startStandby({ ...primary, connection: viaLink }, "fsync=off", "wal_receiver_timeout=0");
const resumeLink = (): void => {
  for (const socket of fromPrimary) socket.resume();
};
const pauseLink = (): void => {
  for (const socket of fromPrimary) socket.pause();
  onTestFinished(resumeLink);
};

const admin = new pg.Pool(primary.connection);
await admin.query("alter system set synchronous_standby_names = '*'");
await admin.query("select pg_reload_conf()");
afterAll(async () => {
  await admin.end();
  await Promise.all([standby.stop(), primary.stop()]);
  link.close();
});

const column = async (text: string) => (await admin.query({ text, rowMode: "array" })).rows.flat();
const WAITING = "from pg_stat_activity where wait_event = 'SyncRep'";
const untilCommitWaits = () => expect.poll(() => column(`select pid ${WAITING}`)).toHaveLength(1);

/** Ends the wait of a commit, which makes it visible. */
const interrupt = async (how: "cancel" | "terminate"): Promise<void> => {
  await untilCommitWaits();
  const [since] = await column(`select query_start::text, pg_${how}_backend(pid) ${WAITING}`);
  await expect.poll(() => column(`select query_start::text ${WAITING}`)).not.toContain(since);
};

const start = async () => {
  await expect.poll(() => column("select sync_state from pg_stat_replication")).toEqual(["sync"]);
  const name = `t${crypto.randomUUID().replaceAll("-", "")}`;
  await admin.query(`create schema ${name}; create table ${name}.orders (id serial, item text)`);
  const cairn = new Cairn({ url: service.baseUrl, retryForMs: 0 });
  const queue = cairn.queue<string>(name);
  await queue.declare();
  const settings = { ...primary.connection, options: `-c search_path=${name}` };
  const newPool = (): pg.Pool => {
    const pool = new pg.Pool({ ...settings, max: 1 });
    onTestFinished(() => (pool.ending ? undefined : pool.end()));
    return pool;
  };
  const open = async (options: PostgresOptions = {}, on: pg.Pool | Database<unknown> = newPool()) => {
    const all = { schema: name, recoverEverySeconds: 0, onError: () => {}, ...options };
    const db = await withPostgres(cairn, on as Database<unknown>, all);
    onTestFinished(() => db.stop({ withinMs: 1_000 }));
    return db;
  };
  const sell = async (tx: Transaction<unknown>): Promise<void> => {
    await tx.query(insert, ["coffee"]);
    await tx.send(name, "coffee");
  };
  const both = async () => [await column(`select item from ${name}.orders`), (await queue.stats()).available];
  return {
    ...{ name, settings, queue, newPool, open, sell, both },
    /** The row is visible, the client waits for a write of its own, and the message follows only when the standby has both. */
    async expectMessageAfterStandby(): Promise<void> {
      await untilCommitWaits();
      expect(await both()).toEqual([["coffee"], 0]);
      resumeLink();
      await expect.poll(both).toEqual([["coffee"], 1]);
    },
  };
};

describe.each(["cancel", "terminate"] as const)("after pg_%s_backend has ended the wait for the standby", (how) => {
  it.each(["pg", "knex"])("a transaction of %s waits again before it sends", async (title) => {
    const shop = await start();
    const orm = await orms[title]?.(shop as never);
    const db = await shop.open({}, orm?.pool ?? orm?.database);
    pauseLink();
    const selling = db.transaction(shop.sell, unhurried);
    await interrupt(how);

    await shop.expectMessageAfterStandby();
    await selling;
  });

  it("a consumer keeps its message until the standby has the handler's rows", async () => {
    const { name, queue, open, both } = await start();
    const db = await open();
    await queue.send("coffee");
    pauseLink();
    await using _ = db.consume(name, ({ body }, tx) => tx.query(insert, [body]), { waitSeconds: 1, onError() {} });
    await interrupt(how);
    await untilCommitWaits();
    expect(await queue.stats()).toMatchObject({ held: 1 });
    resumeLink();

    await expect.poll(() => queue.stats()).toMatchObject({ available: 0, leased: 0, held: 0 });
    expect(await both()).toEqual([["coffee"], 0]);
  });
});

it("a transaction that only sends, and whose connection ends during that wait, succeeds only when the standby has it", async () => {
  const { open, sell, both } = await start();
  const db = await open({ outbox: true });
  pauseLink();
  let hasEnded = false;
  const selling = db.transaction(sell).finally(() => {
    hasEnded = true;
  });
  await interrupt("terminate");
  await untilCommitWaits();
  expect([await both(), hasEnded]).toEqual([[["coffee"], 0], false]);
  resumeLink();

  await selling;
  await expect.poll(both).toEqual([["coffee"], 1]);
});

it("the messages of a transaction within another wait for the standby, too", async () => {
  const shop = await start();
  const [pool, outer] = [fromPool(shop.newPool()), await shop.newPool().connect()];
  onTestFinished(() => outer.release());
  let isNested = false;
  const transaction: typeof pool.transaction = (work, onConnect) => {
    if (!isNested) return pool.transaction(work, onConnect);
    isNested = false;
    return outer.query("begin; savepoint nested").then(() => work(outer));
  };
  const db = await shop.open({}, { transaction, query: pool.query } as Database<unknown>);
  isNested = true;
  await db.transaction(shop.sell);
  pauseLink();
  await Promise.all([outer.query("commit"), interrupt("cancel")]);

  await shop.expectMessageAfterStandby();
});

describe("what another process has left in doubt waits for the standby", () => {
  /** The link pauses when the recovery has taken its turn, which is a write, too. */
  it("in a recovery", async () => {
    const shop = await start();
    const [db, other] = [await shop.open(), await shop.open()];
    intercept(({ path }) => path.endsWith("/commit") && down());
    await db.transaction(shop.sell, unhurried);
    const listing = Promise.withResolvers<void>();
    intercept((call) => {
      if (call.path === "/dtx") listing.resolve();
      return aMinuteLater(call);
    });
    const recovering = other.recover();
    await listing.promise.then(pauseLink);

    await shop.expectMessageAfterStandby();
    await recovering;
  });

  it.each([
    ["a flush", 0],
    ["the next hand-over, with one connection", 1],
  ])("in %s", async (_, later) => {
    const shop = await start();
    const pool = shop.newPool();
    const [db, other] = [await shop.open({ outbox: true }, pool), await shop.open({ outbox: true })];
    const elsewhere = new Cairn({ url: service.baseUrl }).queue(`${shop.name}-other`);
    await elsewhere.declare();
    await other.transaction((tx) => tx.send(elsewhere, "first"));
    await other.flush();
    let commits = 0;
    const end = intercept(({ path }) => path.endsWith("/commit") && ++commits > 0 && down());
    await db.transaction(shop.sell);
    await expect.poll(() => commits).toBeGreaterThan(0);
    await db.stop({ withinMs: 0 });
    // Its next hand-over may have begun a write, which would wait for the standby, too.
    await pool.end();
    end();
    await admin.query(
      `insert into ${shop.name}.cairn_outbox (queue, body) select '${shop.name}-other', '1' from generate_series(1, ${later})`,
    );
    pauseLink();
    const flushing = other.flush();

    await shop.expectMessageAfterStandby();
    await flushing;
    expect(await elsewhere.stats()).toMatchObject({ available: 1 + later });
  });
});

it("only a look-up pays for the standby: transactions and hand-overs that succeed write no marker", async () => {
  const { name, open, sell, both } = await start();
  const processes = [await open({ outbox: true }), await open({ outbox: true })];
  await (await open()).transaction(sell, unhurried);
  for (const db of [...processes, ...processes]) await db.transaction(sell).then(() => db.flush());

  expect(await both()).toEqual([Array(5).fill("coffee"), 5]);
  expect(await column(`select distinct outcome from ${name}.cairn_transactions order by 1`)).toEqual([
    "committed",
    "sent",
  ]);
});
