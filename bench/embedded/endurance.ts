/**
 * Whether the README's example keeps its rate and its memory beside an old snapshot, and with a long backlog. Each row has two
 * applications, with a server and a process each. One bears the burden, and they take turns, because the machine's speed varies.
 */
import { chosen, median } from "../peers/contest.ts";
import { upTo } from "../peers/ledger.ts";
import { type Defer, withStops } from "../peers/stage.ts";
import { lineOf } from "../support/table.ts";
import { type EmbeddedOptions, inProcesses, ratioOf } from "./embedded.ts";
import { type Application, type Load, rateOf, startApplication } from "./rounds.ts";

interface Row {
  readonly name: string;
  readonly usual: Load;
  readonly burdened: Load;
  /** Runs once, before the burdened application is measured. */
  prepare?(application: Application, defer: Defer): Promise<void>;
}

const LEAST_RATE = 0.8;
const MOST_MEMORY = 1.5;
const SNAPSHOT_MS = 600_000;
const HEAD = ["burden", "usual, a second", "× the rate", "usual peak, MB", "× the peak", "verdict"];
const WIDTHS = [25, 15, 10, 14, 10, 7];

/** All runs use the same queues, so that each meets the deleted rows of those before it. */
const sideBySide: Load = {
  ...inProcesses(1),
  sendersAtOnce: 8,
  atOnce: 12,
  orders: 5_000,
  isBacklog: false,
  payments: "payments",
  receipts: "receipts",
};
const backlog: Load = { ...sideBySide, isBacklog: true };

const rows: readonly Row[] = [
  { name: "ten times the backlog", usual: backlog, burdened: { ...backlog, orders: 10 * backlog.orders } },
  {
    name: "a snapshot of ten minutes",
    usual: sideBySide,
    burdened: sideBySide,
    async prepare(application, defer) {
      const dump = await application.pool.connect();
      defer(() => dump.release(true));
      await dump.query("begin isolation level repeatable read; select 1");
      const endMs = performance.now() + SNAPSHOT_MS * application.scale;
      while (performance.now() < endMs) await rateOf(application, "Cairn", sideBySide);
    },
  },
];

/** Prints a table in Markdown. False if a row misses a limit. */
export async function measureEndurance(
  print: (line: string) => void,
  { only, scale = 1, rounds = 3 }: EmbeddedOptions,
): Promise<boolean> {
  print(lineOf(WIDTHS, HEAD));
  print(lineOf(WIDTHS));
  let areMet = true;
  for (const row of chosen(rows, only)) {
    const [usual, burdened] = await withStops((defer) => measure(row, scale, rounds, defer));
    const rate = ratioOf(burdened.rates, usual.rates);
    const memory = burdened.peakMegabytes / usual.peakMegabytes;
    const isMet = rate >= LEAST_RATE && memory <= MOST_MEMORY;
    const figures = [median(usual.rates).toFixed(), rate.toFixed(2), usual.peakMegabytes.toFixed(), memory.toFixed(2)];
    print(lineOf(WIDTHS, [row.name, ...figures, isMet ? "met" : "missed"]));
    areMet &&= isMet;
  }
  return areMet;
}

interface Side {
  readonly application: Application;
  readonly load: Load;
  readonly rates: number[];
  peakMegabytes: number;
}

async function measure(row: Row, scale: number, rounds: number, defer: Defer): Promise<readonly [Side, Side]> {
  const start = async (load: Load): Promise<Side> => {
    const application = await startApplication(scale, defer);
    // V8 needs a few thousand orders to optimize their code.
    await rateOf(application, "Cairn", row.usual);
    return { application, load, rates: [], peakMegabytes: 0 };
  };
  const sides = [await start(row.usual), await start(row.burdened)] as const;
  await row.prepare?.(sides[1].application, defer);
  for (const round of upTo(rounds)) {
    for (const side of round % 2 ? sides.toReversed() : sides) {
      side.rates.push((await rateOf(side.application, "Cairn", side.load)).value);
      side.peakMegabytes = await (await side.application.instance(0))("peakMegabytes");
    }
  }
  return sides;
}
