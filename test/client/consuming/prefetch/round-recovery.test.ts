// tags: slow
/** What a recovery does with the round of a consumer that has died, or slept. */
import { fork } from "node:child_process";
import { once } from "node:events";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { Background } from "../../../../client/src/coordinator/background.ts";
import { newGtrid, RECOVERED_AFTER_MS } from "../../../../client/src/coordinator/branch.ts";
import { withByte, xidOf } from "../../../../client/src/xid-format.ts";
import { sampleOf } from "../../../support/suite/size.ts";
import { partsOf } from "../../support/crowd.ts";
import { useInlineService } from "../../support/inline-service.ts";
import { makeJobsQuick, roundIn } from "../../support/quick-jobs.ts";
import { RECOVERING } from "../../support/rounds.ts";
import { type aMinuteLater, down, insert, intercept, type Shop, useShops } from "../../support/shop.ts";
import { driver } from "../../support/sql/database.ts";

const service = useInlineService();
const newShop = useShops(service);

const LEASE_SECONDS = 600;
const DAY_MS = 86_400_000;
const EXPIRED_TOKEN = { code: "unauthorized", detail: "the token has expired", retryable: false };

const numbers = (count: number) => Array.from({ length: count }, (_, number) => number);

/** The tests move the service's clock by far more than `aMinuteLater` would. */
const muchLater: typeof aMinuteLater = ({ path, pass }) =>
  path === "/dtx" &&
  pass().then(({ body }) => new Response(body, { headers: { date: new Date(Date.now() + DAY_MS).toUTCString() } }));

/** Leaves a round of six jobs as a crash would. The first has committed. */
async function crashedRound(shop: Shop, early: number) {
  const db = await shop.open({}, undefined, await shop.newCairn({ retryForMs: 0 }));
  const [databaseId] = await shop.column("select id from cairn_databases");
  const queue = shop.cairn.queue(`q${crypto.randomUUID()}`);
  await queue.declare();
  await queue.sendAll(numbers(6).map((body) => ({ body })));
  const acquire = async (more = {}): Promise<{ deliveryId: string; deliveryCount: number; body: string }[]> => {
    const body = { maxMessages: 6, leaseSeconds: LEASE_SECONDS, ...more };
    return (await shop.call("POST", `/queues/${queue.name}/deliveries`, body)).deliveries;
  };
  const accept = (await acquire({ ahead: true })).map(({ deliveryId }) => deliveryId);
  const pack = withByte(newGtrid(String(databaseId)), accept.length);
  await shop.call("POST", `/dtx/${xidOf(pack)}/prepare`, { accept, parts: accept.map(() => [1, []]), early });
  const recordOf = (part: number) =>
    `insert into cairn_transactions (gtrid, outcome) values ('${withByte(pack, part)}', 'committed')`;
  await shop.admin.query(recordOf(0));
  return {
    db,
    recordOf,
    parts: partsOf(xidOf(pack)),
    /** By job that is left: how many attempts it has used. */
    async attempts() {
      await service.advanceTime(LEASE_SECONDS + 1);
      return Object.fromEntries((await acquire()).map(({ body, deliveryCount }) => [body, deliveryCount - 1]));
    },
  };
}

