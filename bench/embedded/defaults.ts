/** The README's example with no option, beside pg-boss with single fetches and with its best batch size. */
import { chosen, median } from "../peers/contest.ts";
import { upTo } from "../peers/ledger.ts";
import { withStops } from "../peers/stage.ts";
import { lineOf } from "../support/table.ts";
import { type EmbeddedOptions, inProcesses, ratioOf } from "./embedded.ts";
import { importRateOf } from "./import.ts";
import {
  type Application,
  type Load,
  latencyOf,
  newInstances,
  quietTripsOf,
  rateOf,
  startApplication,
} from "./rounds.ts";
import type { Setup } from "./shops.ts";

type Way = Pick<Setup, "way" | "batchSize">;

interface Row {
  readonly name: string;
  /** The least multiple of pg-boss's rate. */
  readonly target?: number | undefined;
  /** Each of its runs starts its own processes. */
  readonly isCold?: true;
  /** Returns jobs a second. */
  measure(application: Application, way: Way, jobs: number): Promise<number>;
  /** The size of a run, given the rate of the run before it. */
  jobsAt(rate: number): number;
}

const SINGLE: Way = { way: "pg-boss" };
const BATCHES: readonly Way[] = [5, 25, 100].map((batchSize) => ({ way: "pg-boss", batchSize }));
const DEFAULTS: Way = { way: "Cairn" };

/** Each run opens new clients, whose connections must warm up. Concurrent transactions use more of them, so their runs are longer. */
const RUN_SECONDS = { alone: 3, concurrent: 8 };
/** A trial warms a way up, and finds its rate roughly. */
const TRIAL_JOBS = 300;
/** For each process, before the first row. V8 needs them to optimize the code that runs once for each round. */
const WARM_UP_ORDERS = 1_500;
/** Most users' processes never see more at once. */
const FIRST_ORDERS = 300;
const PROCESSES = 4;
const MOST_IDLE_MS = 50;

const HEAD = ["jobs; processes; senders + handlers", "pg-boss, a second", "× its best batch", "× Cairn", "target"];
const WIDTHS = [36, 17, 16, 7, 13];

/** Prints tables in Markdown. False if a row misses its target. */
export const measureDefaults = (
  print: (line: string) => void,
  { only = "", scale = 1, rounds = 3 }: EmbeddedOptions,
): Promise<boolean> =>
  withStops(async (defer) => {
    const wanted = chosen([...rows, { name: "quiet" }], only);
    const application = await startApplication(scale, defer);
    const warming = { ...inProcesses(PROCESSES), atOnce: 12, orders: PROCESSES * WARM_UP_ORDERS, isBacklog: false };
    if (!wanted.every((row) => "isCold" in row))
      for (const { way } of [SINGLE, DEFAULTS]) await rateOf(application, way, warming);
    let areMet = true;
    const judge = (target: string, isReached: boolean): string => {
      areMet &&= isReached;
      return isReached ? target : `${target}: missed`;
    };
    print(lineOf(WIDTHS, HEAD));
    print(lineOf(WIDTHS));
    for (const row of rows.filter((one) => wanted.includes(one))) {
      const { cells, toPeer } = await compare(application, row, rounds);
      const verdict = row.target === undefined ? "" : judge(`≥ ${row.target}`, toPeer >= row.target);
      print(lineOf(WIDTHS, [row.name, ...cells, verdict]));
    }
    if (!wanted.some(({ name }) => name === "quiet")) return areMet;
    // Each version has a process of its own, because Cairn changes the pool that it is given.
    const released = { ...application, instance: (number: number) => application.instance(PROCESSES + number) };
    const layout = inProcesses(1);
    const before = await quietTripsOf(released, "the last release", layout);
    const trips = await quietTripsOf(application, "embedCairn", layout);
    const ms = await latencyOf(application, "Cairn", layout);
    // Polls and scheduled jobs move both figures by up to half a round trip.
    const verdict = judge(`the last release takes ${before.toFixed(1)}`, trips < before + 1);
    print(`quiet: ${trips.toFixed(1)} round trips for an order at three a second (${verdict})`);
    print(
      `quiet: ${ms.toFixed()} ms from a send to an idle handler (${judge(`≤ ${MOST_IDLE_MS}`, ms <= MOST_IDLE_MS)})`,
    );
    return areMet;
  });

