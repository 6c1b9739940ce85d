// tags: slow nightly-on-embedded nightly-on-mariadb
/** The defaults of a queue in each kind of handler, and with each ORM. */
import { afterEach, expect, it, onTestFinished, vi } from "vitest";
import { fromKysely } from "../../../client/src/databases/postgres/adapters/kysely.ts";
import { fromPrisma } from "../../../client/src/databases/postgres/adapters/prisma.ts";
import { PoolLimit } from "../../../client/src/databases/sql/pool-limit.ts";
import { Cairn, type Message, outsideTransaction, Reject } from "../../../client/src/index.ts";
import { nextTurn } from "../../../client/src/waiting.ts";
import { databaseKinds, hang, longKinds, plainKinds, some, useBenches } from "../support/benches.ts";
import { newPrisma } from "../support/prisma.ts";
import { insert, intercept, type Shop } from "../support/shop.ts";
import { allAdapters } from "../support/sql/adapters.ts";
import { isPostgres } from "../support/sql/database.ts";
import { watchWarnings } from "../support/warnings.ts";

const { newBench, newShop } = useBenches();

afterEach(() => void vi.restoreAllMocks());

/** A handler calls the result at its start. That returns the timers of its warning and its timeout, which it can fire early. */
function spyOnTimers() {
  const { mock } = vi.spyOn(globalThis, "setTimeout");
  let seen = 0;
  return () => {
    const newest = mock.calls.slice(seen);
    seen = mock.calls.length;
    const own = newest.filter(([act]) => /CAIRN_SLOW_HANDLER|HandlerTimeoutError/.test(String(act)));
    return {
      seconds: own.map(([, ms]) => Number(ms) / 1_000),
      fire: () => nextTurn().then(() => own.map(([act]) => act())),
    };
  };
}

/** Another client declares the queue, so the consumer learns of that only from its deliveries. */
async function newDeclared(kind: string) {
  const bench = await newBench(kind);
  await new Cairn({ url: bench.service.url }).queue("work").declare({ maxDeliveries: 1, deadLetterQueue: "dead" });
  return bench;
}

it.each(some(databaseKinds, 0, 3))(
  "%s times out, fails on a last step, and remembers a job without its value",
  async (kind) => {
    const bench = await newDeclared(kind);
    const [warnings, timersOfCall] = [watchWarnings(), spyOnTimers()];
    let seconds: number[] = [];
    bench.start(async ({ body }, { write }) => {
      const timers = timersOfCall();
      await write();
      if (body === "step") return () => {};
      if (body === "good") return { passwordHash: "secret" };
      ({ seconds } = timers);
      return timers.fire().then(hang);
    });
    const outcomeOf = async (key: string) => {
      await bench.queue.send(key, { key });
      const { state, reason, value } = await bench.queue.outcome(key, { waitSeconds: 60 });
      return { state, reason, value };
    };

    expect(await outcomeOf("good")).toEqual({ state: "done" });
    expect(await outcomeOf("step")).toEqual({ state: "failed", reason: expect.stringContaining("consumeLong") });
    expect(await outcomeOf("hangs")).toEqual({
      state: "failed",
      reason: expect.stringContaining("HandlerTimeoutError"),
    });
    await bench.expectEnd(["good"], ["hangs", "step"]);
    expect(seconds).toEqual(bench.store === "SQL" ? [10, 900] : [900]);
    expect(warnings.text().includes("consumeLong")).toBe(bench.store === "SQL");
  },
);

const isLastStep = (kind: string): boolean => kind.endsWith("lastStep");

it.each(some(longKinds.filter(isLastStep), 0))("%s is ended after 15 minutes", async (kind) => {
  const bench = await newDeclared(kind);
  const timersOfCall = spyOnTimers();
  watchWarnings();
  bench.start(async (_, { write }) => {
    const timers = timersOfCall();
    await write();
    await timers.fire().then(hang);
  });
  await bench.queue.send("hangs", { key: "k" });

  const { reason } = await bench.queue.outcome("k", { waitSeconds: 60 });
  expect(reason).toContain("took more than 900 s");
  await bench.expectEnd([], ["hangs"]);
});

