/** The README's example with an embedded Cairn, in real processes, beside pg-boss on the same PostgreSQL. */
import { chosen, median } from "../peers/contest.ts";
import { upTo } from "../peers/ledger.ts";
import { run } from "../peers/peers.ts";
import { withStops } from "../peers/stage.ts";
import { lineOf } from "../support/table.ts";
import {
  type Application,
  idleCountsOf,
  type Layout,
  type Load,
  latencyOf,
  type Rate,
  rateOf,
  startApplication,
} from "./rounds.ts";
import type { Setup } from "./shops.ts";

export interface EmbeddedOptions {
  /** Only the rows whose name matches this regular expression. */
  readonly only?: string | undefined;
  readonly scale?: number;
  readonly rounds?: number;
}

interface Target {
  readonly text: string;
  readonly isMet: boolean;
}

interface Table {
  readonly head: readonly string[];
  readonly widths: readonly number[];
}

interface Result {
  readonly cells: readonly string[];
  readonly targets: readonly Target[];
}

interface Row {
  readonly table: Table;
  readonly name: string;
  /** It hardly loads the machine, and has a process of its own. So it runs beside the rows of the table before its own. */
  readonly isIdle?: true;
  measure(application: Application, rounds: number): Promise<Result>;
}

const MOST_CONNECTIONS = 3;
/** V8 needs several hundred transactions in each process to optimize their code. */
const WARM_UP_ORDERS = 400;

/** Prints tables in Markdown. False if a row misses a target. */
export const measureEmbedded = (
  print: (line: string) => void,
  { only, scale = 1, rounds = 5 }: EmbeddedOptions,
): Promise<boolean> =>
  withStops(async (defer) => {
    const wanted = chosen(rows, only);
    const application = await startApplication(scale, defer);
    const results = new Map<Row, Promise<Result>>();
    const start = (row: Row): Promise<Result> => {
      const result = results.get(row) ?? row.measure(application, rounds);
      results.set(row, result);
      return result;
    };
    let areMet = true;
    for (const [table, some] of Map.groupBy(wanted, (row) => row.table)) {
      if (results.size > 0) print("");
      print(lineOf(table.widths, table.head));
      print(lineOf(table.widths));
      // Their errors are thrown when their turn comes.
      if (table === latencies || table === idle) for (const row of wanted) if (row.isIdle) start(row).catch(() => {});
      for (const row of some) {
        const { cells, targets } = await start(row);
        const texts = targets.map(({ text, isMet }) => (isMet ? text : `${text}: missed`));
        print(lineOf(table.widths, [row.name, ...cells, texts.join("; ")]));
        areMet &&= targets.every(({ isMet }) => isMet);
      }
    }
    return areMet;
  });

const atLeast = (value: number, least: number, unit: string): Target => ({
  text: `≥ ${least} ${unit}`,
  isMet: value >= least,
});

const atMost = (value: number, most: number, unit: string): Target => ({
  text: `≤ ${most} ${unit}`,
  isMet: value <= most,
});

export const inProcesses = (count: number): Layout => ({ senders: upTo(count), handlers: upTo(count) });

const warm = new WeakSet<object>();

const warmUp = async (application: Application, { senders, handlers }: Layout): Promise<void> => {
  for (const number of [...senders, ...handlers]) {
    const instance = await application.instance(number);
    if (warm.has(instance)) continue;
    warm.add(instance);
    const load = { senders: [number], handlers: [number], atOnce: 10, orders: WARM_UP_ORDERS, isBacklog: true };
    for (const way of ["pg-boss", "Cairn"] as const) await rateOf(application, way, load);
  }
};

/** The rounds of pg-boss and of Cairn take turns. `ratio` is the median of the ratios within each round. */
const compare = async (application: Application, peer: Setup["way"], load: Load, rounds: number) => {
  await warmUp(application, load);
  const all = { peer: [] as Rate[], own: [] as Rate[] };
  const measure = (way: Setup["way"], rates: Rate[]) => async (given: Application) => {
    const rate = await rateOf(given, way, load);
    rates.push(rate);
    return rate;
  };
  const ways = { peer: measure(peer, all.peer), own: measure("Cairn", all.own) };
  await run(application, { name: peer, unit: "a second", ways }, rounds);
  // Without the round that warms up.
  const [theirs, ours] = [all.peer.slice(-rounds), all.own.slice(-rounds)];
  const ratio = median(ours.map(({ value }, round) => value / Number(theirs[round]?.value)));
  return { theirs: mediansOf(theirs), ours: mediansOf(ours), ratio };
};

const mediansOf = (all: readonly Rate[]) => ({
  value: median(all.map(({ value }) => value)),
  trips: median(all.map(({ ofPool, ofStore }) => ofPool + ofStore)),
  ofStore: median(all.map(({ ofStore }) => ofStore)),
  connections: Math.max(...all.map(({ connections }) => connections)),
});

const rates: Table = {
  head: [
    "orders a second",
    "pg-boss",
    "Cairn",
    "× pg-boss",
    "round trips: pg-boss",
    "Cairn",
    "its store",
    "connections",
    "target",
  ],
  widths: [58, 7, 5, 9, 20, 5, 9, 11, 25],
};

