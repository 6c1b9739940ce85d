/** An ordinary application: many queues, some crons, three instances, and a few jobs a second. Mostly, its queues are idle. */
import { setTimeout as sleep } from "node:timers/promises";
import boss from "pg-boss/package.json" with { type: "json" };
import { chosen } from "../peers/contest.ts";
import { withStops } from "../peers/stage.ts";
import { lineOf } from "../support/table.ts";
import { type Cost, costOf, type Deployment, deploy, placeOrders } from "./deployment.ts";
import { type Setup, ways } from "./ways.ts";

export interface ApplicationOptions {
  /** Only the rows whose name matches this regular expression. */
  readonly only?: string | undefined;
  /** Multiplies the times and the numbers of jobs. */
  readonly scale?: number;
}

const HEAD = [
  "all three instances",
  "an idle second: round trips",
  "statements",
  "CPU, ms",
  "a job: round trips",
  "statements",
  "CPU, ms",
  "median wait, ms",
];
const WIDTHS = [28, ...HEAD.slice(1).map(({ length }) => length)];

const JOBS_PER_QUEUE_AND_SECOND = 0.1;
const BUSY_SECONDS = 20;
/** V8 needs several hundred jobs to optimize their code. They also leave the traces of a burst in the queues. */
const WARM_UP = { jobs: 450, perSecond: 45 };
const SETTLE_SECONDS = 30;
/** Each queue's maintenance runs once in this time. */
const IDLE_SECONDS = 60;

interface Figures {
  readonly idle: Cost;
  readonly job: Cost;
  readonly waitMs: number;
}

interface Target {
  readonly name: string;
  readonly queues: number;
  /** As a multiple of pg-boss's figure. */
  readonly most: number;
  readonly of: (figures: Figures) => number;
}

const TARGETS: readonly Target[] = [
  { name: "round trips of an idle second", queues: 30, most: 0.8, of: ({ idle }) => idle.trips },
  { name: "CPU time of an idle second", queues: 30, most: 1, of: ({ idle }) => idle.cpuMs },
  { name: "round trips of a job", queues: 30, most: 1, of: ({ job }) => job.trips },
  { name: "CPU time of a job", queues: 30, most: 1.3, of: ({ job }) => job.cpuMs },
  { name: "median wait", queues: 30, most: 1.3, of: ({ waitMs }) => waitMs },
  { name: "median wait", queues: 300, most: 3, of: ({ waitMs }) => waitMs },
];
const TARGET_WIDTHS = [40, 17, 13];

const nameOf = (queues: number, way: Setup["way"]): string => `${queues} queues, ${way}`;

const rows = [30, 300].flatMap((queues) =>
  (Object.keys(ways) as Setup["way"][]).map((way) => ({ name: nameOf(queues, way), queues, way })),
);

/**
 * Prints tables in Markdown. False if Cairn misses a target. The deployments of one size are idle at the same time, and get their jobs
 * one after another.
 */
export const measureApplication = async (
  print: (line: string) => void,
  { only, scale = 1 }: ApplicationOptions,
): Promise<boolean> => {
  const measured = new Map<string, Figures>();
  const sizes = Map.groupBy(chosen(rows, only), ({ queues }) => queues);
  print(lineOf(WIDTHS, HEAD));
  print(lineOf(WIDTHS));
  for (const [queues, some] of sizes)
    await withStops(async (defer) => {
      const running: (Deployment & { readonly name: string })[] = [];
      for (const { name, way } of some) {
        const deployment = await deploy(way, queues, defer);
        await placeOrders(deployment, Math.ceil(WARM_UP.jobs * scale), WARM_UP.perSecond);
        running.push({ ...deployment, name });
      }
      await sleep(SETTLE_SECONDS * scale * 1_000);
      const rested = await Promise.all(running.map(async (one) => ({ one, idle: await idleSecondOf(one, scale) })));
      for (const { one, idle } of rested) {
        const { job, waitMs } = await jobOf(one, idle, scale);
        print(lineOf(WIDTHS, [one.name, ...cellsOf(idle), ...cellsOf(job), waitMs.toFixed()]));
        measured.set(one.name, { idle, job, waitMs });
      }
    });
  return judge(print, measured);
};

/** Leaves out a target unless both of its rows were measured. */
const judge = (print: (line: string) => void, measured: ReadonlyMap<string, Figures>): boolean => {
  const judged = TARGETS.flatMap(({ name, queues, most, of }) => {
    const own = measured.get(nameOf(queues, "openCairn"));
    const peer = measured.get(nameOf(queues, "pg-boss"));
    if (own === undefined || peer === undefined) return [];
    const ratio = of(own) / of(peer);
    const isMet = ratio <= most;
    return { isMet, cells: [`${queues} queues, ${name}`, ratio.toFixed(2), `≤ ${most}${isMet ? "" : ": missed"}`] };
  });
  if (judged.length === 0) return true;
  print("");
  print(lineOf(TARGET_WIDTHS, ["Cairn", `× pg-boss ${boss.version}`, "target"]));
  print(lineOf(TARGET_WIDTHS));
  for (const { cells } of judged) print(lineOf(TARGET_WIDTHS, cells));
  return judged.every(({ isMet }) => isMet);
};

const idleSecondOf = async (deployment: Deployment, scale: number): Promise<Cost> => {
  const before = await costOf(deployment);
  await sleep(IDLE_SECONDS * scale * 1_000);
  const after = await costOf(deployment);
  return costBy((unit) => (after[unit] - before[unit]) / (after.seconds - before.seconds));
};

/** What a job adds to the cost of idle time. */
const jobOf = async (
  deployment: Deployment,
  idle: Cost,
  scale: number,
): Promise<{ readonly job: Cost; readonly waitMs: number }> => {
  const perSecond = deployment.queues.length * JOBS_PER_QUEUE_AND_SECOND;
  const count = Math.ceil(perSecond * BUSY_SECONDS * scale);
  const before = await costOf(deployment);
  const waitMs = await placeOrders(deployment, count, perSecond);
  const after = await costOf(deployment);
  const seconds = after.seconds - before.seconds;
  return { job: costBy((unit) => (after[unit] - before[unit] - idle[unit] * seconds) / count), waitMs };
};

const costBy = (of: (unit: keyof Cost) => number): Cost => ({
  seconds: of("seconds"),
  trips: of("trips"),
  statements: of("statements"),
  cpuMs: of("cpuMs"),
});

const cellsOf = ({ trips, statements, cpuMs }: Cost): readonly string[] =>
  [trips, statements, cpuMs].map((value) => value.toFixed(1));
