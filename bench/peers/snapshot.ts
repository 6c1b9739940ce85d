/**
 * What an old snapshot, such as that of `pg_dump`, costs Cairn and pg-boss. The server counts the buffers that their statements touch,
 * so the speed of the machine doesn't matter.
 */
import type pg from "pg";
import { PgBoss } from "pg-boss";
import { Cairn } from "../../client/src/index.ts";
import { startCairn } from "../../local/index.ts";
import { lineOf } from "../support/table.ts";
import { repeat } from "./contest.ts";
import { expectOnce, type Numbered, upTo } from "./ledger.ts";
import { type Defer, order, startPool, withStops } from "./stage.ts";

interface Entrant {
  /** Sends a message, and returns the number of the one that has then been handled. */
  pass(n: number): Promise<number>;
  sendDelayed(): Promise<unknown>;
}

/** Of Cairn's growth to pg-boss's. */
const MOST_RATIO = 2;
/** The first and the last of these parts of the messages are compared. */
const PARTS = 10;
/** Some messages stay in the queue, as those do that wait for a retry: these from the start, and later ones now and then. */
const DELAYED_AT_FIRST = 100;
const DELAYED_EVERY = 500;
/** One row sends these before the last part. They are more than a shortcut of the store can list. */
const REMINDERS = 60;
const DELAY_SECONDS = 3_600;
const WIDTHS = [21, 14, 13, 6];

/** Prints a table in Markdown. False if Cairn misses its target. */
export const measureSnapshot = (print: (line: string) => void, messages = 2_500): Promise<boolean> =>
  withStops(async (defer) => {
    const pool = await startPool(4, defer, "shared_preload_libraries=pg_stat_statements");
    await pool.query("create extension pg_stat_statements");
    print(lineOf(WIDTHS, ["queue", "buffers, first", "buffers, last", "growth"]));
    print(lineOf(WIDTHS));
    const growths: number[] = [];
    for (const [name, start, reminders] of [
      ["pg-boss", startBoss, 0],
      ["Cairn", startConsumer, 0],
      [`Cairn, ${REMINDERS} reminders`, startConsumer, REMINDERS],
    ] as const) {
      const [first, last] = await withStops(async (stop) =>
        costsOf(pool, await start(pool, stop, reminders > 0 ? "others" : "orders"), messages, reminders),
      );
      print(lineOf(WIDTHS, [name, ...[first, last, last - first].map((count) => count.toFixed())]));
      growths.push(last - first);
    }
    const ratio = Number(growths[1]) / Number(growths[0]);
    print(`\nCairn's growth is ${ratio.toFixed(2)} times pg-boss's, and may be ${MOST_RATIO} times.`);
    return ratio <= MOST_RATIO;
  });

/** The buffers for each message, in the first part and in the last. */
async function costsOf(
  pool: pg.Pool,
  { pass, sendDelayed }: Entrant,
  messages: number,
  reminders: number,
): Promise<readonly [number, number]> {
  const part = Math.ceil(messages / PARTS);
  const handled: number[] = [];
  const costOf = async (count: number): Promise<number> => {
    await pool.query("select pg_stat_statements_reset()");
    await repeat(count, 1, async () => {
      if (handled.length % DELAYED_EVERY === 0) await sendDelayed();
      handled.push(await pass(handled.length));
    });
    const { rows } = await pool.query("select sum(shared_blks_hit + shared_blks_read) from pg_stat_statements");
    return rows[0].sum / count;
  };
  await repeat(DELAYED_AT_FIRST, 1, sendDelayed);
  // New connections first read the catalogue.
  await costOf(10);
  const dump = await pool.connect();
  try {
    await dump.query("begin isolation level repeatable read; select 1");
    const first = await costOf(part);
    await costOf(messages - 2 * part);
    await repeat(reminders, 1, sendDelayed);
    const last = await costOf(part);
    expectOnce("messages", handled, upTo(handled.length));
    return [first, last];
  } finally {
    dump.release(true);
  }
}

async function startBoss(pool: pg.Pool, defer: Defer): Promise<Entrant> {
  const db = { executeSql: (text: string, values?: unknown[]) => pool.query(text, values) };
  const boss = new PgBoss({ db, schedule: false, supervise: false });
  await boss.on("error", console.error).start();
  defer(() => boss.stop({ graceful: false }));
  await boss.createQueue("orders");
  return {
    sendDelayed: () => boss.send("orders", order, { startAfter: DELAY_SECONDS }),
    async pass(n) {
      await boss.send("orders", { ...order, n });
      const [job] = await boss.fetch<Numbered>("orders");
      if (job === undefined) throw new Error(`pg-boss has not delivered job ${n}`);
      await boss.complete("orders", job.id);
      return job.data.n;
    },
  };
}

/** A waiting consumer reads the queue twice for each message, where pg-boss is asked only once. */
async function startConsumer(
  { options: { user, host, port, database } }: pg.Pool,
  defer: Defer,
  name: string,
): Promise<Entrant> {
  const service = await startCairn({ database: `postgres://${user}@${host}:${port}/${database}` });
  defer(service.stop);
  const queue = new Cairn({ url: service.url }).queue<Numbered>(name);
  await queue.declare();
  let handled = Promise.withResolvers<number>();
  const consumer = queue.consume(({ body }) => handled.resolve(body.n), { waitSeconds: 1 });
  defer(() => consumer.stop());
  return {
    sendDelayed: () => queue.send({ ...order, n: -1 }, { delaySeconds: DELAY_SECONDS }),
    async pass(n) {
      handled = Promise.withResolvers();
      await queue.send({ ...order, n });
      return handled.promise;
    },
  };
}