const unguardedKinds = [...plainKinds, ...longKinds.filter((kind) => !isLastStep(kind))];

it.each(some(unguardedKinds, 0, 4))("%s only gets a warning after 15 minutes", async (kind) => {
  const bench = await newDeclared(kind);
  const [warnings, timersOfCall] = [watchWarnings(), spyOnTimers()];
  bench.start((_, { write }) => timersOfCall().fire().then(write));
  await bench.queue.send("slow", { key: "k" });

  expect(await bench.queue.outcome("k", { waitSeconds: 60 })).toMatchObject({ state: "done" });
  await bench.queue.send("slower");
  await bench.expectEnd(["slow", "slower"]);
  expect(warnings.text().match(/has run for 15 minutes.*/g)).toEqual([expect.stringContaining('"key":"k"')]);
});

it("gives a queue from PUT the same defaults, and lets a consumer choose its timeout", async () => {
  const { queue, open, newPool, quick } = await newShop();
  const db = await open({}, newPool({ max: 2 }));
  const [limited, timersOfCall] = [vi.spyOn(PoolLimit.prototype, "during"), spyOnTimers()];
  const run = async (handlerTimeoutSeconds?: number) => {
    const seconds: number[] = [];
    await queue.send("job", { key: "k" });
    await using _ = db.consume(queue, () => seconds.push(...timersOfCall().seconds), {
      ...quick,
      handlerTimeoutSeconds,
    });
    return [(await queue.outcome("k", { waitSeconds: 60 })).state, ...seconds];
  };

  expect(await run()).toEqual(["done", 10, 900]);
  expect(limited).toHaveBeenCalled();
  expect(await run(3_600)).toEqual(["done", 10, 3_600]);
  expect(await run(Number.POSITIVE_INFINITY)).toEqual(["done", 10]);
});

const kyselyWithoutPool = async ({ newPool }: Shop) => {
  const { Kysely, PostgresDialect } = await import("kysely");
  return {
    pool: undefined,
    database: fromKysely(new Kysely({ dialect: new PostgresDialect({ pool: newPool() }) })) as never,
  };
};

it.each(Object.entries({ ...allAdapters, ...(isPostgres && { "Kysely without its pool": kyselyWithoutPool }) }))(
  "with %s, loses no job if one throws, one is rejected, one hangs, and ten use the pool",
  async (title, connect) => {
    const shop = await newShop();
    const { pool, database } = await connect(shop);
    const db = await shop.open<unknown>({}, pool ?? database);
    const limited = vi.spyOn(PoolLimit.prototype, "during");
    const queue = await shop.cairn.queue<string>(shop.name).declare({ maxDeliveries: 1 });
    const [warnings, timersOfCall] = [watchWarnings(), spyOnTimers()];
    const good = [..."0123456789"];
    await queue.sendAll([...good, "throws", "rejected", "hangs"].map((key) => ({ body: key, key })));
    const nine = Promise.withResolvers<void>();
    let started = 0;
    await using _ = db.consume(
      queue,
      async ({ body }, tx) => {
        const timers = timersOfCall();
        if (++started === 9) nine.resolve();
        await nine.promise;
        await outsideTransaction(() => db.transaction((second) => second.query("select 1")));
        await tx.query(insert, [body]);
        if (body === "throws") throw new Error("the provider is down");
        if (body === "rejected") throw new Reject("no such order");
        if (body === "hangs") await timers.fire().then(hang);
      },
      { ...shop.quick, concurrency: 13 },
    );

    await shop.expectEmpty();
    expect((await shop.items()).sort()).toEqual(good);
    expect((await shop.bodiesOn(`${shop.name}.dead-letters`)).sort()).toEqual(["hangs", "rejected", "throws"]);
    expect(limited).toHaveBeenCalledTimes(13);
    const causes = { throws: "the provider is down", rejected: "no such order", hangs: "900 s" };
    for (const [key, cause] of Object.entries(causes)) expect((await queue.outcome(key)).reason).toContain(cause);
    expect(warnings.codes().includes("CAIRN_POOL_SIZE_UNKNOWN")).toBe(title === "Kysely without its pool");
  },
);

