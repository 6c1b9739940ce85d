/** The processes of an application, and the rounds of work that the benchmark gives them. Each round checks its ledger. */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { median, scaled } from "../peers/contest.ts";
import { expectOnce, takeRows, upTo } from "../peers/ledger.ts";
import { CREATE_ORDERS, type Defer, newName, type Stage, startBoss, startPool } from "../peers/stage.ts";
import { nowMs, type Remote, startRemote } from "../support/commands.ts";
import { loadLastRelease } from "../support/last-release.ts";
import type { Commands, Counts } from "./instance.ts";
import type { Setup } from "./shops.ts";

type Instance = Remote<Commands>;

export interface Application extends Pick<Stage, "pool" | "scale"> {
  readonly releaseRoot: string;
  /** Starts the process with this number at its first use. */
  instance(number: number): Promise<Instance>;
}

/** Which processes do what, by their numbers. */
export interface Layout extends Partial<Pick<Setup, "hasKeys" | "batchSize" | "payments" | "receipts">> {
  readonly senders: readonly number[];
  readonly handlers: readonly number[];
}

export interface Load extends Layout {
  /** In all processes together: so many senders, and so many handlers. */
  readonly atOnce: number;
  /** If there are fewer senders than handlers. */
  readonly sendersAtOnce?: number;
  readonly orders: number;
  /** The handlers start when all orders are placed. Otherwise they run beside the senders. */
  readonly isBacklog: boolean;
}

/** `value` is in orders a second, and the round trips are those of one order. */
export interface Rate extends Counts {
  readonly value: number;
}

const LOOK_EVERY_MS = 50;
/** If no order is paid for so long, one is lost. */
const STUCK_MS = 60_000;
/** pg-boss polls at this interval by default. The pauses between orders are spread evenly over it. */
const LONGEST_PAUSE_MS = 2_000;
const IDLE_ORDERS = 9;
const QUIET_ORDERS = 45;
/** Cairn's scheduled jobs run once in this time. */
const IDLE_SECONDS = 60;
/** Until then, a new consumer polls more often. */
const SETTLE_MS = 2_000;

export const startApplication = async (scale: number, defer: Defer): Promise<Application> => {
  const pool = await startPool(2, defer, "max_connections=500");
  await pool.query(CREATE_ORDERS);
  await (await startBoss(pool)).stop({ graceful: false });
  const { root: releaseRoot } = await loadLastRelease(defer);
  return { pool, scale, releaseRoot, instance: newInstances(pool, defer) };
};

/** Further processes on the same database, which run until `defer` ends them. */
export const newInstances = (pool: Application["pool"], defer: Defer): Application["instance"] => {
  const { user, host, port, database } = pool.options;
  const instances: Promise<Instance>[] = [];
  const start = (): Promise<Instance> =>
    startRemote<Commands>(join(import.meta.dirname, "instance.ts"), { user, host, port, database }, defer);
  return (number) => (instances[number] ??= start());
};

/** From the start of the first order to the end of the last handler's function. For Cairn, also until it has all commits and receipts. */
export const rateOf = (application: Application, way: Setup["way"], load: Load): Promise<Rate> => {
  const orders = scaled(application, load.orders);
  return inRound(application, way, load, orders, async ({ senders, handlers, all }) => {
    const handle = () => Promise.all(handlers.map((one) => one("handle", load.atOnce / handlers.length)));
    const shareOf = (i: number): readonly number[] => upTo(orders).filter((n) => n % senders.length === i);
    await Promise.all(all.map((one) => one("takeCounts")));
    if (!load.isBacklog) await handle();
    const starts = await Promise.all(
      senders.map((one, i) => one("place", shareOf(i), (load.sendersAtOnce ?? load.atOnce) / senders.length)),
    );
    // Autovacuum would soon give pg-boss these statistics, without which its fetches sort the whole backlog.
    const analyzeMs =
      load.isBacklog && way === "pg-boss" ? await msOf(application.pool.query("analyze pgboss.job")) : 0;
    if (load.isBacklog) await handle();
    const paidAtMs = await untilPaid(handlers, orders);
    const isCairn = way === "Cairn";
    if (isCairn) await Promise.all(all.map((one) => one("finish")));
    const endMs = (isCairn ? nowMs() : paidAtMs) - analyzeMs;
    const counts = await Promise.all(all.map((one) => one("takeCounts")));
    return {
      value: (orders * 1_000) / (endMs - Math.min(...starts)),
      ofPool: sum(counts.map(({ ofPool }) => ofPool)) / orders,
      ofStore: sum(counts.map(({ ofStore }) => ofStore)) / orders,
      connections: Math.max(...counts.map(({ connections }) => connections)),
    };
  });
};

