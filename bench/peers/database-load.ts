/** What a service costs the PostgreSQL that has its store. The server counts it, so the speed of the machine hardly matters. */
import { setTimeout as sleep } from "node:timers/promises";
import { Cairn, type Queue } from "../../client/src/index.ts";
import { startCairn } from "../../local/index.ts";
import { lineOf } from "../support/table.ts";
import { repeat } from "./contest.ts";
import { order, startPool, withStops } from "./stage.ts";

/** Returns the number of seconds or messages that share the cost. */
type Work = (queue: Queue, scale: number) => Promise<number>;

const WIDTHS = [44, 10, 9];

/** The scheduled jobs run once in this time. */
const IDLE_SECONDS = 60;

const idle: Work = (_, scale) => sleep(IDLE_SECONDS * scale * 1_000, IDLE_SECONDS * scale);

/** The consumer has handled each call's messages before the next call. */
const passing =
  (calls: number, size: number): Work =>
  async (queue, scale) => {
    let [left, handled] = [0, Promise.withResolvers<void>()];
    const handler = (): void => {
      if (--left === 0) handled.resolve();
    };
    const consumer = queue.consume(handler, { concurrency: size, waitSeconds: 1 });
    const count = Math.ceil(calls * scale);
    await repeat(count, 1, async () => {
      [left, handled] = [size, Promise.withResolvers()];
      await queue.sendAll(Array(size).fill({ body: order }));
      await handled.promise;
    });
    await consumer.stop();
    return count * size;
  };

const rows: Readonly<Record<string, Work>> = {
  "a second of an idle service": idle,
  async "the same, with a consumer that waits"(queue, scale) {
    const consumer = queue.consume(() => {});
    return idle(queue, scale).finally(() => consumer.stop());
  },
  "a message, sent and consumed alone": passing(300, 1),
  "a message, sent and consumed with 99 others": passing(20, 100),
};

/** Prints a table in Markdown. The statements are those on the store, without the settings that precede them. */
export const measureDatabaseLoad = (print: (line: string) => void, scale = 1): Promise<void> =>
  withStops(async (defer) => {
    // The first clean-up of the new catalogue would count as the work of one row.
    const pool = await startPool(1, defer, "shared_preload_libraries=pg_stat_statements", "autovacuum=off");
    await pool.query("create extension pg_stat_statements");
    const { user, host, port, database } = pool.options;
    const service = await startCairn({ database: `postgres://${user}@${host}:${port}/${database}` });
    defer(service.stop);
    const queue = new Cairn({ url: service.url }).queue("orders");
    await queue.declare();
    print(lineOf(WIDTHS, ["work", "statements", "WAL bytes"]));
    print(lineOf(WIDTHS));
    for (const [name, work] of Object.entries(rows)) {
      const before = await pool.query("select pg_stat_statements_reset(), pg_current_wal_insert_lsn() as lsn");
      const count = await work(queue, scale);
      const after = await pool.query(
        `select sum(calls) as statements, pg_current_wal_insert_lsn() - $1 as wal from pg_stat_statements
         where query like '%cairn_service%' and query !~* '^\\s*set'`,
        [before.rows[0].lsn],
      );
      const { statements, wal } = after.rows[0];
      print(lineOf(WIDTHS, [name, (statements / count).toFixed(1), (wal / count).toFixed()]));
    }
  });
