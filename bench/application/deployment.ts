/** Three instances of the application with a PostgreSQL of their own, and what they cost together. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type pg from "pg";
import { randomFrom } from "../../examples/lines/random.ts";
import { median } from "../peers/contest.ts";
import { expectOnce, takeRows, upTo } from "../peers/ledger.ts";
import { CREATE_ORDERS, type Defer, startPool } from "../peers/stage.ts";
import { type Remote, startRemote } from "../support/commands.ts";
import type { Commands } from "./instance.ts";
import type { Setup } from "./ways.ts";

export interface Deployment {
  readonly pool: pg.Pool;
  readonly queues: readonly string[];
  readonly instances: readonly Remote<Commands>[];
}

/** The CPU time is that of Node and PostgreSQL. */
export type Cost = Readonly<Record<"seconds" | "trips" | "statements" | "cpuMs", number>>;

const INSTANCES = 3;
/** A job that waits longer counts as lost. pg-boss looks for missed jobs every 30 s. */
const STUCK_MS = 70_000;
/** The unit of the CPU times in `/proc`. */
const TICK_MS = 10;

/** Every third queue has a cron. `prepare` runs before the first instance starts. */
export const deploy = async (
  way: Setup["way"],
  queueCount: number,
  defer: Defer,
  prepare?: (pool: pg.Pool, queues: readonly string[]) => Promise<void>,
): Promise<Deployment> => {
  const pool = await startPool(1, defer, "shared_preload_libraries=pg_stat_statements");
  await pool.query(`create extension pg_stat_statements; ${CREATE_ORDERS}`);
  const queues = upTo(queueCount).map((n) => `queue_${n}`);
  await prepare?.(pool, queues);
  const setup: Setup = {
    way,
    url: urlOfPool(pool),
    queues,
    scheduled: queues.filter((_, n) => n % 3 === 0),
  };
  const instances: Remote<Commands>[] = [];
  while (instances.length < INSTANCES)
    instances.push(await startRemote<Commands>(join(import.meta.dirname, "instance.ts"), setup, defer));
  return { pool, queues, instances };
};

export const urlOfPool = ({ options: { user, host, port, database } }: pg.Pool): string =>
  `postgres://${user}@${host}:${port}/${database}`;

/** Places orders at random times, instances and queues. Returns the median time from the start of an order to that of its handler. */
export const placeOrders = async (
  { pool, queues, instances }: Deployment,
  count: number,
  perSecond: number,
): Promise<number> => {
  const random = randomFrom(count);
  const anyOf = <T>(all: readonly T[]): T => all[Math.floor(random() * all.length)] as T;
  let atMs = 0;
  await Promise.all(
    upTo(count).map((n) => {
      atMs -= (Math.log(1 - random()) * 1_000) / perSecond;
      return sleep(atMs).then(() => anyOf(instances)("place", anyOf(queues), n));
    }),
  );
  const isOpen = async (): Promise<boolean> =>
    (await pool.query("select from orders where payments = 0")).rows.length > 0;
  const endMs = performance.now() + STUCK_MS;
  do await sleep(1_000);
  while ((await isOpen()) && performance.now() < endMs);
  expectOnce("paid orders", await takeRows(pool, "payments = 1"), upTo(count));
  return median((await Promise.all(instances.map((one) => one("takeWaitsMs")))).flat());
};

/** The totals since the start. */
export const costOf = async ({ pool, instances }: Deployment): Promise<Cost> => {
  const totals = await Promise.all(instances.map((one) => one("totals")));
  const { rows } = await pool.query(
    "select sum(calls) as statements, array(select pid from pg_stat_activity) as pids from pg_stat_statements(false)",
  );
  return {
    seconds: performance.now() / 1_000,
    trips: sum(totals.map(({ trips }) => trips)),
    statements: Number(rows[0].statements),
    cpuMs: sum(totals.map(({ cpuMs }) => cpuMs)) + (await serverCpuMs(rows[0].pids)),
  };
};

/** The parent of these processes has the times of those that have ended. Without Linux's `/proc`, the result is 0. */
export const serverCpuMs = async (pids: readonly number[]): Promise<number> => {
  const children = await Promise.all(pids.map(statusOf));
  const parent = await statusOf(Number(children.find((child) => child.parent)?.parent));
  return sum([parent, ...children].map(({ ticks }) => ticks)) * TICK_MS;
};

const statusOf = async (pid: number): Promise<{ readonly parent: number | undefined; readonly ticks: number }> => {
  const fields = (await readFile(`/proc/${pid}/stat`, "utf8").catch(() => "")).split(" ").map(Number);
  return { parent: fields[3], ticks: sum(fields.slice(13, 17)) };
};

const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);
