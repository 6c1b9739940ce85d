/** The README's example with and without `outbox` and `prefetch`, beside pg-boss with single fetches and with its best batch size. */
import { chosen, median } from "../peers/contest.ts";
import { upTo } from "../peers/ledger.ts";
import { withStops } from "../peers/stage.ts";
import { lineOf } from "../support/table.ts";
import { type EmbeddedOptions, inProcesses, ratioOf } from "./embedded.ts";
import { importRateOf } from "./import.ts";
import { type Application, type Load, latencyOf, quietTripsOf, rateOf, startApplication } from "./rounds.ts";
import type { Setup } from "./shops.ts";

type Way = Pick<Setup, "way" | "outbox" | "prefetch" | "batchSize">;

interface Row {
  readonly name: string;
  /** With both options, as a multiple of pg-boss's rate with single fetches. */
  readonly leastRatio?: number;
  /** Returns jobs a second. */
  measure(application: Application, way: Way, jobs: number): Promise<number>;
  /** The size of a run, given the rate of the run before it. */
  jobsAt(rate: number): number;
}

const SINGLE: Way = { way: "pg-boss" };
const BATCHES: readonly Way[] = [5, 25, 100].map((batchSize) => ({ way: "pg-boss", batchSize }));
const DEFAULTS: Way = { way: "Cairn" };
const OPTIONS: Way = { way: "Cairn", outbox: true, prefetch: true };

/** Each run opens new clients, whose connections must warm up. Concurrent transactions use more of them, so their runs are longer. */
const RUN_SECONDS = { alone: 3, concurrent: 8 };
/** A trial warms a way up, and finds its rate roughly. */
const TRIAL_JOBS = 300;
/** For each process, before the first row. V8 needs them to optimize the code that runs once for each round. */
const WARM_UP_ORDERS = 1_500;
const MOST_QUIET_TRIPS = 28;
const MOST_IDLE_MS = 50;

const HEAD = [
  "jobs; processes; senders + handlers",
  "pg-boss, a second",
  "× its best batch",
  "× defaults",
  "× both options",
  "target",
];
const WIDTHS = [36, 17, 16, 10, 14, 14];

/** Prints tables in Markdown. False if a row misses its target. */
export const measurePrefetch = (
  print: (line: string) => void,
  { only = "", scale = 1, rounds = 3 }: EmbeddedOptions,
): Promise<boolean> =>
  withStops(async (defer) => {
    const wanted = chosen([...rows, { name: "quiet" }], only);
    const application = await startApplication(scale, defer);
    const warming = { ...inProcesses(4), atOnce: 12, orders: 4 * WARM_UP_ORDERS, isBacklog: false };
    for (const { way, ...options } of [SINGLE, OPTIONS]) await rateOf(application, way, { ...warming, ...options });
    let areMet = true;
    const judge = (target: string, isMet: boolean): string => {
      areMet &&= isMet;
      return isMet ? target : `${target}: missed`;
    };
    print(lineOf(WIDTHS, HEAD));
    print(lineOf(WIDTHS));
    for (const row of rows.filter((one) => wanted.includes(one))) {
      const { cells, ratio } = await compare(application, row, rounds);
      const target = row.leastRatio ? judge(`≥ ${row.leastRatio}`, ratio >= row.leastRatio) : "";
      print(lineOf(WIDTHS, [row.name, ...cells, target]));
    }
    if (!wanted.some(({ name }) => name === "quiet")) return areMet;
    for (const [name, { way, ...options }] of Object.entries({ defaults: DEFAULTS, "both options": OPTIONS })) {
      const layout = { ...inProcesses(1), ...options };
      const trips = await quietTripsOf(application, way, layout);
      const ms = await latencyOf(application, way, layout);
      print(
        `${name}: ${trips.toFixed(1)} round trips for an order at three a second (${judge(`≤ ${MOST_QUIET_TRIPS}`, trips <= MOST_QUIET_TRIPS)})`,
      );
      print(
        `${name}: ${ms.toFixed()} ms from a send to an idle handler (${judge(`≤ ${MOST_IDLE_MS}`, ms <= MOST_IDLE_MS)})`,
      );
    }
    return areMet;
  });

const compare = async (
  application: Application,
  row: Row,
  rounds: number,
): Promise<{ readonly cells: readonly string[]; readonly ratio: number }> => {
  const lastRates = new Map<Way, number>();
  const lastRateOf = (way: Way): number => Number(lastRates.get(way));
  for (const way of [SINGLE, ...BATCHES, DEFAULTS, OPTIONS])
    lastRates.set(way, await row.measure(application, way, way === DEFAULTS ? TRIAL_JOBS / 3 : TRIAL_JOBS));
  const best = BATCHES.reduce((a, b) => (lastRateOf(a) >= lastRateOf(b) ? a : b));
  const entrants = [SINGLE, best, DEFAULTS, OPTIONS].map((way) => ({ way, rates: [] as number[] }));
  for (const round of upTo(rounds)) {
    for (const { way, rates } of round % 2 ? entrants.toReversed() : entrants) {
      const rate = await row.measure(application, way, row.jobsAt(lastRateOf(way)));
      lastRates.set(way, rate);
      rates.push(rate);
    }
  }
  const [single = [], ...others] = entrants.map(({ rates }) => rates);
  const [batched = 0, defaults = 0, ratio = 0] = others.map((rates) => ratioOf(rates, single));
  const cells = [
    median(single).toFixed(),
    `${batched.toFixed(2)} (${best.batchSize})`,
    defaults.toFixed(2),
    ratio.toFixed(2),
  ];
  return { cells, ratio };
};

const orderRows = (name: string, shape: Omit<Load, "isBacklog" | "orders">, leastRatio: number): readonly Row[] =>
  [true, false].map((isBacklog) => ({
    name: `${name}; ${isBacklog ? "backlog" : "side by side"}`,
    leastRatio,
    jobsAt: (rate) => Math.ceil(rate * RUN_SECONDS[shape.atOnce > 1 ? "concurrent" : "alone"]),
    measure: async (application, { way, ...options }, orders) =>
      (await rateOf(application, way, { ...shape, ...options, orders, isBacklog })).value,
  }));

const busy = { sendersAtOnce: 8, atOnce: 12 };

const rows: readonly Row[] = [
  ...orderRows("plain; 1; 1 + 1", { ...inProcesses(1), atOnce: 1 }, 1.3),
  ...orderRows("plain; 1; 8 + 12", { ...inProcesses(1), ...busy }, 1.3),
  ...orderRows("plain; 4; 8 + 12", { ...inProcesses(4), ...busy }, 1.2),
  ...orderRows("keys; 1; 8 + 12", { ...inProcesses(1), ...busy, hasKeys: true }, 1),
  ...orderRows("keys; 4; 8 + 12", { ...inProcesses(4), ...busy, hasKeys: true }, 0.7),
  { name: "an import of 5,000 rows", jobsAt: () => 5_000, measure: importRateOf },
];
