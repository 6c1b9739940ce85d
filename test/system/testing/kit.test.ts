/** `testCairn` on a client of `pg`. The other drivers and the ORMs pass the same suite in `adapters.test.ts`. */
import knex from "knex";
import pg from "pg";
import { beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { fromKnex } from "../../../client/src/databases/postgres/adapters/knex.ts";
import { outsideTransaction } from "../../../client/src/index.ts";
import { outboxOf, tables } from "../../../client/src/postgres.ts";
import { openCairn } from "../../../local/index.ts";
import { testCairn } from "../../../local/testing/index.ts";
import { usePostgres } from "../../support/postgres.ts";
import { itInRelease } from "../../support/suite/release-only.ts";
import { kitSuite, type Stage } from "./suite.ts";

const postgres = usePostgres();

beforeAll(() =>
  postgres.pool.query(`create table orders (id serial, item text); ${tables("own")} create role visitor`),
);

async function begin() {
  const client = await postgres.pool.connect();
  await client.query("begin");
  onTestFinished(() => client.query("rollback").then(() => client.release()));
  return client;
}

describe("without an outbox", () =>
  kitSuite(async (test) => {
    const tx = await begin();
    await test({
      ...(testCairn(tx) as unknown as Stage),
      tx,
      add: (_, item) => tx.query("insert into orders (item) values ($1)", [item]),
      nested: (_, work) => tx.query("savepoint part").then(() => work(tx).catch(() => tx.query("rollback to part"))),
    });
  }));

it("has the jobs of SQL and of outboxOf, and none of another test or a seed", async () => {
  const [own, other] = [await begin(), await begin()];
  const { db, runJobs } = testCairn(own, { schema: "own" });
  const insert = (body: string) => `insert into own.cairn_outbox (queue, body) values ('mails', '"${body}"')`;
  db.consume("mails", ({ body }) => body);
  await own.query(insert("trigger"));
  await postgres.pool.query(insert("seed"));
  await testCairn(other, { schema: "own" }).cairn.queue("mails").send("other");
  await outboxOf(own, { schema: "own" }).send("mails", "sender");

  expect((await runJobs()).map(({ value }) => value)).toEqual(["trigger", "sender"]);
});

it("one cairn serves many tests, which may change their role", async () => {
  let client: pg.PoolClient;
  const { cairn, runJobs } = testCairn(() => client);
  const mails = await cairn.queue("mails").declare();
  mails.consume(() => {});

  for (const body of [1, 2]) {
    client = await begin();
    await mails.send(body);
    await client.query("set local role visitor");
    expect(await runJobs()).toMatchObject([{ body }]);
    await mails.send("left behind");
  }
});

it("an inner transaction leaves the timers of the outer one", async () => {
  const { db, sentJobs } = testCairn(await begin());
  await db.transaction(async (tx) => {
    await tx.schedule("mails", "outer", 1, { inSeconds: 1 });
    await outsideTransaction(() => db.transaction((inner) => inner.schedule("mails", "inner", 2, { inSeconds: 1 })));
  });

  expect(await sentJobs()).toMatchObject([{ body: 2 }, { body: 1 }]);
});

describe("a mistake gets an error that says what to write:", () => {
  it("a pool, or an ORM without its adapter", () => {
    for (const given of [postgres.pool, knex({ client: "pg" }), undefined])
      expect(() => testCairn(given as never)).toThrow("not a pool or the ORM itself");
  });

  it("a connection outside a transaction, on which nothing is then committed", async () => {
    const client = await begin();
    const { cairn } = testCairn(client, { schema: "own" });
    await client.query("rollback");

    await expect(cairn.queue("late").send(1)).rejects.toThrow("run BEGIN on its connection first");
    expect((await client.query("select from own.cairn_outbox where queue = 'late'")).rowCount).toBe(0);
  });

  it("a job without a handler", async () => {
    const { cairn, db, runJobs, sentJobs } = testCairn(await begin());
    db.consume("mails", () => {});
    await db.consume("stopped", () => {}).stop();
    await cairn.queue("stopped").send(1);
    await cairn.queue("mails").send(2);

    await expect(runJobs()).rejects.toThrow("queue stopped has a job and no handler: call consume()");
    expect(await runJobs({ queues: ["mails"] })).toMatchObject([{ body: 2 }]);
    expect(await sentJobs("stopped")).toMatchObject([{ body: 1 }]);
  });

  itInRelease("a job that sends itself for ever", async () => {
    const { cairn, db, runJobs } = testCairn(await begin());
    db.consume("loop", (_, tx) => tx.send("loop", 1));
    await cairn.queue("loop").send(1);

    expect(await runJobs({ limit: 3 })).toHaveLength(3);
    await expect(runJobs()).rejects.toThrow("write runJobs({ limit })");
  });

  itInRelease("transactions that wait for each other", async () => {
    const { db } = testCairn(await begin());
    const { promise, resolve } = Promise.withResolvers<void>();
    const first = db.transaction(() => promise);

    await expect(db.transaction(() => resolve())).rejects.toThrow("await one after the other");
    resolve();
    await first;
  });

  it("a wait for a result, and other calls that need a service", async () => {
    const { cairn, db } = testCairn(await begin());
    const mails = cairn.queue("mails");
    await mails.send(1, { key: "a" });

    await expect(mails.outcome("a", { waitSeconds: 600 })).rejects.toThrow("To get a result, call runJobs()");
    const calls = [() => mails.job("a"), () => mails.counts(), () => mails.deliveries(), () => db.outbox()];
    for (const call of [
      ...calls,
      () => mails.cancelJob("a"),
      () => db.within(undefined as never).send(mails, 1, { cohort: { id: "a" } }),
    ])
      await expect(Promise.try<unknown, []>(call)).rejects.toThrow(/testCairn has no service|cohort/);
  });

  it("what the real client refuses", async () => {
    const { cairn, db, runJobs } = testCairn(await begin());
    const mails = cairn.queue("mails");
    db.consume(mails, () => () => {});

    await expect(db.transaction(() => mails.send(1))).rejects.toThrow("write tx.send(queue, body)");
    await expect(db.transaction(async () => await db.transaction(() => {}))).rejects.toThrow("use a savepoint to nest");
    await expect(mails.send(1, { delay: 5 } as never)).rejects.toThrow('no field "delay"');
    await expect(mails.schedule("a", 1, { cron: "61 * * * *" })).rejects.toThrow("cron");
    await mails.send(1);
    await expect(runJobs()).rejects.toThrow("use db.consumeLong()");
    await expect(runJobs({ limit: 0 })).rejects.toThrow("limit must be an integer from 1");
  });

  it("what the real service or a real consumer refuses", async () => {
    const { cairn, db } = testCairn(await begin());
    const mails = await cairn.queue("mails").declare({ maxDeliveries: Infinity, rateLimit: null, paused: undefined });

    await expect(mails.declare({ maxRetries: 1 } as never)).rejects.toThrow("maxRetries is not a known field");
    await expect(db.transaction((tx) => tx.schedule(mails, "a", 1, { cron: "61 * * * *" }))).rejects.toThrow("cron");
    expect(() => mails.consume(() => {}, { retries: 1 } as never)).toThrow("a consumer has no option");
    expect(() => db.consume(mails, () => {}, { maxDeliveries: 0 })).toThrow("maxDeliveries must be");
    expect(() => db.consumeBatch(mails, () => {}, { batchSize: 0 })).toThrow("batchSize must be");
  });

  it("a commit through the client", async () => {
    const { db } = testCairn(await begin());

    await expect(db.transaction((tx) => tx.client.query("commit"))).rejects.toThrow("Let nothing commit it");
  });

  it("openCairn on a test's transaction", async () => {
    const orm = knex({ client: "pg", connection: postgres.url });
    const trx = await orm.transaction();
    onTestFinished(() => trx.rollback().then(() => orm.destroy()));
    const direct = new pg.Pool({ connectionString: postgres.url });
    const options = { allowFsyncOff: true, log() {} };

    await expect(openCairn((await begin()) as never, options)).rejects.toThrow("testCairn");
    await expect(openCairn(trx as never, options)).rejects.toThrow("testCairn");
    await expect(openCairn(fromKnex(trx), options)).rejects.toThrow("testCairn");
    await expect(openCairn(fromKnex(trx), { ...options, direct })).rejects.toThrow("testCairn");
  });
});
