// tags: nightly
/** An application's tests of the real service. `system/packages/testing.test.ts` has the fake timers of the other runners. */
import pg from "pg";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { startCairn } from "../../../local/index.ts";
import { runService } from "../../../local/service.ts";
import { inMemory } from "../../../local/storage/memory.ts";
import { emptyCairn } from "../../../local/testing/index.ts";
import { usePostgres } from "../../support/postgres.ts";
import { open, serviceFor, WAYS } from "../embedded/opening.ts";

const postgres = usePostgres();
let databases = 0;

async function newPool(environment = "test") {
  vi.stubEnv("NODE_ENV", environment);
  const database = `app_${databases++}`;
  await postgres.pool.query(`create database ${database}`);
  const pool = new pg.Pool({ connectionString: postgres.url.replace(/postgres$/, database) });
  onTestFinished(() => pool.end());
  return pool;
}

describe.each(WAYS)("%s", (way) => {
  it("emptyCairn leaves only queues, bindings and consumers", async () => {
    const pool = await newPool();
    const { cairn, db, jobs, bodies, errors } = await open(pool, await serviceFor(way));
    const mails = await cairn.queue("mails").declare({ maxDeliveries: 1, maxMessages: 10, priorities: 2 });
    const events = cairn.exchange("events");
    await events.create();
    await events.bind(jobs, "#");
    const handle = ({ body }: { body: unknown }) => (body === "bad" ? Promise.reject(new Error("bad")) : body);
    db.consume(mails, handle, { keepResults: true, onError: (error) => errors.push(error) });
    const settings = await mails.change({});

    for (const round of [1, 2, 3]) {
      for (const key of ["good", "bad"]) {
        await db.transaction((tx) => tx.send(mails, key, { key }));
        expect((await mails.outcome(key, { waitSeconds: 60 })).state).toBe(key === "good" ? "done" : "failed");
      }
      expect(await jobs.send(round, { deduplicationId: "once" })).toMatchObject({ duplicate: false });
      await events.publish("paid", round);
      expect(await bodies()).toEqual([round, round]);
      await jobs.send("later", { delaySeconds: 600 });
      await jobs.schedule("reminder", round, { inSeconds: 600 });
      await pool.query("insert into cairn.cairn_outbox (queue, body) values ('jobs', '0')");

      await emptyCairn(cairn, db);

      await db.flush();
      expect((await Array.fromAsync(cairn.queues())).map(({ depth }) => depth)).toEqual([0, 0, 0, 0]);
      expect([await jobs.timer("reminder"), await mails.job("good")]).toEqual([undefined, undefined]);
      expect(await Array.fromAsync(mails.jobs())).toEqual([]);
    }
    expect(await mails.change({})).toEqual(settings);
    expect(errors.map(String)).toEqual(Array(3).fill("Error: bad"));
  });

  it("emptyCairn deletes the rows of the outbox that no queue takes", async () => {
    const pool = await newPool();
    const { cairn, db } = await open(pool, await serviceFor(way));
    const full = await cairn.queue("full").declare({ maxMessages: 1 });
    await pool.query(
      `insert into cairn.cairn_outbox (queue, body)
       select unnest(array['full', 'missing', 'no name']), '0' from generate_series(1, 15)`,
    );

    await emptyCairn(cairn, db);

    expect(await db.outbox()).toMatchObject({ waiting: 0, setAside: 0 });
    expect(await full.stats()).toMatchObject({ available: 0 });
  });

  it("sends need no timer, and background work outlives the fake ones", async () => {
    const pool = await newPool();
    const { cairn, db, jobs, bodies } = await open(pool, await serviceFor(way));
    const client = await pool.connect();
    onTestFinished(() => void vi.useRealTimers());
    vi.useFakeTimers();

    for (const n of [1, 2, 3]) await db.transaction((tx) => tx.send(jobs, n));
    await Promise.all([4, 5, 6].map((n) => db.transaction((tx) => tx.schedule(jobs, `t${n}`, n, { inSeconds: 600 }))));
    await jobs.send(7);
    await cairn.transaction((tx) => tx.send(jobs, 8));
    await db.within(client).send(jobs, 9);
    vi.useRealTimers();
    client.release();

    await expect.poll(async () => (await bodies()).toSorted()).toEqual([1, 2, 3, 7, 8, 9]);
  });
});

it.each([
  ["was created outside tests", "development", "test"],
  ["is used outside tests", "test", "production"],
])("emptyCairn refuses a store that %s", async (_, created, used) => {
  const { cairn, jobs, bodies } = await open(await newPool(created));
  await jobs.send("kept");
  vi.stubEnv("NODE_ENV", used);

  await expect(emptyCairn(cairn)).rejects.toThrow("this store may not be for tests");
  expect(await bodies()).toEqual(["kept"]);
});

it("emptyCairn refuses a store that lasts, and doesn't note its environment, as on a disk or in DynamoDB", async () => {
  vi.stubEnv("NODE_ENV", "test");
  const storage = await inMemory(Date.now);
  const service = await runService({ ...storage, isTemporary: false }, { port: 0, log() {} });
  onTestFinished(() => service.stop().finally(storage.close));

  await expect(emptyCairn(new Cairn({ url: service.url }))).rejects.toThrow("this store may not be for tests");
});

it("emptyCairn also removes what a handler sends to a queue that is empty already", async () => {
  const { cairn, db, jobs, bodies } = await open(await newPool());
  const call = cairn.connection.call.bind(cairn.connection);
  const followers = ["follower"];
  vi.spyOn(cairn.connection, "call").mockImplementation(async (...given) => {
    const answer = await call(...given);
    if (given[1] === "/store/empty" && followers.length > 0) await jobs.send(followers.pop());
    return answer;
  });

  await emptyCairn(cairn, db);

  expect([followers, await bodies()]).toEqual([[], []]);
});

it("emptyCairn takes a store in memory in any environment, with a pushed queue", async () => {
  vi.stubEnv("NODE_ENV", "development");
  const events: unknown[] = [];
  await using service = await startCairn({ push: { pushed: (event) => void events.push(event) } });
  const cairn = new Cairn({ url: service.url });
  const pushed = await cairn.queue("pushed").declare();
  await pushed.send("later", { delaySeconds: 600 });

  await emptyCairn(cairn);

  expect(await pushed.stats()).toMatchObject({ delayed: 0 });
  await pushed.send("now");
  await expect.poll(() => events).toHaveLength(1);
});

it("after all tables were truncated, the running application goes on, and so does the next one", async () => {
  const pool = await newPool();
  const sell = async ({ cairn, db, jobs }: Awaited<ReturnType<typeof open<pg.PoolClient>>>) => {
    await emptyCairn(cairn, db);
    await jobs.declare();
    const consumer = db.consume(jobs, () => {});
    await db.transaction((tx) => tx.send(jobs, 1, { key: "a" }));
    expect(await jobs.outcome("a", { waitSeconds: 60 })).toMatchObject({ state: "done" });
    await consumer.stop();
  };
  const first = await open<pg.PoolClient>(pool);
  await sell(first);
  const all = `select string_agg(format('%I.%I', schemaname, tablename), ',') as names from pg_tables where schemaname like 'cairn%'`;
  const { names } = (await pool.query(all)).rows[0];

  // The truncation may lose a deadlock with the background work.
  await vi.waitFor(() => pool.query(`truncate ${names} restart identity`), 60_000);

  await sell(first);
  await first.cairn.stop();
  await sell(await open<pg.PoolClient>(pool));
});
