import { setTimeout as sleep } from "node:timers/promises";
import type pg from "pg";
import { fromPool } from "../../client/src/databases/postgres/adapters/pg.ts";
import type { Consumer } from "../../client/src/index.ts";
import { type HistoryMode, historyByMode } from "../../shared/domain/history.ts";
import { type Contest, drained, type Figure, filled, type Measure, repeat, scaled, timed } from "./contest.ts";
import { expectOnce, type Numbered, takeMessages, takeRows, upTo } from "./ledger.ts";
import { newName, order, type Stage } from "./stage.ts";

type Client = { query(text: string, values: unknown[]): Promise<unknown> };

/** Between two fetches of pg-boss that find nothing. Its own workers would pause for half a second at best. */
export const POLL_MS = 10;

export const insert = (client: Client, numbers: readonly number[]): Promise<unknown> =>
  numbers.length === 1
    ? client.query("insert into orders (item, n) values ($1, $2)", [order.item, numbers[0]])
    : client.query("insert into orders (item, n) select $1, unnest($2::int[])", [order.item, numbers]);

export const pay = (client: Client, n: number | undefined): Promise<unknown> =>
  client.query("update orders set payments = payments + 1 where n = $1", [n]);

/** Makes pg-boss use the caller's transaction. */
export const inside = (client: pg.PoolClient) => ({
  db: { executeSql: (text: string, values?: unknown[]) => client.query(text, values) },
});

/** Without the jobs of earlier rounds, which would slow it down. */
const newBossQueue = async ({ boss }: Stage, policy: "standard" | "stately" = "standard"): Promise<string> => {
  const name = newName();
  await boss.deleteAllJobs();
  await boss.createQueue(name, { policy });
  return name;
};

export const filledBossQueue = async (stage: Stage, count: number): Promise<string> => {
  const name = await newBossQueue(stage);
  await stage.boss.insert(
    name,
    upTo(count).map((n) => ({ data: { ...order, n } })),
  );
  await stage.pool.query("analyze pgboss.job");
  return name;
};

export const waitingJobs = async ({ pool }: Pick<Stage, "pool">, name: string): Promise<readonly number[]> => {
  const text = "select (data ->> 'n')::int as n from pgboss.job where name = $1 and state <> 'completed'";
  return (await pool.query<Numbered>(text, [name])).rows.map(({ n }) => n);
};

export const openDb = ({ cairn, withPostgres, schema, pool }: Stage, outbox = false) =>
  withPostgres(cairn, pool, { outbox, ...(schema && { schema }) });

export const sending = (callers: number, messages: number): Contest => {
  const withCairn =
    (outbox: boolean): Measure =>
    async (stage) => {
      const [queue, count, db] = [await filled(stage, 0), scaled(stage, messages), await openDb(stage, outbox)];
      const figure = await timed(stage, count, async () => {
        await repeat(count, callers, (n) =>
          db.transaction((tx) => insert(tx, [n]).then(() => tx.send(queue, { ...order, n }))),
        );
        await db.flush();
        await db.stop();
      });
      expectOnce("rows", await takeRows(stage.pool), upTo(count));
      expectOnce("messages", await takeMessages(stage.cairn, queue.name), upTo(count));
      return figure;
    };
  const withPeer = (stage: Stage, send: (client: pg.PoolClient, n: number) => Promise<unknown>): Promise<Figure> => {
    const [database, count] = [fromPool(stage.pool), scaled(stage, messages)];
    return timed(stage, count, () =>
      repeat(count, callers, (n) => database.transaction((tx) => insert(tx, [n]).then(() => send(tx, n)))),
    ).finally(() => takeRows(stage.pool));
  };
  return {
    name: `a row and a message, ${callers} at once`,
    unit: "a second",
    ways: {
      async "pg-boss"(stage) {
        const name = await newBossQueue(stage);
        const figure = await withPeer(stage, (tx, n) => stage.boss.send(name, { ...order, n }, inside(tx)));
        expectOnce("jobs", await waitingJobs(stage, name), upTo(scaled(stage, messages)));
        return figure;
      },
      "graphile-worker": (stage) =>
        withPeer(stage, (tx, n) => tx.query("select graphile_worker.add_job('order', $1)", [{ ...order, n }])).finally(
          () => stage.pool.query("truncate graphile_worker._private_jobs"),
        ),
      "two rows, no message": (stage) => withPeer(stage, (tx, n) => insert(tx, [n])),
      "Cairn, outbox": withCairn(true),
      Cairn: withCairn(false),
    },
  };
};

/** Fetches in loops until it has had `count` jobs, and completes each batch in the transaction of its handler. */
const workOnJobs = (
  { boss, pool }: Stage,
  name: string,
  { count, batchSize, concurrency }: Readonly<Record<"count" | "batchSize" | "concurrency", number>>,
  handler: (tx: pg.PoolClient, numbers: readonly number[]) => Promise<unknown>,
): Promise<void> => {
  const database = fromPool(pool);
  let left = count;
  return repeat(concurrency, concurrency, async () => {
    while (left > 0) {
      const jobs = await boss.fetch<Numbered>(name, { batchSize });
      left -= jobs.length;
      const [ids, numbers] = [jobs.map(({ id }) => id), jobs.map(({ data }) => data.n)];
      if (jobs.length === 0) await sleep(left > 0 ? POLL_MS : 0);
      else
        await database.transaction((tx) => handler(tx, numbers).then(() => boss.complete(name, ids, null, inside(tx))));
    }
  });
};