describe("a recovery counts an attempt only for the jobs of a round that may have started", () => {
  const firstTwo = { 1: 1, 2: 1, 3: 0, 4: 0, 5: 0 };

  it("in each round, with commits between them, and across the pages of the listing", async () => {
    const shop = await newShop();
    const single = await crashedRound(shop, 1);
    const triple = await crashedRound(shop, 3);
    await shop.admin.query(triple.recordOf(2));
    let pages = 0;
    intercept(muchLater);
    const intercepted = globalThis.fetch;
    vi.stubGlobal("fetch", ((url, request) => {
      if (String(url).includes("cursor=")) pages++;
      return intercepted(String(url).replace("/dtx?", "/dtx?limit=2&"), request);
    }) satisfies typeof fetch);
    await single.db.recover().finally(vi.unstubAllGlobals);

    expect(pages).toBeGreaterThanOrEqual(5);
    expect(await single.attempts()).toEqual({ 1: 1, 2: 0, 3: 0, 4: 0, 5: 0 });
    expect(await triple.attempts()).toEqual({ 1: 1, 3: 1, 4: 1, 5: 0 });
    expect(shop.errors).toEqual([]);
  });

  it.each(numbers(5))("if a second recovery overtakes it after %i rollbacks", async (before) => {
    const shop = await newShop();
    const { db, attempts } = await crashedRound(shop, 2);
    const other = await shop.open();
    let rollbacks = 0;
    intercept((call) =>
      call.path.endsWith("/rollback") && rollbacks++ === before ? other.recover().then(call.pass) : muchLater(call),
    );
    await db.recover();

    expect(rollbacks).toBe(5 + (5 - before));
    expect([await attempts(), shop.errors]).toEqual([firstTwo, []]);
  });

  it.each([1, 4])("if an outage at part %i ends it, and another process goes on", async (part) => {
    const shop = await newShop();
    const { db, parts, attempts } = await crashedRound(shop, 2);
    const end = intercept((call) => (call.path === `/dtx/${parts[part]}/rollback` ? down() : muchLater(call)));
    await expect(db.recover()).rejects.toMatchObject({ retryable: true });
    end();
    intercept(muchLater);
    await (await shop.open()).recover();

    expect(await attempts()).toEqual(firstTwo);
  });

  it("if a frozen process keeps the commit record of a job open", async () => {
    const shop = await newShop();
    const { db, recordOf, attempts } = await crashedRound(shop, 2);
    const frozen = await shop.admin.connect();
    await frozen.query(`begin; ${recordOf(1)}`);
    intercept(muchLater);
    await db.recover().finally(() => frozen.query("rollback").finally(() => frozen.release()));
    await db.recover();

    expect([await attempts(), shop.errors]).toEqual([firstTwo, [expect.stringContaining("lock timeout")]]);
  });
});

describe("a consumer looks for abandoned rounds", () => {
  /** Returns the pauses before the looks that are planned, and a way to take the next look at once. */
  const watchLooks = () => {
    const planned = new Map<() => Promise<unknown>, number>();
    const { runLater } = Background.prototype;
    const spy = vi.spyOn(Background.prototype, "runLater").mockImplementation(function (this: Background, ms, work) {
      // That is the next recovery.
      if (ms > 600_000) return runLater.call(this, ms, work);
      planned.set(work, ms);
      return () => void planned.delete(work);
    });
    onTestFinished(() => spy.mockRestore());
    return { pauses: () => [...planned.values()], look: () => Promise.all([...planned.keys()].map((work) => work())) };
  };

  it("so that their jobs end within its lease, long before the next recovery", async () => {
    const shop = await newShop();
    const { pauses, look } = watchLooks();
    const db = await shop.open(RECOVERING);
    await db.recover();
    const { parts, attempts } = await crashedRound(shop, 2);
    const inDoubt = async (): Promise<unknown[]> =>
      (await shop.call("GET", "/dtx")).branches.filter(({ xid }: { xid: string }) => parts.includes(xid));
    await using _ = db.consume(shop.queue, () => {}, shop.quick);

    await look();
    expect(await inDoubt()).toHaveLength(6);
    // A round that was just too young at this look is found by the next one.
    expect(pauses()).toEqual([expect.toSatisfy((ms) => RECOVERED_AFTER_MS + 1_000 + ms < 30_000)]);
    intercept(muchLater);
    await look();
    expect(await inDoubt()).toEqual([]);
    expect([await attempts(), shop.errors]).toEqual([{ 1: 1, 2: 1, 3: 0, 4: 0, 5: 0 }, []]);
  });

  it("together with the others of its db, by their shortest lease, and only while it runs", async () => {
    const shop = await newShop();
    const { pauses } = watchLooks();
    const db = await shop.open(RECOVERING);
    const usual = db.consume(shop.queue, () => {}, shop.quick);
    const short = db.consume(shop.queue, () => {}, { ...shop.quick, leaseSeconds: 15 });
    expect(pauses()).toEqual([expect.toSatisfy((ms) => ms <= 3_000)]);
    await short.stop();
    expect(pauses()).toHaveLength(1);
    await usual.stop();
    expect(pauses()).toEqual([]);
  });
});

