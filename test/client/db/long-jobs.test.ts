// tags: nightly on-embedded nightly-on-mariadb
/** What is special to `db.consumeLong` and `db.longHandler`: the last step, and when it runs again. `consuming/life-cycle.test.ts` has the interruptions. */
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import type pg from "pg";
import { describe, expect, expectTypeOf, it, onTestFinished, vi } from "vitest";
import { type ConsumeOptions, type Message, Reject, RetryLater } from "../../../client/src/index.ts";
import type { LongHandler, PostgresOptions, Transaction } from "../../../client/src/postgres.ts";
import { useBenches } from "../support/benches.ts";
import { answer, eventOf, lateAnswer } from "../support/events.ts";
import { insert, intercept } from "../support/shop.ts";
import { allAdapters, plainAdapter } from "../support/sql/adapters.ts";
import { driver } from "../support/sql/database.ts";
import { postgresOnly } from "../support/sql/server.ts";
import { endOwnConnection, refuseCommits } from "../support/sql/statements.ts";
import { startWire } from "../sweep/wire.ts";

const { newShop, newBench } = useBenches();
const patiently = { waitSeconds: 100 };
type Tx = Transaction<pg.PoolClient>;

const conflict = () => Object.assign(new Error("a conflict"), driver.conflict);

/** A queue with one attempt and the job "a". `log` has an entry for each run of the slow work and of the step. */
async function withJob({ retryForMs = 30_000, pool = {} as pg.PoolConfig, postgres = {} as PostgresOptions } = {}) {
  const shop = await newShop({ maxDeliveries: 1 });
  const connections = shop.newPool({ user: await shop.createUser(), ...pool });
  const db = await shop.open(postgres, connections, await shop.newCairn({ retryForMs }));
  const log: string[] = [];
  await shop.queue.send("a", { key: "a" });
  return {
    ...{ ...shop, db, connections, log },
    outcome: () => shop.queue.outcome("a", patiently),
    start(
      step: (tx: Tx, runs: number) => unknown,
      work = (_: Message): unknown => undefined,
      options: ConsumeOptions = {},
    ) {
      const handler: LongHandler<unknown, Tx> = async (message) => {
        log.push("work");
        await work(message);
        return async (tx) => {
          log.push("step");
          await tx.query(insert, [message.body]);
          return step(tx, log.filter((entry) => entry === "step").length);
        };
      };
      const consumer = db.consumeLong(shop.queue, handler, {
        ...shop.quick,
        leaseSeconds: 600,
        keepResults: true,
        ...options,
      });
      onTestFinished(() => consumer.stop({ withinMs: 0 }));
    },
  };
}

describe.each([false, true])("with outbox: %s", (outbox) => {
  it.for(outbox ? [plainAdapter] : Object.keys(allAdapters))(
    "%s: the step's rows, sends and result commit with the job, and a lost connection repeats only the step",
    async (title) => {
      const shop = await newShop({ maxDeliveries: 1 });
      const { queue, cairn, name } = shop;
      const orm = await (allAdapters[title] as (typeof allAdapters)[string])(shop);
      const db = await shop.open<unknown>({ outbox }, orm.pool ?? orm.database);
      const next = cairn.queue(`${name}-next`);
      await next.declare();
      await queue.send("a", { key: "a" });
      const log: string[] = [];
      await using _ = db.consumeLong(
        queue,
        ({ body, signal }) => {
          log.push("work");
          return async (tx) => {
            await orm.add(tx.client, String(body));
            await tx.send(next, body);
            if (log.push("step") === 2) await shop.endConnections().then(() => sleep(150));
            return { isAborted: signal.aborted };
          };
        },
        { ...shop.quick, keepResults: true },
      );

      expect(await queue.outcome("a", patiently)).toEqual({ state: "done", value: { isAborted: false } });
      await expect.poll(() => shop.bodiesOn(next.name)).toEqual(["a"]);
      expect([log, await shop.items()]).toEqual([["work", "step", "step"], ["a"]]);
    },
  );
});

