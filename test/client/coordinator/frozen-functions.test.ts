// tags: slow nightly-on-mariadb
/** A function may be frozen as soon as its last call has returned, so no transaction may then be open, or begin. */
import { setTimeout as sleep } from "node:timers/promises";
import { beforeEach, expect, it, onTestFinished, vi } from "vitest";
import { FreezeGuard } from "../../../client/src/coordinator/freeze-guard.ts";
import { Cairn } from "../../../client/src/index.ts";
import { eventOf } from "../support/events.ts";
import { sendAsOther } from "../support/functions.ts";
import { useInlineService } from "../support/inline-service.ts";
import { orms } from "../support/orms.ts";
import { insert, intercept, useShops } from "../support/shop.ts";
import { startSilentWire } from "../support/silent-wire.ts";
import { type Around, driver } from "../support/sql/database.ts";
import { postgresOnly } from "../support/sql/server.ts";

const newShop = useShops(useInlineService());
beforeEach(() => {
  vi.stubEnv("AWS_LAMBDA_FUNCTION_NAME", "shop");
  return () => vi.unstubAllEnvs();
});

/** A function whose statements are recorded. Those that match `stallAt` are not sent during the test. */
async function start(options = {}) {
  const shop = await newShop();
  const seen = { statements: [] as string[], stallAt: undefined as RegExp | undefined };
  const ended = Promise.withResolvers<void>();
  const around: Around = (text, run) => {
    seen.statements.push(text);
    return seen.stallAt?.test(text) ? ended.promise.then(run) : run();
  };
  const db = await shop.open(
    { outbox: true, ...options },
    driver.around(shop.newPool(), around),
    new Cairn({ url: shop.url }),
  );
  // If the client has not closed the stalled connection, the clean-up would wait for it.
  onTestFinished(() => ended.resolve());
  const isFree = (table: string) =>
    expect.poll(() => shop.column(`select 1 from ${table} for update skip locked`)).toHaveLength(1);
  return { ...shop, shop, db, seen, isFree };
}

it("a hand-over that waits for Cairn at its deadline has no transaction", async () => {
  const { shop, db, name, bodies } = await start();
  const other = await shop.open({ outbox: true });
  const commits = Promise.withResolvers<void>();
  onTestFinished(() => commits.resolve());
  let waiting = 0;
  intercept(({ path, pass }) => path.endsWith("/commit") && ++waiting > 0 && commits.promise.then(pass));
  await sendAsOther(shop, 1, 5);
  await expect.poll(() => other.flush({ withinMs: 1_000 }).catch(() => waiting)).toBeGreaterThan(0);
  await db.transaction((tx) => tx.send(name, 2));
  await expect.poll(() => db.flush({ withinMs: 1_000 }).catch(() => waiting)).toBeGreaterThan(1);

  expect(await shop.column("select id from cairn_outbox_lock for update nowait")).toHaveLength(1);
  await expect.poll(() => shop.column("select id from cairn_outbox for update skip locked")).toHaveLength(1);
  commits.resolve();
  await other.flush();
  expect(await bodies()).toEqual([1, 2]);
});

it("a handler that is held up after its own code loses its connection", async () => {
  const { shop, db, queue, admin, seen, isFree, items } = await start({ databaseTimeoutMs: Number.POSITIVE_INFINITY });
  await admin.query("insert into orders (item) values ('coffee')");
  await queue.send("a");
  seen.stallAt = /insert into \S*cairn_transactions|^commit/;
  const endMs = performance.now() + 4_000;
  const handler = db.handler((_, tx) => tx.query("update orders set item = 'lost'"));
  await handler(await eventOf(shop), { getRemainingTimeInMillis: () => endMs - performance.now() });

  await isFree("orders");
  expect(await items()).toEqual(["coffee"]);
});

it("a recovery that has outlasted its call continues only in the next one", async () => {
  const { db, seen } = await start({ outbox: false, recoverEverySeconds: 30 });
  const list = Promise.withResolvers<void>();
  let isListing = false;
  intercept(({ path, pass }) => {
    isListing ||= path === "/dtx";
    return path === "/dtx" && list.promise.then(pass);
  });
  const sell = () => db.transaction((tx) => tx.query(insert, ["coffee"]));
  await expect.poll(() => sell().then(() => isListing)).toBe(true);
  const begun = () => seen.statements.filter((text) => /^(begin|start transaction)/.test(text)).length;
  const before = begun();
  list.resolve();
  await sleep(1_000);
  expect(begun()).toBe(before);

  await expect.poll(() => sell().then(() => seen.statements.some((text) => text.includes("decided_at <")))).toBe(true);
});

it("a call that begins while the last one waits for its open transaction keeps its own", async () => {
  const guard = new FreezeGuard(true);
  const close = vi.fn();
  const end = Promise.withResolvers<void>();
  const untilEnd = () => end.promise;
  const first = guard.call(async () => void guard.transaction(untilEnd, () => {}));
  // This timer was set before that of the guard's wait, so it fires first on any machine.
  await sleep(0);
  const second = guard.call(() => guard.transaction(untilEnd, close));
  await first;
  end.resolve();
  await second;

  expect(close).not.toHaveBeenCalled();
});

it("each method works after a call has returned", async () => {
  const { db, name, queue, quick, items, shop } = await start();
  await sendAsOther(shop, 1, 5);
  const internal = db as unknown as Record<"poll" | "setAsideRows" | "checkIdentity", () => Promise<unknown>>;
  expect(await db.outbox()).toMatchObject({ waiting: 1 });
  for (const method of ["poll", "setAsideRows", "checkIdentity"] as const) await internal[method]();
  for (const method of ["flush", "recover", "recoveryHandler", "takeAsOwn"] as const) await db[method]();
  expect(await db.resolveSetAside("send")).toBe(0);
  const handle = vi.fn().mockRejectedValueOnce(new Error("no milk"));
  const options = { ...quick, retryDelaySeconds: 0 };
  const consumer = db.consume(name, (_, tx) => Promise.all([handle(), tx.query(insert, ["coffee"])]), options);
  await expect.poll(items).toEqual(["coffee"]);
  await consumer.stop();
  await sendAsOther(shop, 2, 5);
  await db.stop();

  expect(await queue.stats()).toMatchObject({ available: 1 });
});

postgresOnly.it.each(["postgres.js", "drizzle on postgres.js"])(
  "with %s, a statement outside a transaction ends although the function reads no answer",
  async (title) => {
    const shop = await newShop();
    const wire = await startSilentWire(shop.settings.port);
    const orm = await orms[title]?.({ ...shop, settings: { ...shop.settings, port: wire.port } });
    onTestFinished(wire.cut);
    wire.next = { at: /insert into orders/, server: "executed" };
    orm?.database.query(undefined, insert, ["tea"]).catch(() => {});

    await expect.poll(shop.items).toEqual(["tea"]);
    await expect.poll(shop.activity).toEqual([]);
  },
);