export const consuming = (batchSize: number, concurrency: number, messages: number): Contest => ({
  name: `take ${batchSize === 1 ? "a message and write a row" : `${batchSize} messages and write their rows`}, ${concurrency} at once`,
  unit: "a second",
  ways: {
    async "pg-boss"(stage) {
      const count = scaled(stage, messages);
      const name = await filledBossQueue(stage, count);
      const figure = await timed(stage, count, () =>
        workOnJobs(stage, name, { count, batchSize, concurrency }, insert),
      );
      expectOnce("rows", await takeRows(stage.pool), upTo(count));
      expectOnce("jobs", await waitingJobs(stage, name), []);
      return figure;
    },
    async Cairn(stage) {
      const count = scaled(stage, messages);
      const [queue, db] = [await filled(stage, count), await openDb(stage)];
      const figure = await drained(stage, count, (seen) => {
        const consumer = db.consumeBatch<Numbered>(
          queue.name,
          async (batch, tx) => {
            await insert(
              tx,
              batch.map(({ body }) => body.n),
            );
            seen(batch.length);
          },
          { batchSize, concurrency, waitSeconds: 1 },
        );
        return () => consumer.stop().then(() => db.stop());
      });
      expectOnce("rows", await takeRows(stage.pool), upTo(count));
      expectOnce("messages", await takeMessages(stage.cairn, queue.name), []);
      return figure;
    },
  },
});

interface Shape {
  /** Each order has a key of its own. pg-boss's policy `stately` has the same rule: of each key, one job runs and one waits. */
  readonly hasKeys?: true;
  /** The consumer starts when all orders are sent. Otherwise it runs beside the senders, and shares the pool with them. */
  readonly sendsFirst?: true;
  /** Default: that of the service, which keeps all runs, as pg-boss does. */
  readonly history?: HistoryMode;
}

export const example = (callers: number, messages: number, { hasKeys, sendsFirst, history }: Shape = {}): Contest => {
  const keyOf = (n: number): string => `order:${n}`;
  return {
    name: `the README's example${hasKeys ? " with keys" : ""}${sendsFirst ? ", sends first" : ""}, ${callers} at once`,
    unit: "a second",
    isPriced: true,
    ways: {
      async "pg-boss"(stage) {
        const { boss, pool } = stage;
        const payments = await newBossQueue(stage, hasKeys ? "stately" : "standard");
        const receipts = await newBossQueue(stage);
        const [count, database] = [scaled(stage, messages), fromPool(pool)];
        const place = async (tx: pg.PoolClient, n: number): Promise<void> => {
          await insert(tx, [n]);
          await boss.send(payments, { ...order, n }, { ...inside(tx), ...(hasKeys && { singletonKey: keyOf(n) }) });
        };
        const consume = (): Promise<void> =>
          workOnJobs(stage, payments, { count, batchSize: 1, concurrency: callers }, (tx, [n]) =>
            pay(tx, n).then(() => boss.send(receipts, { ...order, n }, inside(tx))),
          );
        const figure = await timed(stage, count, () => {
          const sending = repeat(count, callers, (n) => database.transaction((tx) => place(tx, n)));
          return sendsFirst ? sending.then(consume) : Promise.all([sending, consume()]);
        });
        expectOnce("paid orders", await takeRows(pool, "payments = 1"), upTo(count));
        expectOnce("receipts", await waitingJobs(stage, receipts), upTo(count));
        return figure;
      },
      async Cairn(stage) {
        const [payments, receipts] = [await filled(stage, 0), await filled(stage, 0)];
        if (history !== undefined) await payments.change({ history: historyByMode[history] });
        const [count, db] = [scaled(stage, messages), await openDb(stage)];
        const figure = await drained(stage, count, (seen, fail) => {
          const consume = (): Consumer =>
            db.consume<Numbered>(
              payments.name,
              async ({ body }, tx) => {
                await pay(tx, body.n);
                await tx.send(receipts, body);
                seen();
              },
              { concurrency: callers, waitSeconds: 1 },
            );
          let consumer = sendsFirst ? undefined : consume();
          const sending = repeat(count, callers, (n) =>
            db.transaction((tx) =>
              insert(tx, [n]).then(() => tx.send(payments, { ...order, n }, hasKeys && { key: keyOf(n) })),
            ),
          );
          sending.then(() => {
            consumer ??= consume();
          }, fail);
          return async () => {
            await consumer?.stop();
            await db.stop();
          };
        });
        expectOnce("paid orders", await takeRows(stage.pool, "payments = 1"), upTo(count));
        expectOnce("receipts", await takeMessages(stage.cairn, receipts.name), upTo(count));
        expectOnce("payments", await takeMessages(stage.cairn, payments.name), []);
        return figure;
      },
    },
  };
};

export const transactionContests: readonly Contest[] = [
  sending(1, 500),
  sending(20, 1_200),
  consuming(1, 20, 1_200),
  example(20, 800),
  example(20, 800, { hasKeys: true }),
  example(16, 800, { sendsFirst: true }),
  example(16, 800, { hasKeys: true, sendsFirst: true }),
  consuming(100, 2, 15_000),
];