// Each ORM has its own words for a reset socket. Before a group's message enters the outbox, the client checks deferred constraints.
postgresOnly.it.for(Object.keys(allAdapters))(
  "%s: a reset between the step and the commit repeats only the step",
  async (title) => {
    const shop = await newShop({ maxDeliveries: 1 });
    await shop.refuseDuplicatesAtCommit();
    const wire = await startWire(shop.settings.port);
    onTestFinished(() => wire.close());
    const settings = { ...shop.settings, port: wire.port };
    const orm = await (allAdapters[title] as (typeof allAdapters)[string])({ ...shop, settings });
    const db = await shop.open<unknown>({ outbox: true }, orm.pool ?? orm.database);
    const next = shop.cairn.queue(`${shop.name}-next`);
    await next.declare();
    await shop.queue.send("a", { key: "a" });
    const log: string[] = [];
    wire.onStatement = (text, link) => {
      if (!text.includes("set constraints all immediate") || log.includes("reset")) return;
      log.push("reset");
      link.resetAtAnswer();
    };
    await using _ = db.consumeLong(
      shop.queue,
      ({ body }) => {
        log.push("work");
        return async (tx) => {
          log.push("step");
          await orm.add(tx.client, String(body));
          await tx.send(next, body, { group: "orders" });
        };
      },
      { ...shop.quick, keepResults: true },
    );

    expect(await shop.queue.outcome("a", patiently)).toMatchObject({ state: "done" });
    await expect.poll(() => shop.bodiesOn(next.name)).toEqual(["a"]);
    expect([log, await shop.items()]).toEqual([["work", "step", "reset", "step"], ["a"]]);
  },
);

it("more jobs work at once than the pool has connections, and none of them has one", async () => {
  const { queue, start, connections, log, items } = await withJob({ pool: { max: 1 } });
  const gate = Promise.withResolvers<void>();
  await queue.sendAll([..."bcdef"].map((body) => ({ body })));
  start(
    () => {},
    () => gate.promise,
    { concurrency: 6 },
  );
  await expect.poll(() => log).toEqual(Array(6).fill("work"));
  await connections.query("select 1");
  gate.resolve();
  await expect.poll(async () => (await items()).sort()).toEqual([..."abcdef"]);
});