it("shares the limit among all users of a pool", async () => {
  const { queue, open, newPool, quick, expectEmpty } = await newShop();
  const pool = newPool({ max: 2 });
  const [first, second] = [await open({}, pool), await open({}, pool)];
  await queue.declare();
  await queue.sendAll([{ body: 1 }, { body: 2 }]);
  const asked = vi.spyOn(PoolLimit.prototype, "during");
  const handler = async () => {
    await expect.poll(() => asked).toHaveBeenCalledTimes(2);
    await pool.query("select 1");
  };
  await using _one = first.consume(queue, handler, quick);
  await using _other = second.consume(queue, handler, quick);

  await expectEmpty();
});

it("works with a pool of one, whose place a handler loses at its timeout", async () => {
  const { queue, open, newPool, quick } = await newShop();
  const db = await open({}, newPool({ max: 1 }));
  await queue.declare({ maxDeliveries: 1 });
  await queue.sendAll(["hangs", "good"].map((key) => ({ body: key, key })));
  const handler = ({ body }: Message) => body === "hangs" && hang();
  await using _ = db.consume(queue, handler, { ...quick, concurrency: 2, handlerTimeoutSeconds: 0.05 });

  expect(await queue.outcome("good", { waitSeconds: 30 })).toMatchObject({ state: "done" });
});

it("takes no jobs for an extra round of transactions, unless they are long jobs", async () => {
  const { queue, open, newPool, quick, expectEmpty } = await newShop();
  const db = await open({}, newPool({ max: 3 }));
  await queue.declare();
  const asked: number[] = [];
  intercept(({ path, body }) => void (path.endsWith("/deliveries") && asked.push(JSON.parse(body).maxMessages)));
  await queue.send("job");
  const consumer = db.consume(queue, () => {}, { ...quick, concurrency: 6 });
  await expect.poll(() => asked.length).toBeGreaterThan(1);
  await consumer.stop();
  expect(asked.slice(0, 2)).toEqual([4, 3]);

  await queue.sendAll([..."123456"].map((body) => ({ body })));
  const all = Promise.withResolvers<() => void>();
  let started = 0;
  const long = () => {
    if (++started === 6) all.resolve(() => {});
    return all.promise;
  };
  await using _ = db.consumeLong(queue, long, { ...quick, concurrency: 6 });
  await expectEmpty();
});

it("gives no place to a job that was interrupted while it waited", async () => {
  const [limit, first, cancel] = [new PoolLimit(2), Promise.withResolvers<void>(), new AbortController()];
  const [cancelled, next] = [vi.fn(async () => {}), vi.fn(async () => {})];
  void limit.during(undefined, () => first.promise);
  const [failing, waiting] = [limit.during(cancel.signal, cancelled), limit.during(undefined, next)];
  cancel.abort(new Error("cancelled"));
  await expect(failing).rejects.toThrow("cancelled");
  expect(next).not.toHaveBeenCalled();
  first.resolve();
  await waiting;

  expect(cancelled).not.toHaveBeenCalled();
});

it.runIf(isPostgres)("lifts Prisma's limit of 5 s for handlers, and keeps one that the user has set", async () => {
  const { queue, name, settings, open, quick, expectEmpty } = await newShop();
  const { PrismaPg } = await import("@prisma/adapter-pg");
  const prisma = await newPrisma(new PrismaPg(settings, { schema: name }));
  onTestFinished(() => prisma.$disconnect());
  const { mock } = vi.spyOn(prisma._engine, "transaction");
  const timeoutWith = async (options?: object) => {
    const db = await open<unknown>({}, fromPrisma(prisma, { maxWait: 60_000, ...options }));
    await queue.send("job");
    let timeout = 0;
    await using _ = db.consume(queue, () => ({ timeout } = Object(mock.lastCall?.[2])), quick);
    await expectEmpty();
    return timeout;
  };

  expect(await timeoutWith()).toBeGreaterThan(86_400_000);
  expect(await timeoutWith({ timeout: 60_000 })).toBe(60_000);
});
