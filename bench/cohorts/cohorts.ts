/** What a cohort adds to the cost of its jobs, how soon its final job starts, and what waiting cohorts cost. */
import { setTimeout as sleep } from "node:timers/promises";
import { chosen, median, scaled } from "../peers/contest.ts";
import { upTo } from "../peers/ledger.ts";
import { startPool, withStops } from "../peers/stage.ts";
import { type Remote, startRemote } from "../support/commands.ts";
import { MOST_ROUNDS, mediansOf, untilClear } from "../support/rounds.ts";
import { lineOf } from "../support/table.ts";
import { finalDelaysMs, type Order } from "./crowd.ts";
import type { Commands } from "./instance.ts";
import { type Shape, unitsOf } from "./units.ts";

interface Report {
  readonly scale: number;
  /** `most` is the target for `withCohort`. */
  row(name: string, plain: number | undefined, withCohort: number, most?: number): void;
}

const JOBS = 100_000;
const JOBS_PER_ROUND = 10_000;
const WAITING_COHORTS = 300;
const CROWD = 3_000;
const IDLE_SECONDS = 20;

/** What a job in a cohort may cost, as a multiple of a plain one. Its cohort's id and its record's tally add bytes and units. */
const MOST_RATIOS = { statements: 1.1, databaseMs: 1.1, cpuMs: 1.1, walBytes: 1.2, wru: 1.3, rru: 1.4 } as const;
const MOST_FINAL_DELAY_MS = 3_000;
const MOST_ADDED_STATEMENTS = 20;
/** Margins for the noise in figures that should be equal. */
const HEAP_MARGIN = 1.1;
const TIMER_MARGIN_MS = 100;

const WIDTHS = [66, 9, 9, 5, 18];

/** Prints a table in Markdown. False if a row misses its target. */
export const measureCohorts = async (print: (line: string) => void, only = "", scale = 1): Promise<boolean> => {
  const parts = chosen(
    [
      { name: "postgres", measure: onPostgres },
      { name: "times", measure: inRounds },
      { name: "aws", measure: onAws },
      { name: "waiting", measure: whileWaiting },
      { name: "crowd", measure: inCrowd },
    ],
    only,
  );
  let areMet = true;
  const row: Report["row"] = (name, plain, withCohort, most) => {
    const isMet = most === undefined || withCohort <= most;
    areMet &&= isMet;
    const target = most === undefined ? "" : `≤ ${textOf(most)}${isMet ? "" : ": missed"}`;
    print(
      lineOf(WIDTHS, [name, textOf(plain), textOf(withCohort), plain ? (withCohort / plain).toFixed(2) : "", target]),
    );
  };
  print(lineOf(WIDTHS, ["figure", "plain", "cohorts", "×", "target"]));
  print(lineOf(WIDTHS));
  for (const { measure } of parts) await measure({ scale, row });
  return areMet;
};

const textOf = (value: number | undefined): string =>
  value?.toLocaleString("en-US", { maximumSignificantDigits: 3 }) ?? "";

const onPostgres = async (report: Report): Promise<void> => {
  const jobs = scaled(report, JOBS);
  const measure = (hasCohort: boolean) =>
    withApplication(async (run, takeLoad) => {
      // This import also warms the process up.
      const tenth = await run("measureImport", Math.ceil(jobs / 10), hasCohort);
      await takeLoad();
      return { tenth, ...(await run("measureImport", jobs, hasCohort)), ...(await takeLoad()) };
    });
  const plain = await measure(false);
  const cohort = await measure(true);
  const counts = [
    ["statements", "statements"],
    ["walBytes", "WAL bytes"],
  ] as const;
  for (const [count, name] of counts) {
    report.row(
      `PostgreSQL, one of ${textOf(jobs)} jobs: ${name}`,
      plain[count] / jobs,
      cohort[count] / jobs,
      (MOST_RATIOS[count] * plain[count]) / jobs,
    );
  }
  report.row("live heap with a tenth of them, MB", plain.tenth.heapMb, cohort.tenth.heapMb);
  report.row(
    "live heap with all of them, MB",
    plain.heapMb,
    cohort.heapMb,
    HEAP_MARGIN * Math.max(plain.heapMb, cohort.tenth.heapMb),
  );
  report.row("from the last of them to the final job, ms", undefined, cohort.delayMs);
};