describe("the last step", () => {
  it.for([
    [3, "done"],
    [4, "failed"],
  ] as const)("runs again after %i conflicts, and the job is %s", async ([conflicts, state]) => {
    const { start, outcome, log, items } = await withJob();
    start((_, runs) => (runs <= conflicts ? Promise.reject(conflict()) : undefined));
    expect(await outcome()).toMatchObject({ state });
    expect([log, await items()]).toEqual([["work", ...Array(4).fill("step")], state === "done" ? ["a"] : []]);
  });

  postgresOnly.it("runs again if the database fails between a conflict and the next attempt", async () => {
    const { start, outcome, log, connections } = await withJob();
    start((_, runs) => {
      if (runs > 1) return;
      const reset = Object.assign(new Error("read ECONNRESET"), { code: "ECONNRESET" });
      vi.spyOn(connections, "connect").mockRejectedValueOnce(reset as never);
      throw conflict();
    });
    expect([(await outcome()).state, log]).toEqual(["done", ["work", "step", "step"]]);
  });

  it.for([new Error("no milk"), new Reject("no milk")])("doesn't run again after its own error: %o", async (error) => {
    const { start, outcome, log, items, errors } = await withJob();
    start(() => Promise.reject(error));
    expect(await outcome()).toMatchObject({ state: "failed", reason: expect.stringContaining("no milk") });
    expect([log, await items(), errors]).toEqual([["work", "step"], [], ["no milk"]]);
  });

  it.for([
    ["a conflict", () => Promise.reject(conflict())],
    ["a lost connection", (tx: Tx) => tx.query(endOwnConnection)],
  ] as const)("repeats its whole job, uncounted, if it has changed the body before %s", async ([, fail]) => {
    const { open, queue, quick, items, errors } = await newShop({ maxDeliveries: 1 });
    await queue.send([..."abc"], { key: "a" });
    let rows = 0;
    const handler: LongHandler<string[], Tx> =
      ({ body }) =>
      async (tx) => {
        while (body.length > 0) {
          await tx.query(insert, [body.shift()]);
          if (++rows === 2) await fail(tx);
        }
      };
    await using _ = (await open()).consumeLong(queue.name, handler, { ...quick, keepResults: true });

    expect(await queue.outcome("a", patiently)).toMatchObject({ state: "done" });
    expect([await items(), errors.at(-1)]).toEqual([[..."abc"], expect.stringContaining("changed its message")]);
  });

  it.for([
    ["alone if only the slow work has changed the message", new (class Price {})(), "work step step"],
    ["with its job if the message can't be copied", () => {}, "work step work step"],
  ] as const)("runs again %s", async ([, added, expected]) => {
    const { start, outcome, log } = await withJob();
    start(
      (_, runs) => runs === 1 && Promise.reject(conflict()),
      ({ headers }) => Object.assign(headers, { added }),
    );
    expect([(await outcome()).state, log.join(" ")]).toEqual(["done", expected]);
  });

  it("can postpone its job, which uses up no delivery", async () => {
    const { start, outcome, log, errors } = await withJob();
    start((_, runs) => (runs === 1 ? Promise.reject(new RetryLater(0)) : undefined));
    expect(await outcome()).toMatchObject({ state: "done" });
    expect([log, errors]).toEqual([["work", "step", "work", "step"], []]);
  });

  it("waits for the end of an outage, during which the consumer takes no other job", async () => {
    const { start, outcome, log, errors, items, queue, refuseLogins } = await withJob({ retryForMs: 600_000 });
    let undo: (() => Promise<unknown>) | undefined;
    start(
      () => {},
      async () => {
        undo ??= await refuseLogins();
      },
      { concurrency: 2 },
    );
    await expect.poll(() => errors).toHaveLength(1);
    await queue.send("b");
    await sleep(2_500);
    expect(log).toEqual(["work"]);
    await undo?.();

    expect(await outcome()).toMatchObject({ state: "done" });
    await expect.poll(async () => (await items()).sort()).toEqual(["a", "b"]);
    expect([log.sort(), errors.length]).toEqual([["step", "step", "work", "work"], 1]);
  });

  it("is given up after retryForMs, which uses up no delivery", async () => {
    const { start, outcome, log, items } = await withJob({ retryForMs: 500 });
    start((tx, runs) => runs < 5 && log.lastIndexOf("work") === 0 && tx.query(endOwnConnection));
    expect(await outcome()).toMatchObject({ state: "done" });
    expect([log, await items()]).toEqual([["work", "step", "step", "work", "step"], ["a"]]);
  });

  it("doesn't run again after its prepare", async () => {
    const { start, outcome, log, items, endConnections } = await withJob();
    let prepares = 0;
    intercept(({ path, pass }) => path.endsWith("/prepare") && prepares++ === 0 && endConnections().then(pass));
    start(() => {});
    expect(await outcome()).toMatchObject({ state: "done" });
    expect([log, await items()]).toEqual([["work", "step", "work", "step"], ["a"]]);
  });

  it("commits nothing if its commit is refused", async () => {
    const { start, outcome, log, items, admin } = await withJob();
    await admin.query(refuseCommits());
    start(() => {});
    expect(await outcome()).toMatchObject({ state: "failed" });
    expect([log, await items()]).toEqual([["work", "step"], []]);
  });

  it("doesn't begin after the signal has aborted", async () => {
    const { start, outcome, log, queue, errors } = await withJob();
    start(
      () => {},
      ({ signal }) => Promise.all([once(signal, "abort"), queue.cancelJob("a")]),
      { leaseSeconds: 6 },
    );
    expect(await outcome()).toMatchObject({ cancelled: true });
    expect([log, errors]).toEqual([["work"], []]);
  });

  it("can't be replaced by a transaction of the handler, whose rows the error doesn't deny", async () => {
    const { db, queue, quick, errors, items } = await withJob();
    await using _ = db.consumeLong(queue, () => db.transaction((tx) => tx.query(insert, ["a"])) as never, quick);
    await expect.poll(() => errors).toEqual([expect.stringContaining("db.transaction(), stays committed")]);
    expect(await items()).toEqual(["a"]);
  });

  it.for([undefined, "text", { rows: [] }])("must be a function, not %j", async (value) => {
    const { db, queue, quick, outcome } = await withJob();
    expectTypeOf<() => Promise<string>>().not.toExtend<Parameters<typeof db.consumeLong>[1]>();
    await using _ = db.consumeLong(queue, (async () => value) as never, { ...quick, keepResults: true });
    expect(await outcome()).toMatchObject({
      state: "failed",
      reason: expect.stringContaining("instead of its last step"),
    });
  });
});

describe("handlerTimeoutSeconds", () => {
  it("lets the last step of a late handler commit, unless that handler has read its signal", async () => {
    const { db, queue, quick, outcome, errors, items } = await withJob();
    await queue.change({ maxDeliveries: 2 });
    const work = async (message: Message) => {
      const signal = message.deliveryCount === 1 ? message.signal : undefined;
      await sleep(300);
      // A step that awaits nothing can't time out on a busy machine.
      return (tx: Tx) => void tx.query(insert, [signal?.aborted ? "half" : "whole"]);
    };
    await using _ = db.consumeLong(queue, work, { ...quick, handlerTimeoutSeconds: 0.2, retryDelaySeconds: 0 });
    expect([await outcome(), await items()]).toEqual([{ state: "done" }, ["whole"]]);
    expect(errors).toEqual([expect.stringContaining("took more than 0.2 s")]);
  });

  it("doesn't cover the wait for a connection", async () => {
    const { db, queue, quick, outcome, connections, errors } = await withJob({ pool: { max: 1 } });
    const taken = await connections[driver.connect]();
    const work = () => {
      setTimeout(() => taken.release(), 1_500);
      return () => "written";
    };
    await using _ = db.consumeLong(queue, work, { ...quick, keepResults: true, handlerTimeoutSeconds: 0.5 });
    expect([await outcome(), errors]).toEqual([{ state: "done", value: "written" }, []]);
  });
});

