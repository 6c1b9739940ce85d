/**
 * `node bench/views.ts [jobs]`: the CPU time that PostgreSQL needs to list 100,000 jobs, with all columns of the view `jobs`. It takes
 * about a minute, and exits with 1 if a figure is above its limit.
 */
import assert from "node:assert/strict";
import pg from "pg";
import { embedCairn, storeViews } from "../local/index.ts";
import { startPostgres } from "../test/support/servers/postgres.ts";
import { serverCpuMs } from "./application/deployment.ts";
import { stopOnInterrupt } from "./support/interrupt.ts";

const JOBS = Number(process.argv[2] ?? 100_000);
const MOST_MS = (5_000 * JOBS) / 100_000;
/** Sending all jobs would take minutes. So only these are sent, and their records are then copied under other sort keys. */
const SENT = 1_000;

const SHAPES = { plain: "jobs that share their records", keyed: "jobs with keys" };

assert(JOBS > 0 && JOBS % SENT === 0, `the number of jobs must be a multiple of ${SENT}`);
assert(process.platform === "linux", "this benchmark reads CPU times from /proc, so it needs Linux");
const server = await startPostgres("fsync=off", "autovacuum=off");
const pool = new pg.Pool({ ...server.connection, max: 1, idleTimeoutMillis: 0 }).on("error", () => {});
const stop = stopOnInterrupt(() => pool.end().then(server.stop));

async function fill(table: string): Promise<void> {
  const cairn = await embedCairn(pool, { table, allowFsyncOff: true, log: () => {} });
  try {
    const queue = await cairn.queue("orders").declare();
    const orders = Array.from({ length: SENT }, (_, order) => ({
      body: { order, email: `customer-${order}@example.com` },
      ...(table === "keyed" && { key: `order:${order}` }),
    }));
    await queue.sendAll(orders);
  } finally {
    await cairn.stop();
  }
  await pool.query(`
    insert into ${table}_service.records
    select pk, sk || int4send(copy), item, bytes, ttl from ${table}_service.records, generate_series(2, ${JOBS / SENT}) copy
    where encode(pk, 'escape') ~ '^(QUEUE|KEY)#orders#'`);
  await pool.query(storeViews(table));
  await pool.query("vacuum analyze");
}

async function measureCpuMs(table: string): Promise<number> {
  const { pid } = (await pool.query("select pg_backend_pid() as pid")).rows[0];
  const before = await serverCpuMs([pid]);
  const { rowCount } = await pool.query(`select * from ${table}_views.jobs where state = 'waiting'`);
  assert.equal(rowCount, JOBS);
  return (await serverCpuMs([pid])) - before;
}

try {
  for (const [table, name] of Object.entries(SHAPES)) {
    await fill(table);
    const runs = [await measureCpuMs(table), await measureCpuMs(table), await measureCpuMs(table)];
    const [, medianMs = 0] = runs.toSorted((a, b) => a - b);
    console.log(`${JOBS} ${name}: ${medianMs} ms of the database's CPU (median of three; limit: ${MOST_MS})`);
    if (medianMs > MOST_MS) process.exitCode = 1;
  }
} finally {
  await stop();
}
