// tags: slow nightly-on-newest-postgres
/** What a program on PostgreSQL may rely on if it has never heard of the outbox. */
import { setTimeout as sleep } from "node:timers/promises";
import type pg from "pg";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import type { SendOptions } from "../../../client/src/index.ts";
import { Quiet } from "../../../client/src/outbox/quiet.ts";
import type { QueueSettings } from "../../../client/src/queues/queue.ts";
import { useInlineService } from "../support/inline-service.ts";
import { type Pace, setPace } from "../support/pace.ts";
import { down, insert, intercept, useShops } from "../support/shop.ts";
import { driver } from "../support/sql/database.ts";

const newShop = useShops(useInlineService());
const [plain, inGroup] = [{}, { group: "g" }];

/** The pool has one connection, for which a transaction and a hand-over compete. `bodies` asks another client than `queue` and `db` have. */
async function start(pace: Pace, settings: Partial<QueueSettings> = {}) {
  setPace(pace);
  const shop = await newShop(settings);
  const cairn = await shop.newCairn({ retryForMs: 0 });
  const pool = shop.newPool({ max: 1 });
  const statements: string[] = [];
  driver.around(pool, (text, run) => {
    statements.push(text);
    return run();
  });
  const db = await shop.open({}, pool, cairn);
  const sell = (item: string, options: SendOptions = {}, to = shop.name) =>
    db.transaction((tx) => tx.query(insert, [item]).then(() => tx.send(to, item, options)));
  const rows = () => shop.column("select body from cairn_outbox order by id");
  return { ...shop, queue: cairn.queue(shop.name), connection: cairn.connection, pool, db, sell, rows, statements };
}

/** A wait for a hand-over ends after a second, which a busy machine may exceed. */
function waitWithoutLimit() {
  const ordinary = globalThis.setTimeout;
  const later = (run: () => void, ms?: number, ...rest: []) => ordinary(run, ms === 1_000 ? 600_000 : ms, ...rest);
  vi.stubGlobal("setTimeout", Object.assign(later, ordinary));
  onTestFinished(() => void vi.unstubAllGlobals());
}

/** A caller that doesn't wait for a hand-over is then certain to overtake it. */
const slowDownHandOvers = () => intercept(({ path, pass }) => path.endsWith("/prepare") && sleep(200).then(pass));

describe.each([
  ["quiet", "a plain job", plain],
  ["quiet", "a job with a group", inGroup],
  ["busy", "a plain job", plain],
  ["busy", "a job with a group", inGroup],
] as const)("in a %s process, %s", (pace, _, options) => {
  it("fails its transaction if its queue is missing, or if this client has deleted it", async () => {
    const { queue, db, sell, items, rows } = await start(pace);
    await expect(sell("lost", options, "missing")).rejects.toMatchObject({ code: "not-found" });
    await sell("tea", options);
    await db.flush();
    await queue.delete();

    await expect(sell("lost", options)).rejects.toMatchObject({ code: "not-found" });
    expect([await items(), await rows()]).toEqual([["tea"], []]);
  });

  it("fails its transaction if its queue is full", async () => {
    const { db, sell, items, bodies } = await start(pace, { maxMessages: 3 });
    waitWithoutLimit();
    for (const item of "abc") await sell(item, options);
    await expect(sell("d", options)).rejects.toMatchObject({ code: "resource-limit-exceeded" });
    await db.flush();

    expect([await items(), await bodies()]).toEqual([[..."abc"], [..."abc"]]);
  });

  it("fails its transaction with a priority that a queue of another client would ignore", async () => {
    const { sell, items } = await start(pace);

    await expect(sell("lost", { ...options, priority: 9 })).rejects.toThrow("would have no effect");
    expect(await items()).toEqual([]);
  });

  it("is seen by the next call of its client", async () => {
    const { queue, sell } = await start(pace);
    waitWithoutLimit();
    slowDownHandOvers();
    await sell("tea", options);

    expect(await queue.counts()).toMatchObject({ available: 1 });
  });
});