/** Noise changes times, so they come from many short imports in one process. */
const inRounds = (report: Report): Promise<void> =>
  withApplication(async (run, takeLoad) => {
    const jobs = scaled(report, JOBS_PER_ROUND);
    const measure = async (hasCohort: boolean) => ({
      ...(await run("measureImport", jobs, hasCohort)),
      ...(await takeLoad()),
    });
    const times = [
      ["databaseMs", "ms in the database"],
      ["cpuMs", "ms of the process's CPU"],
    ] as const;
    // This import warms the process up.
    await measure(true);
    const pairs = await untilClear(
      { base: () => measure(false), today: () => measure(true) },
      times.map(
        ([time]) =>
          ({ base, today }) =>
            today[time] <= MOST_RATIOS[time] * base[time],
      ),
      scaled(report, MOST_ROUNDS),
    );
    for (const [time, name] of times) {
      const { base, ratio } = mediansOf(pairs.map(({ base, today }) => ({ base: base[time], today: today[time] })));
      const plain = base / jobs;
      report.row(`PostgreSQL, one of ${textOf(jobs)} jobs: ${name}`, plain, ratio * plain, MOST_RATIOS[time] * plain);
    }
  });

/** Each record has one tally, so the size of a send matters, and the size of the cohort hardly does. */
const shapes: readonly Shape[] = [
  { jobs: JOBS, perSend: 100, perAcquire: 100 },
  { jobs: 2_000, perSend: 100, perAcquire: 1 },
  { jobs: 1_000, perSend: 1, perAcquire: 1 },
];

const onAws = async (report: Report): Promise<void> => {
  for (const { jobs, perSend, perAcquire } of shapes) {
    const shape = { jobs: perSend * scaled(report, jobs / perSend), perSend, perAcquire };
    const plain = await unitsOf(shape, false);
    const cohort = await unitsOf(shape, true);
    for (const unit of ["wru", "rru"] as const) {
      const name = `AWS, one of ${textOf(shape.jobs)} jobs, ${perSend} a send, ${perAcquire} an acquire: ${unit.toUpperCase()}`;
      report.row(name, plain[unit], cohort[unit], jobs === JOBS ? MOST_RATIOS[unit] * plain[unit] : undefined);
    }
  }
};

const whileWaiting = (report: Report): Promise<void> =>
  withApplication(async (run, takeLoad) => {
    const measure = async () => {
      const timersMs = await run("timerDelaysMs", scaled(report, 60));
      const seconds = scaled(report, IDLE_SECONDS);
      await takeLoad();
      await sleep(seconds * 1_000);
      const perSecond = (await takeLoad()).statements / seconds;
      const finalsMs: number[] = [];
      for (const _ of upTo(scaled(report, 3))) finalsMs.push(await run("runImport", 10, true));
      return { perSecond, medianMs: median(timersMs), worstMs: Math.max(...timersMs), finalMs: Math.max(...finalsMs) };
    };
    const alone = await measure();
    report.row("from the last of 10 jobs to the final job, worst ms", undefined, alone.finalMs, MOST_FINAL_DELAY_MS);
    const cohorts = scaled(report, WAITING_COHORTS);
    await run("beginWaiting", cohorts);
    const beside = await measure();
    const name = `${cohorts} waiting cohorts`;
    report.row(`the same beside ${name}`, undefined, beside.finalMs);
    report.row(
      `${name}: statements a second`,
      alone.perSecond,
      beside.perSecond,
      alone.perSecond + MOST_ADDED_STATEMENTS,
    );
    report.row(
      `${name}: an ordinary timer's delay, median ms`,
      alone.medianMs,
      beside.medianMs,
      alone.medianMs + TIMER_MARGIN_MS,
    );
    report.row(`${name}: an ordinary timer's delay, worst ms`, alone.worstMs, beside.worstMs);
  });

const orders: readonly Order[] = ["oldest first", "in any order"];

const inCrowd = async (report: Report): Promise<void> => {
  const cohorts = scaled(report, CROWD);
  for (const order of orders) {
    const delaysMs = await finalDelaysMs(cohorts, order);
    const name = `simulated, ${textOf(cohorts)} cohorts end ${order}: final job`;
    report.row(`${name}, median ms`, undefined, median(delaysMs));
    report.row(`${name}, worst ms`, undefined, Math.max(...delaysMs));
  }
};

type Load = Readonly<Record<"statements" | "walBytes" | "databaseMs", number>>;

/** Starts a PostgreSQL and an application. `takeLoad` returns what the server has counted since its last call. */
const withApplication = <T>(work: (run: Remote<Commands>, takeLoad: () => Promise<Load>) => Promise<T>): Promise<T> =>
  withStops(async (defer) => {
    const pool = await startPool(1, defer, "shared_preload_libraries=pg_stat_statements");
    await pool.query("create extension pg_stat_statements");
    const { user, host, port, database } = pool.options;
    const run = await startRemote<Commands>(
      `${import.meta.dirname}/instance.ts`,
      { user, host, port, database },
      defer,
    );
    return work(run, async () => {
      const { rows } = await pool.query(
        `select sum(calls)::float8 as statements, sum(wal_bytes)::float8 as "walBytes", sum(total_exec_time) as "databaseMs"
         from pg_stat_statements where query !~* '^\\s*set|pg_stat_statements'`,
      );
      await pool.query("select pg_stat_statements_reset()");
      return rows[0];
    });
  });
