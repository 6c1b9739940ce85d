/** The README's example with and without `outbox` and `prefetch`, beside pg-boss with single fetches and with its best batch size. */
import { chosen, median, scaled } from "../peers/contest.ts";
import { upTo } from "../peers/ledger.ts";
import { withStops } from "../peers/stage.ts";
import { isMet, type Limit, MOST_ROUNDS, mediansOf, type Pair, untilClear } from "../support/rounds.ts";
import { lineOf } from "../support/table.ts";
import { type EmbeddedOptions, inProcesses, ratioOf } from "./embedded.ts";
import { importRateOf } from "./import.ts";
import { type Application, type Load, latencyOf, quietTripsOf, rateOf, startApplication } from "./rounds.ts";
import type { Setup } from "./shops.ts";

type Way = Pick<Setup, "way" | "outbox" | "prefetch" | "batchSize">;

interface Row {
  readonly name: string;
  /** Whether the row has limits, and is also compared with the last release. */
  readonly hasTarget: boolean;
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
const PROCESSES = 4;
/** With both options, as a multiple of pg-boss's rate. It leaves room, because the ratio depends on the machine. */
const LEAST_TO_PEER = 0.5;
/** The same for the last release's rate. */
const LEAST_RATIO = 0.9;
const ROUND_SECONDS = 2;
/** With the outbox, each job of a quiet application gets a hand-over of its own. */
const QUIET = [
  { name: "defaults", way: DEFAULTS, mostTrips: 28 },
  { name: "both options", way: OPTIONS, mostTrips: 45 },
] as const;
const MOST_IDLE_MS = 50;

const HEAD = [
  "jobs; processes; senders + handlers",
  "pg-boss, a second",
  "× its best batch",
  "× defaults",
  "× both options",
  "× the last release",
  "their targets",
];
const WIDTHS = [36, 17, 16, 10, 14, 18, 14];

/** Prints tables in Markdown. False if a row misses its target. */
export const measurePrefetch = (
  print: (line: string) => void,
  { only = "", scale = 1, rounds = 3 }: EmbeddedOptions,
): Promise<boolean> =>
  withStops(async (defer) => {
    const wanted = chosen([...rows, { name: "quiet" }], only);
    const application = await startApplication(scale, defer);
    // Each version has processes of its own, because Cairn changes the pool that it is given.
    const released = { ...application, instance: (number: number) => application.instance(PROCESSES + number) };
    const warming = { ...inProcesses(PROCESSES), atOnce: 12, orders: PROCESSES * WARM_UP_ORDERS, isBacklog: false };
    await rateOf(released, "the last release", { ...warming, outbox: true, prefetch: true });
    for (const { way, ...options } of [SINGLE, OPTIONS]) await rateOf(application, way, { ...warming, ...options });
    let areMet = true;
    const judge = (target: string, isReached: boolean): string => {
      areMet &&= isReached;
      return isReached ? target : `${target}: missed`;
    };
    print(lineOf(WIDTHS, HEAD));
    print(lineOf(WIDTHS));
    for (const row of rows.filter((one) => wanted.includes(one))) {
      const { cells, rate, toPeer } = await compare(application, row, rounds);
      const pairs = row.hasTarget && (await besideRelease({ base: released, today: application }, row, rate));
      const verdict = pairs
        ? [
            mediansOf(pairs).ratio.toFixed(2),
            `${judge(`≥ ${LEAST_TO_PEER}`, toPeer >= LEAST_TO_PEER)}; ${judge(`≥ ${LEAST_RATIO}`, isMet(pairs, keepsUp))}`,
          ]
        : [];
      print(lineOf(WIDTHS, [row.name, ...cells, ...verdict]));
    }
    if (!wanted.some(({ name }) => name === "quiet")) return areMet;
    for (const {
      name,
      way: { way, ...options },
      mostTrips,
    } of QUIET) {
      const layout = { ...inProcesses(1), ...options };
      const trips = await quietTripsOf(application, way, layout);
      const ms = await latencyOf(application, way, layout);
      print(
        `${name}: ${trips.toFixed(1)} round trips for an order at three a second (${judge(`≤ ${mostTrips}`, trips <= mostTrips)})`,
      );
      print(
        `${name}: ${ms.toFixed()} ms from a send to an idle handler (${judge(`≤ ${MOST_IDLE_MS}`, ms <= MOST_IDLE_MS)})`,
      );
    }
    return areMet;
  });

const keepsUp: Limit = ({ base, today }) => today >= LEAST_RATIO * base;

/** Both versions use `embedCairn` with both options. `rate` gives the size of a round. */
const besideRelease = async ({ base, today }: Pair<Application>, row: Row, rate: number): Promise<readonly Pair[]> => {
  const jobs = Math.ceil(rate * ROUND_SECONDS);
  const release: Way = { ...OPTIONS, way: "the last release" };
  // Today's processes have already warmed up with this row.
  await row.measure(base, release, row.jobsAt(rate));
  return untilClear(
    {
      base: () => row.measure(base, release, jobs),
      today: () => row.measure(today, { ...OPTIONS, way: "embedCairn" }, jobs),
    },
    [keepsUp],
    scaled(today, MOST_ROUNDS),
  );
};

const compare = async (
  application: Application,
  row: Row,
  rounds: number,
): Promise<{ readonly cells: readonly string[]; readonly rate: number; readonly toPeer: number }> => {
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
  return { cells, rate: lastRateOf(OPTIONS), toPeer: ratio };
};

const orderRows = (name: string, shape: Omit<Load, "isBacklog" | "orders">): readonly Row[] =>
  [true, false].map((isBacklog) => ({
    name: `${name}; ${isBacklog ? "backlog" : "side by side"}`,
    hasTarget: true,
    jobsAt: (rate) => Math.ceil(rate * RUN_SECONDS[shape.atOnce > 1 ? "concurrent" : "alone"]),
    measure: async (application, { way, ...options }, orders) =>
      (await rateOf(application, way, { ...shape, ...options, orders, isBacklog })).value,
  }));

const busy = { sendersAtOnce: 8, atOnce: 12 };

const rows: readonly Row[] = [
  ...orderRows("plain; 1; 1 + 1", { ...inProcesses(1), atOnce: 1 }),
  ...orderRows("plain; 1; 8 + 12", { ...inProcesses(1), ...busy }),
  ...orderRows("plain; 4; 8 + 12", { ...inProcesses(4), ...busy }),
  ...orderRows("keys; 1; 8 + 12", { ...inProcesses(1), ...busy, hasKeys: true }),
  ...orderRows("keys; 4; 8 + 12", { ...inProcesses(4), ...busy, hasKeys: true }),
  { name: "an import of 5,000 rows", hasTarget: false, jobsAt: () => 5_000, measure: importRateOf },
];