const compare = async (
  application: Application,
  row: Row,
  rounds: number,
): Promise<{ readonly cells: readonly string[]; readonly toPeer: number }> => {
  const lastRates = new Map<Way, number>();
  const lastRateOf = (way: Way): number => Number(lastRates.get(way));
  for (const way of [SINGLE, ...BATCHES, DEFAULTS]) lastRates.set(way, await row.measure(application, way, TRIAL_JOBS));
  const best = BATCHES.reduce((a, b) => (lastRateOf(a) >= lastRateOf(b) ? a : b));
  const entrants = [SINGLE, best, DEFAULTS].map((way) => ({ way, rates: [] as number[] }));
  for (const round of upTo(rounds)) {
    for (const { way, rates } of round % 2 ? entrants.toReversed() : entrants) {
      const rate = await row.measure(application, way, row.jobsAt(lastRateOf(way)));
      lastRates.set(way, rate);
      rates.push(rate);
    }
  }
  const [single = [], ...others] = entrants.map(({ rates }) => rates);
  const [batched = 0, ratio = 0] = others.map((rates) => ratioOf(rates, single));
  const cells = [median(single).toFixed(), `${batched.toFixed(2)} (${best.batchSize})`, ratio.toFixed(2)];
  return { cells, toPeer: ratio };
};

/** The targets are those with a backlog, and side by side. */
const orderRows = (
  name: string,
  targets: readonly number[],
  shape: Omit<Load, "isBacklog" | "orders">,
): readonly Row[] =>
  [true, false].map((isBacklog, i) => ({
    name: `${name}; ${isBacklog ? "backlog" : "side by side"}`,
    target: targets[i],
    jobsAt: (rate) => Math.ceil(rate * RUN_SECONDS[shape.atOnce > 1 ? "concurrent" : "alone"]),
    measure: async (application, { way, ...options }, orders) =>
      (await rateOf(application, way, { ...shape, ...options, orders, isBacklog })).value,
  }));

const coldRow = (name: string, target: number | undefined, shape: Omit<Load, "isBacklog" | "orders">): Row => ({
  name: `${name}; new processes`,
  target,
  isCold: true,
  jobsAt: () => FIRST_ORDERS,
  measure: (application, { way, ...options }) =>
    withStops(async (defer) => {
      const cold = { ...application, instance: newInstances(application.pool, defer) };
      return (await rateOf(cold, way, { ...shape, ...options, orders: FIRST_ORDERS, isBacklog: false })).value;
    }),
});

const busy = { sendersAtOnce: 8, atOnce: 12 };

const rows: readonly Row[] = [
  ...orderRows("plain; 1; 1 + 1", [1.7, 2], { ...inProcesses(1), atOnce: 1 }),
  ...orderRows("plain; 1; 8 + 12", [1.5, 1.8], { ...inProcesses(1), ...busy }),
  ...orderRows("plain; 4; 8 + 12", [1.3, 1.6], { ...inProcesses(4), ...busy }),
  ...orderRows("keys; 1; 8 + 12", [1.1, 1.3], { ...inProcesses(1), ...busy, hasKeys: true }),
  ...orderRows("keys; 4; 8 + 12", [0.9, 1], { ...inProcesses(4), ...busy, hasKeys: true }),
  coldRow("plain; 1; 8 + 12", undefined, { ...inProcesses(1), ...busy }),
  coldRow("plain; 4; 8 + 12", 0.9, { ...inProcesses(4), ...busy }),
  coldRow("keys; 1; 8 + 12", 0.7, { ...inProcesses(1), ...busy, hasKeys: true }),
  coldRow("keys; 4; 8 + 12", 0.7, { ...inProcesses(4), ...busy, hasKeys: true }),
  { name: "an import of 5,000 rows", jobsAt: () => 5_000, measure: importRateOf },
];