it.each([plain, inGroup])("a script may end right after its commit, with %j", async (options) => {
  const { sell, bodies } = await start("quiet");
  waitWithoutLimit();
  slowDownHandOvers();
  await sell("tea", options);

  expect(await bodies()).toEqual(["tea"]);
});

it("a busy process doesn't wait for its hand-over, and asks Cairn about a queue only once", async () => {
  const { name, open, rows } = await start("busy");
  const db = await open();
  const paths: string[] = [];
  const { promise, resolve } = Promise.withResolvers<void>();
  intercept(({ path, pass }) => paths.push(path) > 0 && path.startsWith("/dtx") && promise.then(pass));
  waitWithoutLimit();
  for (const body of [1, 2, 3]) await db.transaction((tx) => tx.send(name, body));

  expect(await rows().finally(resolve)).toEqual(["1", "2", "3"]);
  expect(paths.filter((path) => path.startsWith("/queues"))).toEqual([`/queues/${name}/settings`]);
});

it("a busy process sends a large job straight to Cairn, unless it would pass a row", async () => {
  const { name, open, rows, bodies } = await start("busy");
  const db = await open();
  const large = "x".repeat(100_000);
  const send = (body: string) => db.transaction((tx) => tx.send(name, body));
  await send(large);
  expect(await rows()).toEqual([]);

  const { promise, resolve } = Promise.withResolvers<void>();
  intercept(({ path, pass }) => path.endsWith("/prepare") && promise.then(pass));
  await send("small");
  await send(large);
  expect(await rows().finally(resolve)).toHaveLength(2);
  await db.flush();
  expect(await bodies()).toEqual([large, "small", large]);
});

it("a row that Cairn refuses makes no later call wait for a hand-over", async () => {
  const { admin, queue, connection, sell, errors } = await start("busy");
  await admin.query("insert into cairn_outbox (queue, body) values ('missing', '1')");
  waitWithoutLimit();
  await sell("tea");
  await queue.counts();

  expect([errors.join(), connection.relays.size]).toEqual([expect.stringContaining("wait in the outbox"), 0]);
});

it("an abort ends a transaction that waits for the look-up of its queue", async () => {
  const { name, db, items } = await start("busy");
  const aborting = new AbortController();
  intercept(({ path, pass }) => {
    if (path.endsWith("/settings")) aborting.abort(new Error("too slow"));
    return pass();
  });
  const running = db.transaction((tx) => tx.query(insert, ["lost"]).then(() => tx.send(name, "lost")), {
    signal: aborting.signal,
  });

  await expect(running).rejects.toThrow("too slow");
  expect(await items()).toEqual([]);
});

describe("while Cairn is down", () => {
  it.each([
    ["busy", plain],
    ["quiet", inGroup],
  ] as const)("a %s process commits a job with %j", async (pace, options) => {
    const { db, sell, both } = await start(pace);
    const end = intercept(down);
    await sell("tea", options);
    end();
    await db.flush();

    expect(await both()).toEqual([["tea"], ["tea"]]);
  });

  it("only the first plain job of a quiet process fails", async () => {
    const { db, sell, both } = await start("quiet");
    const end = intercept(down);
    await expect(sell("lost")).rejects.toMatchObject({ code: "unavailable" });
    await sell("tea");
    end();
    await db.flush();

    expect(await both()).toEqual([["tea"], ["tea"]]);
  });
});

