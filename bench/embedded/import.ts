/** An import: one call sends a job for each row. Four handlers store the rows, each in its own transaction, and reject a few. */
import pg from "pg";
import { fromPool } from "../../client/src/databases/postgres/adapters/pg.ts";
import { Reject } from "../../client/src/index.ts";
import { repeat, scaled } from "../peers/contest.ts";
import { expectOnce, type Numbered, takeMessages, takeRows, upTo } from "../peers/ledger.ts";
import { newName, order, startBoss } from "../peers/stage.ts";
import { insert, inside, waitingJobs } from "../peers/transactions.ts";
import { withOpenCairn } from "../support/programs.ts";
import type { Application } from "./rounds.ts";
import type { Setup } from "./shops.ts";

type Options = Pick<Setup, "way" | "batchSize">;

interface Outcome {
  readonly ms: number;
  readonly deadLetters: readonly number[];
}

const HANDLERS = 4;

const isBad = (n: number): boolean => n % 200 === 50;

/** Rows a second. Throws unless each good row is stored once, and each bad one is a dead letter. */
export const importRateOf = async (application: Application, options: Options, count: number): Promise<number> => {
  const numbers = upTo(scaled(application, count));
  const pool = new pg.Pool({ ...application.pool.options, max: 24 });
  const rows = numbers.map((n) => ({ ...order, n }));
  const run = options.way === "Cairn" ? onCairn : onBoss;
  const { ms, deadLetters } = await run(pool, rows, options).finally(() => pool.end());
  expectOnce(
    "rows",
    await takeRows(application.pool),
    numbers.filter((n) => !isBad(n)),
  );
  expectOnce("dead letters", deadLetters, numbers.filter(isBad));
  return (1_000 * numbers.length) / ms;
};

const onCairn = async (pool: pg.Pool, rows: readonly Numbered[]): Promise<Outcome> => {
  const { cairn, db } = await withOpenCairn(pool, {});
  const queue = await cairn.queue<Numbered>(newName()).declare();
  const lastStart = Promise.withResolvers<void>();
  const started = new Set<number>();
  const startMs = performance.now();
  await queue.sendAll(rows.map((body) => ({ body })));
  const consumer = db.consume(
    queue,
    async ({ body: { n } }, tx) => {
      if (started.add(n).size === rows.length) lastStart.resolve();
      if (isBad(n)) throw new Reject("a bad row");
      await insert(tx, [n]);
    },
    { concurrency: HANDLERS, onError: () => {} },
  );
  await lastStart.promise;
  await consumer.stop();
  const ms = performance.now() - startMs;
  const deadLetters = await takeMessages(cairn, `${queue.name}.dead-letters`);
  await cairn.stop();
  return { ms, deadLetters };
};

const onBoss = async (pool: pg.Pool, rows: readonly Numbered[], { batchSize = 1 }: Options): Promise<Outcome> => {
  const boss = await startBoss(pool);
  const database = fromPool(pool);
  const queue = newName();
  const deadLetter = newName();
  await pool.query("truncate pgboss.job");
  await boss.createQueue(deadLetter);
  await boss.createQueue(queue, { deadLetter, retryLimit: 0 });
  const startMs = performance.now();
  await boss.insert(
    queue,
    rows.map((data) => ({ data })),
  );
  await pool.query("analyze pgboss.job");
  await repeat(HANDLERS, HANDLERS, async () => {
    for (;;) {
      const jobs = await boss.fetch<Numbered>(queue, { batchSize });
      if (jobs.length === 0) return;
      for (const { id, data } of jobs) {
        if (isBad(data.n)) await boss.fail(queue, id);
        else
          await database.transaction((tx) =>
            insert(tx, [data.n]).then(() => boss.complete(queue, id, null, inside(tx))),
          );
      }
    }
  });
  const ms = performance.now() - startMs;
  await boss.stop({ graceful: false });
  return { ms, deadLetters: await waitingJobs({ pool }, deadLetter) };
};
