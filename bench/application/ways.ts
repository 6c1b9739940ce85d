/** One instance of an ordinary application on each queue, with that queue's own workers and scheduler. */
import { run, type Task } from "graphile-worker";
import type pg from "pg";
import { PgBoss } from "pg-boss";
import { fromPool } from "../../client/src/databases/postgres/adapters/pg.ts";
import { silent } from "../peers/stage.ts";
import { insert, inside, pay } from "../peers/transactions.ts";
import { type Program, type ProgramOptions, withOpenCairn } from "../support/programs.ts";

export interface Setup extends ProgramOptions {
  readonly way: "pg-boss" | "graphile-worker" | "openCairn";
  readonly url: string;
  readonly queues: readonly string[];
  /** The queues that have a cron. */
  readonly scheduled: readonly string[];
}

/** A cron's job has no order, and so no number. */
export interface Job {
  readonly n?: number;
  readonly sentAtMs?: number;
}

/** Stores an order together with its job. */
type Place = (queue: string, job: Required<Job>) => Promise<unknown>;

/** Starts a worker for each queue, which calls `onStart` and then pays the order. */
type Open = (pool: pg.Pool, setup: Setup, onStart: (job: Job) => void) => Promise<Place>;

/** It is never due during a run. */
const CRON = `0 ${(new Date().getUTCHours() + 12) % 24} * * *`;

const onCairn =
  (open: Program): Open =>
  async (pool, setup, onStart) => {
    const { cairn, db, createQueue } = await open(pool, setup);
    for (const name of setup.queues) {
      const queue = cairn.queue<Job>(name);
      await createQueue(name);
      if (setup.scheduled.includes(name)) await queue.schedule("daily", {}, { cron: CRON });
      db.consume(queue, async ({ body }, tx) => {
        onStart(body);
        await pay(tx, body.n);
      });
    }
    return (queue, job) => db.transaction((tx) => insert(tx, [job.n]).then(() => tx.send(queue, job)));
  };

const onBoss: Open = async (pool, { url, queues, scheduled }, onStart) => {
  const boss = await new PgBoss({ connectionString: url, useListenNotify: true }).on("error", console.error).start();
  for (const name of queues) {
    await boss.createQueue(name, { notify: true });
    if (scheduled.includes(name)) await boss.schedule(name, CRON);
    await boss.work(name, { transactional: true }, async (jobs, db) => {
      for (const job of jobs) {
        const body = job.data as Job;
        onStart(body);
        await pay({ query: (text, values) => db.executeSql(text, values) }, body.n);
      }
    });
  }
  const database = fromPool(pool);
  return (queue, job) =>
    database.transaction((tx) => insert(tx, [job.n]).then(() => boss.send(queue, job, inside(tx))));
};

/** Its handlers can't commit together with the end of their jobs. */
const onGraphile: Open = async (pool, { queues, scheduled }, onStart) => {
  const task: Task = async (payload) => {
    const body = payload as Job;
    onStart(body);
    await pay(pool, body.n);
  };
  pool.on("error", console.error).on("connect", (client) => client.on("error", console.error));
  await run({
    pgPool: pool,
    logger: silent,
    noHandleSignals: true,
    concurrency: 5,
    crontab: scheduled.map((name) => `${CRON} ${name}`).join("\n"),
    taskList: Object.fromEntries(queues.map((name) => [name, task])),
  });
  const database = fromPool(pool);
  return (queue, job) =>
    database.transaction(async (tx) => {
      await insert(tx, [job.n]);
      await tx.query("select graphile_worker.add_job($1, $2)", [queue, job]);
    });
};

export const ways: Readonly<Record<Setup["way"], Open>> = {
  "pg-boss": onBoss,
  "graphile-worker": onGraphile,
  openCairn: onCairn(withOpenCairn),
};