describe("the rows and the COMMIT", () => {
  it("are one request, whose text has no body", async () => {
    const { db, sell, statements, bodies } = await start("busy");
    statements.length = 0;
    await sell("secret");
    await db.flush();

    expect(statements.slice(0, 3)).toEqual([
      "begin",
      insert,
      expect.stringMatching(/^with [^;]* insert into \S+cairn_outbox [^;]*; commit$/),
    ]);
    expect([statements.filter((text) => /secret|InNlY3Jl/.test(text)), await bodies()]).toEqual([[], ["secret"]]);
  });

  it.each(["discard all", "deallocate all"])("are prepared again after %s", async (text) => {
    const { db, pool, sell, bodies } = await start("busy");
    for (const item of "abc") await sell(item).then(() => pool.query(text));
    await db.flush();

    expect(await bodies()).toEqual([..."abc"]);
  });

  it("pass a tracer that expects a text and a promise, and that adds a comment", async () => {
    const { name, open, newPool, bodies } = await start("busy");
    const pool = newPool().on("connect", (client) => {
      const query = client.query.bind(client) as (text: string, values?: unknown[]) => Promise<pg.QueryResult>;
      const traced = (text: string, values?: unknown[]) =>
        query(text.concat(" /* traced */"), values).finally(() => {});
      Object.assign(client, { query: traced });
    });
    const db = await open({}, pool);
    await db.transaction((tx) => tx.send(name, "tea"));
    await db.flush();

    expect(await bodies()).toEqual(["tea"]);
  });

  it("commit nothing if the insert fails, and say so with the database's own error", async () => {
    const { name, admin, db, sell, both } = await start("busy");
    await sell("tea");
    await db.flush();
    const other = await admin.connect();
    await other.query("begin; lock table cairn_outbox in share mode");
    const running = db.transaction(async (tx) => {
      await tx.query("select set_config('lock_timeout', '10', true)");
      await tx.query(insert, ["lost"]);
      await tx.send(name, "lost");
    });
    const error = await running.catch((failure) => failure).finally(() => other.release(true));
    await sell("milk");
    await db.flush();

    expect(error).toMatchObject({ code: "55P03", severity: "ERROR" });
    expect(await both()).toEqual(Array(2).fill(["tea", "milk"]));
  });
});

it.each<[string, SendOptions]>([
  ["a transaction", inGroup],
  ["a transaction", { key: "k" }],
  ["a handler", inGroup],
])("two processes keep the order of %s with %j, even if a commit in Cairn is slow", async (first, options) => {
  const { name, cairn, open, quick, db, sell, bodies } = await start("quiet");
  const source = await cairn.queue(`${name}-source`).declare();
  const other = await open();
  const [reached, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  onTestFinished(() => resumed.resolve());
  let isHolding = true;
  intercept(({ path, pass }) => {
    if (!isHolding || !(path.endsWith("/commit") || path.startsWith("/consumers/"))) return false;
    reached.resolve();
    return resumed.promise.then(pass);
  });
  if (first === "a handler") {
    await source.send("job");
    other.consume(source, (_, tx) => tx.send(name, "first", options), quick);
  } else void other.transaction((tx) => tx.send(name, "first", options));
  await reached.promise;
  isHolding = false;
  await sell("second", { group: options.key ?? "g" });
  await db.flush();
  resumed.resolve();

  await expect.poll(bodies).toEqual(["first", "second"]);
});

describe("a process is quiet", () => {
  /** Whether each of these transactions finds it so. */
  function run(quiet: Quiet, count: number, { fromMs = 0, takesMs = 1, pauseMs = 0 }) {
    return Array.from({ length: count }, (_, n) => {
      const startMs = fromMs + n * (takesMs + pauseMs);
      const isQuiet = quiet.isQuiet(startMs);
      quiet.note(startMs, startMs + takesMs);
      return isQuiet;
    });
  }

  it.each([1, 500])("for the first 20 transactions of a loop, if each takes %i ms", (takesMs) => {
    expect(run(new Quiet(), 30, { takesMs })).toEqual([...Array(20).fill(true), ...Array(10).fill(false)]);
  });

  it("as long as it pauses for 50 ms", () => {
    expect(run(new Quiet(), 1_000, { pauseMs: 50 })).not.toContain(false);
  });

  it("again about a second after a loop of any length", () => {
    const quiet = new Quiet();
    run(quiet, 10_000, {});

    expect([quiet.isQuiet(10_900), quiet.isQuiet(11_100)]).toEqual([false, true]);
  });
});