describe("a pushed function", () => {
  it("answers for each job, and repeats only a step", async () => {
    const shop = await withJob();
    await shop.queue.send("b");
    const log: string[] = [];
    const handler = shop.db.longHandler<string>(({ body }) => {
      if (log.push(`work ${body}`) > 1) throw new Error("no milk");
      return (tx) => (log.push(`step ${body}`) === 2 ? tx.query(endOwnConnection) : tx.query(insert, [body]));
    });
    expect(await handler(await eventOf(shop))).toEqual(answer("b"));
    expect([log, await shop.items()]).toEqual([["work a", "step a", "step a", "work b"], ["a"]]);
  });

  const countsOf = async (shop: Parameters<typeof eventOf>[0]) =>
    (await eventOf(shop, false, 20)).Records.map((one) => one.messageId + one.attributes.ApproximateReceiveCount);

  it("begins no job that would lack a part of the timeout, and returns it uncounted", async () => {
    const shop = await withJob();
    await shop.queue.send("b");
    let leftMs = 600_000;
    const handler = shop.db.longHandler(({ body }) => {
      leftMs -= 60_000;
      return (tx) => tx.query(insert, [body]);
    });
    expect(await handler(await eventOf(shop), { getRemainingTimeInMillis: () => leftMs })).toEqual(answer("b"));
    expect([await shop.items(), await countsOf(shop)]).toEqual([["a"], ["b1"]]);
  });

  it("returns the waiting jobs while the first one still runs", async () => {
    const shop = await withJob();
    await shop.queue.send("b");
    const step = Promise.withResolvers<() => void>();
    const handler = shop.db.longHandler(() => step.promise);
    const answering = handler(await eventOf(shop), { getRemainingTimeInMillis: () => 30_000 });
    expect(await countsOf(shop)).toEqual(["b1"]);
    step.resolve(() => {});
    await answering;
  });

  it("doesn't count the timeout of a job that has waited for another", async () => {
    const shop = await withJob();
    await shop.queue.send("b");
    const event = await eventOf(shop);
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"], shouldAdvanceTime: true });
    onTestFinished(() => void vi.useRealTimers());
    const handler = shop.db.longHandler(async ({ body, signal }) => {
      if (body === "b") await Promise.all([once(signal, "abort"), vi.advanceTimersByTime(600_000)]);
      return () => {};
    });
    expect(await handler(event, { getRemainingTimeInMillis: () => 600_000 })).toEqual(answer("b"));
    expect(await countsOf(shop)).toEqual(["b1"]);
  });

  it("aborts a cancelled job that reports no progress, and leaves no timer", async () => {
    const shop = await withJob();
    const event = await eventOf(shop);
    vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] });
    onTestFinished(() => void vi.useRealTimers());
    const step = vi.fn();
    const handler = shop.db.longHandler(async ({ signal }) => {
      await shop.queue.cancelJob("a");
      vi.advanceTimersByTime(10_000);
      await once(signal, "abort");
      shop.log.push(signal.reason.name);
      return step;
    });
    expect(await handler(event)).toEqual(answer(""));
    expect([shop.log, step.mock.calls, shop.errors, vi.getTimerCount()]).toEqual([["JobCancelledError"], [], [], 0]);
  });

  it("aborts the slow work before its own timeout, which counts, and runs no step", async () => {
    const shop = await withJob();
    const step = vi.fn();
    const handler = shop.db.longHandler(({ signal }) => once(signal, "abort").then(() => step));
    expect(await handler(await eventOf(shop), { getRemainingTimeInMillis: () => 2_500 })).toEqual(lateAnswer("a", "a"));
    expect([step.mock.calls, shop.errors]).toEqual([[], [expect.stringContaining("push.timeoutSeconds")]]);
  });
});

postgresOnly.it.for(["consumeLong", "longHandler"])(
  "DynamoDB: %s commits its writes and its result",
  async (method) => {
    const { queue, start, expectEnd } = await newBench(`DynamoDB: ${method}`);
    await queue.send("a", { key: "a" });
    start((_, { write }) => write() && "written", { keepResults: true });
    expect(await queue.outcome("a", patiently)).toEqual({ state: "done", value: "written" });
    await expectEnd("a");
  },
);

postgresOnly.it("an attempt fails if the handler of another consumer returns a function", async () => {
  const { db, queue, quick, outcome } = await withJob();
  await using _ = db.consume(queue, () => () => {}, { ...quick, keepResults: true, maxDeliveries: 1 });
  expect(await outcome()).toMatchObject({ state: "failed", reason: expect.stringContaining("consumeLong") });
});
