/** The README's example on Cairn and on pg-boss, as one process of an application runs it. */
import { setTimeout as sleep } from "node:timers/promises";
import type pg from "pg";
import { PgBoss, type WorkOptions } from "pg-boss";
import { fromPool } from "../../client/src/databases/postgres/adapters/pg.ts";
import type { Consumer, SendOptions } from "../../client/src/index.ts";
import { repeat } from "../peers/contest.ts";
import { type Numbered, takeMessages } from "../peers/ledger.ts";
import { order, startBoss } from "../peers/stage.ts";
import { insert, inside, POLL_MS, pay, waitingJobs } from "../peers/transactions.ts";
import {
  type Program,
  type ProgramOptions,
  withEmbedCairn,
  withLastRelease,
  withOpenCairn,
} from "../support/programs.ts";

export interface Setup extends ProgramOptions {
  readonly way: keyof typeof shops;
  readonly payments: string;
  readonly receipts: string;
  /** Each order and each receipt has a key of its own. */
  readonly hasKeys?: boolean;
  /** For pg-boss's `fetch`. Each job still has its own transaction. */
  readonly batchSize?: number;
}

export interface Shop {
  /** Stores an order with its message. */
  place(n: number): Promise<unknown>;
  /** Starts the handlers. Each calls `onPaid` at the end of its function, before its commit. */
  handle(atOnce: number, onPaid: () => void): Promise<unknown>;
  /** Waits for the running handlers and their commits. */
  finish(): Promise<unknown>;
  /** The numbers of the messages that are left in a queue. */
  left(queue: string): Promise<readonly number[]>;
  close(): Promise<unknown>;
}

type Open = (pool: pg.Pool, setup: Setup) => Promise<Shop>;

const onCairn =
  (open: Program): Open =>
  async (pool, { payments, receipts, hasKeys, ...options }) => {
    const keyOf = (n: number): SendOptions => (hasKeys ? { key: `order:${n}` } : {});
    const { cairn, db, createQueue } = await open(pool, options);
    for (const name of [payments, receipts]) await createQueue(name);
    let consumer: Consumer | undefined;
    return {
      place: (n) => db.transaction((tx) => insert(tx, [n]).then(() => tx.send(payments, { ...order, n }, keyOf(n)))),
      async handle(concurrency, onPaid) {
        consumer = db.consume<Numbered>(
          payments,
          async ({ body }, tx) => {
            await pay(tx, body.n);
            await tx.send(receipts, body, keyOf(body.n));
            onPaid();
          },
          { concurrency },
        );
      },
      async finish() {
        await consumer?.stop();
        await db.stop();
      },
      left: (queue) => takeMessages(cairn, queue),
      close: () => cairn.stop(),
    };
  };

const sendOptionsOf = (tx: pg.PoolClient, n: number, hasKey = false): object => ({
  ...inside(tx),
  ...(hasKey && { singletonKey: `order:${n}` }),
});

const onBoss = async (
  boss: PgBoss,
  pool: pg.Pool,
  { payments, receipts, hasKeys }: Setup,
  notify = false,
): Promise<Omit<Shop, "handle" | "finish">> => {
  const database = fromPool(pool);
  const policy = hasKeys ? "short" : "standard";
  await boss.createQueue(payments, { notify, policy });
  await boss.createQueue(receipts, { policy });
  return {
    place: (n) =>
      database.transaction((tx) =>
        insert(tx, [n]).then(() => boss.send(payments, { ...order, n }, sendOptionsOf(tx, n, hasKeys))),
      ),
    left: (queue) => waitingJobs({ pool }, queue),
    close: () => boss.stop({ graceful: false }),
  };
};

/** Loops of `fetch`, as in the other comparisons. */
const withFetch: Open = async (pool, setup) => {
  const boss = await startBoss(pool);
  const database = fromPool(pool);
  let isFinished = false;
  let loops: Promise<void> | undefined;
  const loop = async (onPaid: () => void): Promise<void> => {
    while (!isFinished) {
      const jobs = await boss.fetch<Numbered>(setup.payments, { batchSize: setup.batchSize ?? 1 });
      if (jobs.length === 0) await sleep(POLL_MS);
      for (const job of jobs)
        await database.transaction(async (tx) => {
          await pay(tx, job.data.n);
          await boss.send(setup.receipts, job.data, sendOptionsOf(tx, job.data.n, setup.hasKeys));
          onPaid();
          await boss.complete(setup.payments, job.id, null, inside(tx));
        });
    }
  };
  return {
    ...(await onBoss(boss, pool, setup)),
    async handle(atOnce, onPaid) {
      loops = repeat(atOnce, atOnce, () => loop(onPaid));
    },
    async finish() {
      isFinished = true;
      await loops;
    },
  };
};

/** pg-boss's own workers. They need its own pool, for their transactions and for LISTEN. */
const withWork =
  (optionsFor: (atOnce: number) => WorkOptions, notify: boolean): Open =>
  async (pool, setup) => {
    const { user, host, port, database, max } = pool.options;
    const connectionString = `postgres://${user}@${host}:${port}/${database}`;
    const boss = new PgBoss({ connectionString, max, useListenNotify: notify });
    await boss.on("error", console.error).start();
    return {
      ...(await onBoss(boss, pool, setup, notify)),
      handle: (atOnce, onPaid) =>
        boss.work(setup.payments, { ...optionsFor(atOnce), transactional: true }, async (jobs, db) => {
          for (const job of jobs) {
            const data = job.data as Numbered;
            await pay({ query: (text, values) => db.executeSql(text, values) }, data.n);
            await boss.send(setup.receipts, data, { db });
            onPaid();
          }
        }),
      finish: () => boss.offWork(setup.payments, { wait: true }),
    };
  };

export const shops = {
  Cairn: onCairn(withOpenCairn),
  embedCairn: onCairn(withEmbedCairn),
  "the last release": onCairn(withLastRelease),
  "pg-boss": withFetch,
  "work(), defaults": withWork(() => ({}), false),
  // pg-boss ignores `burstWhenBatchFull` for batches of one.
  "work(), tuned": withWork((localConcurrency) => ({ localConcurrency, batchSize: 2, burstWhenBatchFull: true }), true),
} as const;
