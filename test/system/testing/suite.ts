/** What `testCairn` does with every driver and ORM. Each test runs under fake timers, in a transaction that is rolled back. */
import { expect, it, onTestFinished, vi } from "vitest";
import { z } from "zod";
import { outsideTransaction } from "../../../client/src/index.ts";
import type { Transactions } from "../../../client/src/postgres.ts";
import type { TestCairn } from "../../../local/testing/index.ts";

/** A test's open transaction, on a database with the table `orders`. */
export interface Stage extends TestCairn<Transactions<unknown>> {
  readonly tx: unknown;
  /** With the ORM's own API. */
  add(tx: unknown, item: string): PromiseLike<unknown>;
  nested(tx: unknown, work: (inner: unknown) => Promise<void>): Promise<unknown>;
}

export type InTransaction = (test: (stage: Stage) => Promise<void>) => Promise<void>;

const ignore = () => {};

export function kitSuite(inTransaction: InTransaction): void {
  const test = (title: string, run: (stage: Stage & ReturnType<typeof lookAt>) => Promise<void>) =>
    it(title, () =>
      inTransaction(async (stage) => {
        onTestFinished(() => void vi.useRealTimers());
        // postgres.js writes with `setImmediate`.
        vi.useFakeTimers({ toNotFake: ["setImmediate", "clearImmediate", "nextTick", "queueMicrotask"] });
        await run({ ...stage, ...lookAt(stage) }).finally(() => vi.useRealTimers());
      }),
    );

  test("lists jobs and timers, and forgets what a rollback has undone", async (stage) => {
    const { cairn, db, tx: own, sentJobs, add, nested, items } = stage;
    const mails = await cairn.queue("mails").declare();
    const text = "'\\ ? $1 :a 😀";
    const at = new Date(Date.now() + 60_000);

    await db.transaction(async (tx) => {
      await add(tx.client, "tea");
      await tx.send(mails, text, { key: text, headers: { a: 1 } });
      await tx.schedule(mails, "moved", 1, { inSeconds: 5 });
      await nested(tx.client, async (inner) => {
        await add(inner, "undone");
        await tx.send(mails, "undone");
        await tx.schedule(mails, "undone", 0, { inSeconds: 5 });
        throw new Error("no");
      }).catch(ignore);
    });
    const failing = db.transaction(async (tx) => {
      await add(tx.client, "failed");
      await tx.send(mails, "failed");
      await tx.cancelTimer(mails, "moved");
      await tx.query("select nothing from nowhere");
    });
    await expect(failing).rejects.toThrow();
    expect(await sentJobs()).toMatchObject([{ body: text }, { timer: { key: "moved", inSeconds: 5 } }]);
    await nested(own, (inner) =>
      db
        .within(inner)
        .send(mails, "undone")
        .then(() => Promise.reject(new Error("no"))),
    ).catch(ignore);
    await db.within(own).send(mails, "within", { delaySeconds: 60, ttlSeconds: Infinity });
    await mails.send(new Uint8Array(100).fill(255), { at });
    await mails.schedule("moved", 2, { cron: "@daily" });
    await cairn.transaction((tx) => tx.publish("events", "paid", 3));

    expect(await sentJobs()).toEqual([
      { queue: "mails", body: text, options: { key: text, headers: { a: 1 } } },
      { queue: "mails", body: "within", options: { delaySeconds: 60 } },
      { queue: "mails", body: new Uint8Array(100).fill(255), options: { at, contentType: "application/octet-stream" } },
      { queue: "mails", body: 2, options: {}, timer: { key: "moved", cron: "@daily" } },
      { exchange: "events", routingKey: "paid", body: 3, options: {} },
    ]);
    expect(await items()).toEqual(["tea"]);
  });

  test("runs jobs and their followers through schema and handler", async ({ cairn, db, add, items, ...kit }) => {
    const orders = cairn.queue("orders", { schema: z.object({ on: z.coerce.date() }) });
    db.consume(orders, async ({ body }, tx) => {
      await add(tx.client, body.on.toISOString());
      await tx.send("long", { on: body.on });
      return 7;
    });
    db.consumeLong<{ on: Date }>("long", ({ body }) => async (tx) => {
      await add(tx.client, typeof body.on);
      await Promise.all([tx.send("batch", "a"), tx.send("batch", "b")]);
    });
    db.consumeBatch("batch", async (all, tx) => tx.send("plain", all.map(({ body }) => body).join()));
    cairn.queue<string>("plain").consume(({ body }) => db.transaction(async (tx) => void (await add(tx.client, body))));
    await expect(orders.send({ on: "never" } as never)).rejects.toThrow("does not fit its schema");
    await db.transaction((tx) => tx.send(orders, { on: new Date(0) }));
    expect(await items()).toEqual([]);

    const ran = await kit.runJobs();

    expect(ran.map(({ queue }) => queue)).toEqual(["orders", "long", "batch", "batch", "plain"]);
    expect(ran[0]).toMatchObject({ body: { on: new Date(0) }, value: 7 });
    expect(await items()).toEqual(["1970-01-01T00:00:00.000Z", "string", "a,b"]);
    expect(await kit.sentJobs()).toEqual([]);
  });

  test("throws a handler's error, and keeps the other jobs", async ({ db, add, items, bodies, runJobs }) => {
    const error = new Error("no stock");
    db.consume<string>("orders", async ({ body }, tx) => {
      await add(tx.client, body);
      if (body === "milk") return;
      await tx.send("orders", "undone");
      throw error;
    });
    await db.transaction((tx) => Promise.all([tx.send("orders", "tea"), tx.send("orders", "milk")]));

    await expect(runJobs()).rejects.toBe(error);

    expect([await items(), await bodies()]).toEqual([[], ["milk"]]);
    await runJobs();
    expect(await items()).toEqual(["milk"]);
  });

  test("runs delayed jobs and timers only on request, the earliest first", async ({ cairn, db, bodies, runJobs }) => {
    const mails = cairn.queue("mails");
    db.consume(mails, async ({ body, timer }, tx) => {
      if (body === "paid") await tx.cancelTimer(mails, "reminder");
      return timer?.key;
    });
    await mails.schedule("yearly", "cron", { cron: "@yearly" });
    await mails.schedule("reminder", "cancelled", { inSeconds: 2 });
    await mails.send("paid", { delaySeconds: 1 });
    await mails.send("now");

    expect(await runJobs()).toMatchObject([{ body: "now" }]);
    expect(await runJobs({ delayed: true })).toMatchObject([{ body: "paid" }, { body: "cron", value: "yearly" }]);
    expect(await bodies()).toEqual(["cron"]);
    expect([await mails.cancelTimer("yearly"), await mails.cancelTimer("yearly")]).toEqual([true, false]);
  });

  test("runs a cohort's final job last", async ({ db, runJobs }) => {
    db.consume<number>("parts", async ({ body, cohort }, tx) => {
      if (body > 0) await tx.send("parts", body - 1, { cohort });
    });
    db.consume("reports", ({ afterCohort }) => afterCohort);
    await db.transaction(async (tx) => tx.send("parts", 2, { cohort: await tx.beginCohort("reports", "all") }));

    expect((await runJobs()).at(-1)).toMatchObject({ body: "all", value: { total: 3, done: 3, failed: 0 } });
  });

  test("keeps the application's statements from ending the test's transaction, or outliving their own", async (kit) => {
    const { db, add, items } = kit;
    await db.transaction((tx) => add(tx.client, "tea"));

    for (const text of ["commit", "rollback", "begin"])
      await expect(db.transaction((tx) => tx.query(text))).rejects.toThrow("use a savepoint to nest");
    const ended = await db.transaction((tx) => tx);
    await expect(ended.query("delete from orders")).rejects.toThrow("the transaction has ended");
    await db.transaction((tx) => tx.query("set transaction isolation level serializable"));

    expect(await items()).toEqual(["tea"]);
  });

  test("lets concurrent transactions take turns", async ({ db, add, items, bodies }) => {
    const sell = (item: string) =>
      db.transaction(async (tx) => {
        await add(tx.client, item);
        await tx.send("orders", item);
        if (item === "failed") throw new Error("no");
        if (item === "outer") await outsideTransaction(() => sell("inner"));
      });

    await Promise.allSettled(["failed", "tea", "failed", "outer"].map(sell));

    expect(await items()).toEqual(["tea", "outer", "inner"]);
    expect(await bodies()).toEqual(await items());
  });
}

const lookAt = ({ db, sentJobs }: Stage) => ({
  bodies: async () => (await sentJobs()).map(({ body }) => body),
  async items() {
    const result = await db.transaction((tx) => tx.query("select item from orders order by id"));
    // mysql2 answers with a list.
    return (result.rows ?? Object(result)[0]).map(({ item }) => item);
  },
});
