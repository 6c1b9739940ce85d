/**
 * Adds up runs by the minute, so that a chart need not read them. A minute is *open* while only its runs are stored. When no more of
 * them can arrive, the recovery job *closes* it by storing its sums. It closes the oldest minute first, so the newest stored one divides
 * the two kinds: each earlier minute is stored or had no runs, and each later one is open. That needs no cursor and no lock.
 *
 * A run that reaches the table more than 40 s late, as in an outage, may be in the history but not in the chart. For an
 * idle queue with up to four partitions, each job makes two queries, or three if the queue keeps all runs.
 */
import { addRun, CHART_MS, emptySums, MINUTE_MS, type RunSums, stepOf } from "../../../domain/chart.ts";
import { secondsOf } from "../../../domain/history.ts";
import type { Queue } from "../../../domain/queue.ts";
import { chartPk, putMinute } from "../../../records/chart.ts";
import { msOfRecord, readRuns } from "../../../records/history.ts";
import type { Item } from "../../../records/write.ts";
import { logWarning } from "../../../telemetry/log.ts";
import type { Context } from "../../base/context.ts";
import { mapConcurrently } from "../../base/lists.ts";
import { rotateByTime, tryRead } from "../../base/paging.ts";
import { historyRecords } from "./read.ts";
import { historyOf } from "./record.ts";

/** A run is stored within the 30 s of its call, and clocks differ by seconds. */
const LATEST_RUN_MS = 40_000;

/** Never fails, and stops at the call's time limit: the next job closes what is left. */
export const closeMinutes = async (context: Context, queues: readonly Queue[]): Promise<void> => {
  const [oldestMs, untilMs] = [stepOf(context.now() - CHART_MS), stepOf(context.now() - LATEST_RUN_MS)];
  await context.history?.storeGathered();
  const close = async (queue: Queue): Promise<void> => {
    const { doneSeconds, failedSeconds } = historyOf(context, queue);
    if (doneSeconds + failedSeconds === 0 || isLate(context)) return;
    try {
      const [newest] = (await context.store.query({ pk: chartPk(queue), from: "0", limit: 1 })).items;
      await closeRange(context, queue, Math.max(oldestMs, newest ? msOfRecord(newest) + MINUTE_MS : 0), untilMs);
    } catch (error) {
      logWarning("a chart was not updated, and the next job tries again", { queue: queue.name, cause: String(error) });
    }
  };
  await mapConcurrently(rotateByTime(queues, context.now()), close, context.readsAtOnce);
};

/**
 * Runs can be read only newest first. Halving the range finds its oldest minute with few reads, so that each job makes progress, however
 * many minutes are open. Returns false if the time has run out.
 */
const closeRange = async (context: Context, queue: Queue, sinceMs: number, untilMs: number): Promise<boolean> => {
  if (sinceMs >= untilMs) return true;
  if (isLate(context)) return false;
  const newest = await recordsIn(context, queue, sinceMs, untilMs).next();
  if (newest.done) return true;
  const lastMs = stepOf(msOfRecord(newest.value));
  const middleMs = stepOf((sinceMs + lastMs) / 2);
  const areEarlierClosed =
    (await closeRange(context, queue, sinceMs, middleMs)) && (await closeRange(context, queue, middleMs, lastMs));
  const minutes = areEarlierClosed ? await addUpRuns(context, queue, lastMs, lastMs + MINUTE_MS) : "late";
  if (minutes === "late") return false;
  for (const [atMs, sums] of minutes) await context.store.commit([putMinute(queue, atMs, sums)]);
  return true;
};

/** The sums of each minute that has runs, from `sinceMs` to before `untilMs`. Leaves out records that can't be read. */
export const addUpRuns = async (
  context: Context,
  queue: Queue,
  sinceMs: number,
  untilMs: number,
): Promise<ReadonlyMap<number, RunSums> | "late"> => {
  const minutes = new Map<number, RunSums>();
  for await (const item of recordsIn(context, queue, sinceMs, untilMs)) {
    if (isLate(context)) return "late";
    const atMs = stepOf(msOfRecord(item));
    const sums = minutes.getOrInsertComputed(atMs, emptySums);
    for (const run of tryRead(() => readRuns(item)) ?? []) addRun(sums, run);
  }
  return minutes;
};

const recordsIn = (context: Context, queue: Queue, sinceMs: number, untilMs: number): AsyncGenerator<Item> => {
  const kinds = (["done", "failed"] as const).filter((kind) => secondsOf(historyOf(context, queue), kind) > 0);
  const ranges = kinds.map((kind) => ({ kind, sinceMs }));
  return historyRecords(context, queue, ranges, untilMs - 1);
};

const isLate = ({ now, stopAtMs }: Context): boolean => now() >= stopAtMs;
