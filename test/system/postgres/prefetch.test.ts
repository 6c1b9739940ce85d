// tags: nightly needs-pgbouncer
/** A consumer loses its database in the middle of a round. An embedded service loses its store with it. */
import pg from "pg";
import { describe, expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { intercept } from "../../client/support/calls.ts";
import { embed } from "../../client/support/embedded.ts";
import { makeJobsQuick, roundIn } from "../../client/support/quick-jobs.ts";
import { startAddress } from "../../support/servers/address.ts";
import { type PostgresServer, startPgbouncer, startPostgres, startStandby } from "../../support/servers/postgres.ts";
import { useService } from "../../support/service.ts";

const service = useService();
const patiently = { timeout: 180_000, interval: 250 };
const JOBS = Array.from({ length: 150 }, (_, job) => job);
const CONCURRENCY = 4;
/** So some jobs of the round have committed, some are running, and some have not started. */
const STRUCK_PART = 2 * CONCURRENCY;

function poolOf(connection: PostgresServer["connection"]): pg.Pool {
  const pool = new pg.Pool(connection).on("error", () => {});
  onTestFinished(() => pool.end());
  return pool;
}

async function forTest(starting: Promise<PostgresServer>): Promise<PostgresServer> {
  const server = await starting;
  onTestFinished(() => server.stop());
  return server;
}

/** Each job writes a row and sends a receipt. The fault comes after two whole rounds. */
async function expectEachJobOnce(cairn: Cairn, pool: pg.Pool, fault: () => Promise<unknown>): Promise<void> {
  await pool.query("create table effects (job int)");
  const db = await withPostgres(cairn, pool, { outbox: true, recoverEverySeconds: 2, onError() {} });
  onTestFinished(() => db.stop({ withinMs: 1_000 }));
  const jobs = cairn.queue<number>(`jobs-${crypto.randomUUID()}`);
  const receipts = cairn.queue<number>(`${jobs.name}-receipts`);
  await Promise.all([jobs.declare(), receipts.declare()]);
  await jobs.sendAll(JOBS.map((body) => ({ body })));
  const rounds: (readonly string[])[] = [];
  intercept(({ path, body }) => {
    const round = roundIn(path, body);
    if (round !== undefined) rounds.push(round);
    return undefined;
  });
  const restoreClock = makeJobsQuick();
  onTestFinished(restoreClock);
  let striking: Promise<unknown> | undefined;

  const consumer = db.consume(
    jobs,
    async ({ body, deliveryId }, tx) => {
      await tx.query("insert into effects values ($1)", [body]);
      await tx.send(receipts, body);
      if (striking !== undefined || !rounds.slice(2).some((round) => round[STRUCK_PART] === deliveryId)) return;
      striking = fault();
      await striking;
    },
    { concurrency: CONCURRENCY, leaseSeconds: 15, waitSeconds: 1, onError() {} },
  );
  await expect.poll(() => striking !== undefined, patiently).toBe(true);
  await striking;
  restoreClock();
  await expect.poll(() => jobs.stats(), patiently).toMatchObject({ available: 0, leased: 0, held: 0 });
  await consumer.stop();
  await db.flush();

  const { rows } = await pool.query("select job from effects order by job");
  const sent = await Array.fromAsync(receipts.messages(), ({ body }) => Number(body));
  expect([rows.map(({ job }) => job), sent.sort((a, b) => a - b)]).toEqual([JOBS, JOBS]);
}

describe.each([
  ["a separate", async (_: pg.Pool) => new Cairn({ url: service.baseUrl })],
  ["an embedded", (pool: pg.Pool) => embed(pool, { log() {} })],
])("with %s service, each prefetched job has its effect once", (_, cairnOn) => {
  it("through a PgBouncer that loses its connections", async () => {
    const server = await forTest(startPostgres("fsync=off"));
    const admin = poolOf(server.connection);
    const pool = poolOf((await forTest(startPgbouncer(server))).connection);

    await expectEachJobOnce(await cairnOn(pool), pool, () =>
      admin.query(`select pg_terminate_backend(pid) from pg_stat_activity
                   where backend_type = 'client backend' and pid <> pg_backend_pid()`),
    );
  });

  it("through a failover to a synchronous standby", async () => {
    const primary = await forTest(startPostgres("fsync=off"));
    const standby = await forTest(startStandby(primary, "fsync=off"));
    const before = poolOf(primary.connection);
    const after = poolOf(standby.connection);
    await before.query("alter system set synchronous_standby_names = '*'");
    await before.query("select pg_reload_conf()");
    await expect
      .poll(async () => (await before.query("select sync_state from pg_stat_replication")).rows)
      .toEqual([{ sync_state: "sync" }]);
    const address = await startAddress(primary);
    const pool = poolOf({ ...primary.connection, port: address.port });

    await expectEachJobOnce(await cairnOn(pool), pool, async () => {
      address.server = standby;
      await primary.stop();
      await after.query("select pg_promote()");
    });
  });
});
