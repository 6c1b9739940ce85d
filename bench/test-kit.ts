/**
 * `node bench/test-kit.ts`: the time of an application's test with one job, from its BEGIN to its ROLLBACK, with `testCairn`. It exits
 * with 1 if the 95th percentile of the tests after the first is above the limit.
 */
import assert from "node:assert/strict";
import pg from "pg";
import { tables } from "../client/src/postgres.ts";
import { testCairn } from "../local/testing/index.ts";
import { startPostgres } from "../test/support/servers/postgres.ts";
import { stopOnInterrupt } from "./support/interrupt.ts";

const TESTS = 200;
const MOST_MS = 50;

const server = await startPostgres();
const pool = new pg.Pool(server.connection);
const stop = stopOnInterrupt(() => pool.end().then(server.stop));

async function timeOfTest(): Promise<number> {
  const startMs = performance.now();
  const client = await pool.connect();
  await client.query("begin");
  const { cairn, db, sentJobs, runJobs } = testCairn(client);
  const payments = await cairn.queue("payments").declare();
  db.consume(payments, (_, tx) => tx.query("update orders set state = 'paid'"));
  await db.transaction(async (tx) => {
    await tx.query("insert into orders values ('new')");
    await tx.send(payments, { order: 1 });
  });
  assert.equal((await sentJobs()).length, 1);
  await runJobs();
  assert.deepEqual((await client.query("select state from orders")).rows, [{ state: "paid" }]);
  await client.query("rollback");
  client.release();
  return performance.now() - startMs;
}

try {
  const setUps = { "without an outbox": "create table orders (state text)", "with an outbox": tables() };
  for (const [title, setUp] of Object.entries(setUps)) {
    await pool.query(setUp);
    const firstMs = await timeOfTest();
    const times: number[] = [];
    while (times.length < TESTS) times.push(await timeOfTest());
    times.sort((a, b) => a - b);
    const [medianMs = 0, slowMs = 0] = [0.5, 0.95].map((share) => times[TESTS * share]);
    const figures = `median ${medianMs.toFixed(1)} ms, 95th percentile ${slowMs.toFixed(1)} ms (limit: ${MOST_MS})`;
    console.log(`${title}: first test ${firstMs.toFixed(1)} ms, ${figures}`);
    if (slowMs >= MOST_MS) process.exitCode = 1;
  }
} finally {
  await stop();
}
