/** Jobs that wait for something outside the database, and then write a row. All of them run at once, and share a small pool. */
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { fromPool } from "../../client/src/databases/postgres/adapters/pg.ts";
import { advisedTimeouts } from "../../test/support/advised-timeouts.ts";
import { lineOf } from "../support/table.ts";
import { filled, type Measure, median, scaled } from "./contest.ts";
import { expectOnce, type Numbered, takeMessages, takeRows, upTo } from "./ledger.ts";
import { run } from "./peers.ts";
import { type Stage, startStage, withStops } from "./stage.ts";
import { filledBossQueue, insert, inside, openDb, waitingJobs } from "./transactions.ts";

const JOBS = 200;
const POOL_SIZE = 10;
/** Of Cairn's time to pg-boss's. */
const MOST_RATIO = 1.3;
/** Between two queries of the application's other work. */
const QUERY_EVERY_MS = 10;
const WIDTHS = [14, 18, 5, 34];

/** Sends the jobs. `work` handles all of them, and `left` then returns the numbers of those that are still on the queue. */
type Entrant = (
  stage: Stage,
  count: number,
  jobMs: number,
) => Promise<{ work(): Promise<unknown>; left(): Promise<readonly number[]> }>;

/** Prints a table in Markdown. False if Cairn misses its target. */
export const measureLongJobs = (
  print: (line: string) => void,
  { scale = 1, rounds = 5, jobMs = 3_000 } = {},
): Promise<boolean> =>
  withStops(async (defer) => {
    const stage = await startStage(scale, defer);
    const pool = new pg.Pool({ ...stage.pool.options, max: POOL_SIZE, ...advisedTimeouts() });
    defer(() => pool.end());
    const waitsMs: [number[], number[]] = [[], []];
    const ways = {
      "pg-boss": timing(withBoss, jobMs, waitsMs[0]),
      "db.consumeLong": timing(withCairn, jobMs, waitsMs[1]),
    };
    const results = await run({ ...stage, pool }, { name: "long jobs", unit: "ms", ways }, rounds);
    const ratios = results.map(({ value }) => value / Number(results[0]?.value));
    print(lineOf(WIDTHS, ["way", "all done after, ms", "ratio", "longest wait of another query, ms"]));
    print(lineOf(WIDTHS));
    for (const [i, { way, value }] of results.entries()) {
      const waitMs = median(waitsMs[i]?.slice(-rounds) ?? []);
      print(lineOf(WIDTHS, [way, value.toFixed(), Number(ratios[i]).toFixed(2), waitMs.toFixed()]));
    }
    return Number(ratios[1]) <= MOST_RATIO;
  });

/** Each round adds its longest wait for the pool to `waitsMs`. */
const timing =
  (entrant: Entrant, jobMs: number, waitsMs: number[]): Measure =>
  async (stage) => {
    const count = scaled(stage, JOBS);
    const { work, left } = await entrant(stage, count, jobMs);
    const startMs = performance.now();
    const working = work().then(() => performance.now() - startMs);
    let longestMs = 0;
    do {
      const askedAtMs = performance.now();
      await stage.pool.query("select 1");
      longestMs = Math.max(longestMs, performance.now() - askedAtMs);
    } while (await Promise.race([working.then(() => false), sleep(QUERY_EVERY_MS, true)]));
    waitsMs.push(longestMs);
    expectOnce("rows", await takeRows(stage.pool), upTo(count));
    expectOnce("jobs", await left(), []);
    return { value: await working };
  };

/** One fetch takes all jobs, which is pg-boss's quickest way. Each is completed in the transaction of its row. */
const withBoss: Entrant = async (stage, count, jobMs) => {
  const { boss, pool } = stage;
  const name = await filledBossQueue(stage, count);
  const database = fromPool(pool);
  const handle = async ({ id, data }: { readonly id: string; readonly data: Numbered }): Promise<void> => {
    await sleep(jobMs);
    await database.transaction((tx) => insert(tx, [data.n]).then(() => boss.complete(name, id, null, inside(tx))));
  };
  return {
    work: async () => Promise.all((await boss.fetch<Numbered>(name, { batchSize: count })).map(handle)),
    left: () => waitingJobs(stage, name),
  };
};

const withCairn: Entrant = async (stage, count, jobMs) => {
  const queue = await filled(stage, count);
  const db = await openDb(stage);
  return {
    async work() {
      const allWritten = Promise.withResolvers<void>();
      let written = 0;
      const consumer = db.consumeLong<Numbered>(
        queue.name,
        async ({ body }) => {
          await sleep(jobMs);
          return async (tx) => {
            await insert(tx, [body.n]);
            if (++written === count) allWritten.resolve();
          };
        },
        { concurrency: count },
      );
      await Promise.race([allWritten.promise, consumer.done]);
      // These wait until each job is committed, and removed from its queue.
      await consumer.stop();
      await db.stop();
    },
    left: () => takeMessages(stage.cairn, queue.name),
  };
};