/** The median time in ms from the start of a sender's transaction to the end of the function of a handler that was idle. */
export const latencyOf = (application: Application, way: Setup["way"], layout: Layout): Promise<number> => {
  const orders = scaled(application, IDLE_ORDERS);
  return inRound(application, way, layout, orders, async ({ senders: [sender], handlers }) => {
    await Promise.all(handlers.map((one) => one("handle", 1)));
    const times: number[] = [];
    for (const n of upTo(orders)) {
      await sleep(((n + 0.5) / IDLE_ORDERS) * LONGEST_PAUSE_MS);
      const startMs = Number(await sender?.("place", [n], 1));
      times.push((await untilPaid(handlers, n + 1)) - startMs);
    }
    return median(times);
  });
};

/** The round trips for an order if three arrive in a second, evenly spaced. */
export const quietTripsOf = (application: Application, way: Setup["way"], layout: Layout): Promise<number> => {
  const orders = scaled(application, QUIET_ORDERS);
  return inRound(application, way, layout, orders, async ({ senders: [sender], handlers, all }) => {
    await Promise.all(handlers.map((one) => one("handle", 4)));
    await Promise.all(all.map((one) => one("takeCounts")));
    for (const n of upTo(orders)) await Promise.all([sender?.("place", [n], 1), sleep(1_000 / 3)]);
    await untilPaid(handlers, orders);
    const counts = await Promise.all(all.map((one) => one("takeCounts")));
    return sum(counts.map(({ ofPool, ofStore }) => ofPool + ofStore)) / orders;
  });
};

/** The round trips are those of one second. The instance has a store of its own, so that no other one does its scheduled jobs. */
export const idleCountsOf = async (application: Application, number: number, hasConsumer: boolean): Promise<Counts> => {
  const instance = await application.instance(number);
  await instance("open", { way: "embedCairn", payments: "payments", receipts: "receipts", table: newName() });
  if (hasConsumer) await instance("handle", 1);
  await sleep(SETTLE_MS * application.scale);
  await instance("takeCounts");
  const seconds = IDLE_SECONDS * application.scale;
  await sleep(seconds * 1_000);
  const { ofPool, ofStore, connections } = await instance("takeCounts");
  await instance("close");
  return { ofPool: ofPool / seconds, ofStore: ofStore / seconds, connections };
};

/** Runs the work on new queues, unless the layout names them. Throws unless each order was paid once, and has one receipt. */
const inRound = async <T>(
  { pool, instance, releaseRoot }: Application,
  way: Setup["way"],
  { senders: senderNumbers, handlers: handlerNumbers, ...options }: Layout,
  orders: number,
  work: (instances: Readonly<Record<"senders" | "handlers" | "all", readonly Instance[]>>) => Promise<T>,
): Promise<T> => {
  const senders = await Promise.all(senderNumbers.map(instance));
  const handlers = await Promise.all(handlerNumbers.map(instance));
  const all = [...new Set([...senders, ...handlers])];
  // Each version has a store of its own.
  const table = way.toLowerCase().replaceAll(/\W/g, "");
  const setup = { payments: newName(), receipts: newName(), ...options, way, table, releaseRoot };
  // The jobs of earlier rounds would slow pg-boss down.
  await pool.query("truncate pgboss.job");
  await Promise.all(all.map((one) => one("open", setup)));
  const result = await work({ senders, handlers, all });
  await Promise.all(all.map((one) => one("finish")));
  const left = async (queue: string): Promise<readonly number[]> => (await all[0]?.("left", queue)) ?? [];
  expectOnce("paid orders", await takeRows(pool, "payments = 1"), upTo(orders));
  expectOnce("receipts", await left(setup.receipts), upTo(orders));
  expectOnce("payments", await left(setup.payments), []);
  await Promise.all(all.map((one) => one("close")));
  return result;
};

/** Returns when the last of them was paid. */
const untilPaid = async (handlers: readonly Instance[], orders: number): Promise<number> => {
  let last = { paid: 0, atMs: performance.now() };
  for (;;) {
    await sleep(LOOK_EVERY_MS);
    const all = await Promise.all(handlers.map((one) => one("progress")));
    const paid = sum(all.map((one) => one.paid));
    if (paid >= orders) return Math.max(...all.map(({ lastAtMs }) => lastAtMs));
    if (paid > last.paid) last = { paid, atMs: performance.now() };
    if (performance.now() > last.atMs + STUCK_MS) throw new Error(`only ${paid} of ${orders} orders were paid`);
  }
};

const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);

const msOf = async (running: Promise<unknown>): Promise<number> => {
  const startMs = performance.now();
  await running;
  return performance.now() - startMs;
};
