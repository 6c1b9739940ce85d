// tags: slow
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { afterAll, expect, it } from "vitest";
import { Chance } from "../history/random.ts";
import { Scheduler, START_MS } from "../scheduler/scheduler.ts";
import { Database } from "./database.ts";
import { Network } from "./network.ts";
import { SimulatedSocket } from "./socket.ts";
import { startVirtualPostgres } from "./virtual-postgres.ts";

const server = await startVirtualPostgres();
afterAll(server.stop);

const INSERT = "insert into public.keys values (1)";
const seconds = () => Math.floor((Date.now() - START_MS) / 1_000);
const resultOf = (statement: Promise<unknown>) =>
  statement.then(
    () => `done after ${seconds()} s`,
    ({ code }) => `${code} after ${seconds()} s`,
  );

/** The first of three connections holds a key in an open transaction. */
const withLockedKey = async <T>(script: (...clients: [pg.Client, pg.Client, pg.Client]) => Promise<T>) => {
  const scheduler = new Scheduler(1);
  const database = new Database(server, scheduler, () => {});
  const network = new Network(scheduler, new Chance(1), () => {});
  await database.open("drop table if exists public.keys; create table public.keys (id int primary key)");
  const running = scheduler.run(async (actor) => {
    const host = { actor, crash() {}, crashed: new Promise<void>(() => {}) };
    const begin = async () => {
      const stream = () => new SimulatedSocket(host, network, database.connect());
      const client = new pg.Client({ user: "postgres", database: "postgres", ssl: false, stream });
      await client.on("error", () => {}).connect();
      await client.query("begin");
      return client;
    };
    const holder = await begin();
    await holder.query(INSERT);
    return script(holder, await begin(), await begin());
  });
  return running.finally(() => database.close());
};

it.each([
  ["commit", "23505 after 3600 s"],
  ["rollback", "done after 3600 s"],
])("lets a statement wait for a lock until the %s", async (end, result) => {
  const got = await withLockedKey((holder, waiter) => {
    void sleep(3_600_000).then(() => holder.query(end));
    return resultOf(waiter.query(INSERT));
  });
  expect(got).toBe(result);
});

it("ends a wait at its lock_timeout, and a second wait at once", async () => {
  const got = await withLockedKey(async (_, first, second) => {
    await first.query("set local lock_timeout = '1h'");
    return Promise.all([resultOf(first.query(INSERT)), sleep(1_000).then(() => resultOf(second.query(INSERT)))]);
  });
  expect(got).toEqual(["55P03 after 3600 s", "55P03 after 1 s"]);
});

it("ends an idle transaction at its timeout, which releases its locks", async () => {
  const got = await withLockedKey(async (holder, waiter) => {
    await holder.query("do $$ begin set local idle_in_transaction_session_timeout = '3600000'; end $$");
    return resultOf(waiter.query(INSERT));
  });
  expect(got).toBe("done after 3600 s");
});

it("shows the scheduler's time", async () => {
  const { rows } = await withLockedKey(async (holder) => {
    await sleep(86_400_000);
    return holder.query(`select date_trunc('second', now()) as began, round(date_part('epoch', clock_timestamp() - xact_start) / 3600) as hours
                         from pg_stat_activity where pid = pg_backend_pid()`);
  });
  expect(rows).toEqual([{ began: new Date(START_MS), hours: 24 }]);
});

it("sleeps in virtual time, and keeps the statement's locks until then", async () => {
  const results = await withLockedKey(async (_, sleeper, other) => {
    const mayLock = async () => (await other.query("select pg_try_advisory_xact_lock(1) as may")).rows[0].may;
    await sleeper.query("rollback");
    const sleeping = resultOf(sleeper.query("select pg_advisory_xact_lock(1), pg_sleep(600.0)"));
    await sleep(599_000);
    return [await mayLock(), await sleeping, await mayLock()];
  });

  expect(results).toEqual([false, "done after 600 s", true]);
});