const crashes = [2, 3, 4].flatMap((maxDeliveries) => [1, 4].map((concurrency) => ({ concurrency, maxDeliveries })));

it.each(sampleOf(crashes, 3))(
  "a job that kills its process is the only dead letter of its round, with concurrency $concurrency and $maxDeliveries attempts",
  async ({ concurrency, maxDeliveries }) => {
    const shop = await newShop();
    const failed = shop.cairn.queue(`${shop.name}-failed`);
    await failed.declare();
    await shop.queue.change({ maxDeliveries, deadLetterQueue: failed.name });
    const others = numbers(24).map(String);
    await shop.queue.sendAll(others.toSpliced(14, 0, "crash").map((body) => ({ body })));
    const db = await shop.open();
    intercept(muchLater);
    const env = { ...process.env, CAIRN_URL: shop.url, SQL_SETTINGS: JSON.stringify(shop.settings) };
    const start = () => {
      const child = fork(new URL("../../support/crashing-round.ts", import.meta.url), [shop.name, `${concurrency}`], {
        env,
      });
      onTestFinished(() => void child.kill("SIGKILL"));
      return once(child, "close");
    };

    for (const attempt of numbers(maxDeliveries)) {
      expect(await start()).toEqual([null, "SIGKILL"]);
      const { branches } = await shop.call("GET", "/dtx");
      if (attempt === 0) expect(branches).toContainEqual(expect.objectContaining({ early: concurrency }));
      await shop.waitForLocks();
      await db.recover();
      await service.advanceTime(LEASE_SECONDS + 1);
    }
    db.consume(shop.queue, ({ body }, tx) => tx.query(insert, [body]), shop.quick);
    await shop.expectEmpty();

    await expect.poll(() => shop.bodiesOn(failed.name)).toContain("crash");
    expect([await shop.bodiesOn(failed.name), (await shop.items()).sort()]).toEqual([["crash"], others.toSorted()]);
  },
);

it("a consumer whose machine has slept for days commits no job of its round a second time", async () => {
  const shop = await newShop();
  const other = await shop.open();
  const jobs = numbers(10).map(String);
  await shop.queue.sendAll(jobs.map((body) => ({ body })));
  // Like the clock of `performance.now()` on a suspended machine, this one misses the sleep.
  onTestFinished(makeJobsQuick());
  let sleeping: Promise<void> | undefined;
  const sleep = async () => {
    await other.recover();
    // As the cleaning does after so long.
    await shop.admin.query("delete from cairn_transactions where outcome = 'aborted'");
    const { now } = Date;
    const clock = vi.spyOn(Date, "now").mockImplementation(() => now() + 3 * DAY_MS);
    onTestFinished(() => clock.mockRestore());
  };
  let hasRound = false;
  intercept((call) => {
    hasRound ||= roundIn(call.path, call.body) !== undefined;
    // A renewal would show that the leases are lost.
    if (call.path === "/deliveries/extend") return Promise.resolve(Response.json(EXPIRED_TOKEN, { status: 401 }));
    return muchLater(call);
  });
  const pool = shop.newPool();
  driver.around(pool, async (text, run) => {
    if (hasRound && /^begin/i.test(text)) sleeping ??= sleep();
    await sleeping;
    return run();
  });
  const db = await shop.open(RECOVERING, pool);
  db.consume(shop.queue, ({ body }, tx) => tx.query(insert, [body]), shop.quick);
  await shop.expectEmpty();

  await expect(sleeping).resolves.toBeUndefined();
  expect((await shop.items()).sort()).toEqual(jobs);
});
