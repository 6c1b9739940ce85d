import { writeFile } from "node:fs/promises";
import { stopOnInterrupt } from "../support/interrupt.ts";
import { type Bars, chartOf } from "./chart.ts";
import { type Contest, type Figure, median } from "./contest.ts";
import { memoryContests } from "./memory.ts";
import { queueContests } from "./queues.ts";
import { type Stage, startStage } from "./stage.ts";
import { transactionContests } from "./transactions.ts";

interface PeerOptions {
  /** Only the work whose name matches this regular expression. */
  readonly only?: string | undefined;
  /** The file for a chart of the rates. */
  readonly chart?: string | undefined;
  readonly scale?: number;
  readonly rounds?: number;
}

/** Measures Cairn and its peers side by side, and prints a table in Markdown. */
export const measurePeers = async (
  print: (line: string) => void,
  { only = "", chart, scale = 1, rounds = 3 }: PeerOptions,
): Promise<void> => {
  const all = [...transactionContests, ...queueContests, ...memoryContests];
  const contests = all.filter(({ name }) => new RegExp(only).test(name));
  if (contests.length === 0) throw new Error(`--only must match one of: ${all.map(({ name }) => name).join("; ")}`);
  const stops: (() => unknown)[] = [];
  const stop = stopOnInterrupt(async () => {
    for (const one of stops.toReversed()) await one();
  });
  try {
    const stage = await startStage(scale, (one) => stops.push(one));
    const groups: Bars[] = [];
    print(lineOf(["work", "way", "result", "ratio", "WRU a message"]));
    print(lineOf(WIDTHS.map((width) => "-".repeat(width))));
    for (const contest of contests) {
      const { name, unit } = contest;
      const results = await run(stage, contest, rounds);
      for (const [i, { way, value, wru }] of results.entries()) {
        const figure = value.toLocaleString("en", { maximumFractionDigits: value < 100 ? 1 : 0 });
        const ratio = (value / Number(results[0]?.value)).toFixed(2);
        print(lineOf([i === 0 ? name : "", way, `${figure} ${unit}`, i === 0 ? "" : ratio, wru ? wru.toFixed(1) : ""]));
      }
      if (unit === "a second")
        groups.push({ title: `${name} (messages a second)`, bars: results.map(({ way, value }) => [way, value]) });
    }
    if (chart !== undefined) await writeFile(chart, chartOf(groups));
  } finally {
    await stop();
  }
};

/** The ways take turns, so that a busy moment of the machine meets all of them. The first round only warms up. */
const run = async (
  stage: Stage,
  { unit, ways }: Contest,
  rounds: number,
): Promise<readonly (Figure & { way: string })[]> => {
  const isTimed = unit === "a second" || unit === "ms";
  const entrants = Object.entries(ways).map(([way, measure]) => ({ way, measure, figures: [] as Figure[] }));
  for (let round = isTimed ? 0 : rounds; round <= rounds; round++) {
    for (const { measure, figures } of entrants) figures.push(await measure(stage));
  }
  return entrants.map(({ way, figures }) => ({
    way,
    value: median(figures.slice(-rounds).map(({ value }) => value)),
    wru: median(figures.slice(-rounds).map(({ wru = 0 }) => wru)),
  }));
};

const WIDTHS = [49, 32, 15, 5, 13];

const lineOf = (cells: readonly string[]): string =>
  `| ${cells.map((cell, i) => cell.padEnd(WIDTHS[i] ?? 0)).join(" | ")} |`;