/** The targets are those of a backlog. */
const rateRows = (
  name: string,
  shape: Omit<Load, "isBacklog">,
  { leastRatio, mostTrips }: { readonly leastRatio?: number; readonly mostTrips?: number } = {},
): readonly Row[] =>
  [true, false].map(
    (isBacklog): Row => ({
      table: rates,
      name: `${name}, ${isBacklog ? "backlog" : "side by side"}`,
      async measure(application, rounds) {
        const { theirs, ours, ratio } = await compare(application, "pg-boss", { ...shape, isBacklog }, rounds);
        const trips = [theirs.trips, ours.trips, ours.ofStore].map((count) => count.toFixed(1));
        const connections = atMost(ours.connections, MOST_CONNECTIONS, "connections");
        return {
          cells: [theirs.value.toFixed(), ours.value.toFixed(), ratio.toFixed(2), ...trips, String(ours.connections)],
          targets: [
            ...(isBacklog && leastRatio ? [atLeast(ratio, leastRatio, "×")] : []),
            ...(isBacklog && mostTrips ? [atMost(ours.trips, mostTrips, "round trips")] : []),
            ...(connections.isMet ? [] : [connections]),
          ],
        };
      },
    }),
  );

export const ratioOf = (ours: readonly number[], theirs: readonly number[]): number =>
  median(ours.map((value, round) => value / Number(theirs[round])));

const workers: Table = {
  head: ["pg-boss's own workers, orders a second", "pg-boss", "Cairn", "× pg-boss"],
  widths: [38, 7, 5, 9],
};

const workerRows: readonly Row[] = [
  {
    table: workers,
    name: "work(), defaults, backlog",
    async measure(application) {
      const load = { ...inProcesses(1), atOnce: 1, orders: 6, isBacklog: true };
      return { cells: [(await rateOf(application, "work(), defaults", load)).value.toFixed(1)], targets: [] };
    },
  },
  {
    table: workers,
    name: "work(), tuned, 20 at once, backlog",
    async measure(application, rounds) {
      const load = { ...inProcesses(1), atOnce: 20, orders: 800, isBacklog: true };
      const { theirs, ours, ratio } = await compare(application, "work(), tuned", load, rounds);
      return { cells: [theirs.value.toFixed(), ours.value.toFixed(), ratio.toFixed(2)], targets: [] };
    },
  },
];

const latencies: Table = { head: ["from a send to an idle handler", "ms", "target"], widths: [44, 5, 15] };

const latencyRow = (way: Setup["way"], isApart: boolean): Row => ({
  table: latencies,
  name: `${way === "Cairn" ? way : `pg-boss's ${way}`}, ${isApart ? "another" : "the same"} process`,
  async measure(application) {
    const layout = { senders: [0], handlers: [isApart ? 1 : 0] };
    await warmUp(application, layout);
    const ms = await latencyOf(application, way, layout);
    return { cells: [ms.toFixed()], targets: way === "Cairn" ? [atMost(ms, 50, "ms")] : [] };
  },
});

const idle: Table = {
  head: ["an idle instance", "connections", "queries a second", "target"],
  widths: [29, 11, 16, 36],
};

const idleRow = (name: string, number: number, hasConsumer: boolean): Row => ({
  table: idle,
  name,
  isIdle: true,
  async measure(application) {
    const { ofPool, ofStore, connections } = await idleCountsOf(application, number, hasConsumer);
    return {
      cells: [String(connections), (ofPool + ofStore).toFixed(1)],
      targets: [
        atMost(connections, MOST_CONNECTIONS, "connections"),
        ...(hasConsumer ? [] : [atMost(ofPool + ofStore, 3, "queries")]),
      ],
    };
  },
});

const rows: readonly Row[] = [
  ...rateRows("1 process, 1 at once", { ...inProcesses(1), atOnce: 1, orders: 60 }),
  ...rateRows("1 process, 4 at once", { ...inProcesses(1), atOnce: 4, orders: 200 }),
  ...rateRows("1 process, 20 at once", { ...inProcesses(1), atOnce: 20, orders: 800 }, { leastRatio: 1.1 }),
  ...rateRows("2 processes, 10 at once in each", { ...inProcesses(2), atOnce: 20, orders: 480 }),
  ...rateRows("4 processes, 5 at once in each", { ...inProcesses(4), atOnce: 20, orders: 320 }),
  ...rateRows("4 processes, 3 at once in each", { ...inProcesses(4), atOnce: 12, orders: 240 }, { mostTrips: 17 }),
  ...rateRows("1 process, 8 senders, 12 handlers", { ...inProcesses(1), sendersAtOnce: 8, atOnce: 12, orders: 400 }),
  ...rateRows("4 processes, 8 senders, 12 handlers", { ...inProcesses(4), sendersAtOnce: 8, atOnce: 12, orders: 240 }),
  ...rateRows(
    "4 senders, 1 for 20 handlers",
    { senders: [1, 2, 3, 4], handlers: [0], atOnce: 20, orders: 800 },
    { leastRatio: 1.16 },
  ),
  ...workerRows,
  latencyRow("Cairn", false),
  latencyRow("Cairn", true),
  latencyRow("work(), defaults", true),
  latencyRow("work(), tuned", true),
  idleRow("idle, without a consumer", 2, false),
  idleRow("idle, with a waiting consumer", 3, true),
];
