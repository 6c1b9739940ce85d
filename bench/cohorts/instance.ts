/** An application with `openCairn`. Each row has a new process, so that its memory is its own. */
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import type { Message } from "../../client/src/index.ts";
import { openCairn } from "../../local/index.ts";
import { upTo } from "../peers/ledger.ts";
import { order } from "../peers/stage.ts";
import { serveCommands } from "../support/commands.ts";
import { heapMegabytes } from "../support/heap.ts";

const JOBS_PER_PAGE = 1_000;
const HEAP_SAMPLES = 10;

const { cairn, db } = await openCairn(new pg.Pool({ ...JSON.parse(String(process.argv[2])), max: 24 }));
const pages = await cairn.queue<{ left: number }>("pages").declare();
const rows = await cairn.queue("rows").declare();
const reports = await cairn.queue("reports").declare();
const unconsumed = await cairn.queue("unconsumed").declare();

let onRow = (): void => {};
let onReport = (_: Message): void => {};

db.consume(pages, async ({ body: { left }, cohort }, tx) => {
  const options = cohort === undefined ? {} : { cohort };
  for (const n of upTo(Math.min(left, JOBS_PER_PAGE))) await tx.send(rows, { ...order, n }, options);
  if (left > JOBS_PER_PAGE) await tx.send(pages, { left: left - JOBS_PER_PAGE }, options);
});
rows.consume(() => onRow(), { concurrency: 100 });
reports.consume((message) => onReport(message));

const nextReport = (): Promise<Message> =>
  new Promise((resolve) => {
    onReport = resolve;
  });

/** Returns the time from the last handler to the final job. Throws unless that job counts each member as done. */
async function runImport(jobs: number, hasCohort: boolean, afterRow = (_handled: number): void => {}): Promise<number> {
  const lastRow = Promise.withResolvers<number>();
  let handled = 0;
  onRow = () => {
    afterRow(++handled);
    if (handled === jobs) lastRow.resolve(Date.now());
  };
  const report = nextReport();
  await db.transaction(async (tx) => {
    await tx.send(pages, { left: jobs }, hasCohort ? { cohort: await tx.beginCohort(reports, {}) } : {});
  });
  const lastAtMs = await lastRow.promise;
  if (!hasCohort) return 0;
  const { afterCohort } = await report;
  const members = jobs + Math.ceil(jobs / JOBS_PER_PAGE);
  if (afterCohort?.done !== members || afterCohort.total !== members)
    throw new Error(`the final job of ${members} members has ${JSON.stringify(afterCohort)}`);
  return Date.now() - lastAtMs;
}

const commands = {
  runImport,
  async measureImport(jobs: number, hasCohort: boolean): Promise<Record<"cpuMs" | "heapMb" | "delayMs", number>> {
    const cpuMs = (): number => (process.cpuUsage().user + process.cpuUsage().system) / 1_000;
    let ignoredMs = cpuMs();
    let heapMb = 0;
    const delayMs = await runImport(jobs, hasCohort, (handled) => {
      if (handled % Math.ceil(jobs / HEAP_SAMPLES) !== 0) return;
      const beforeMs = cpuMs();
      heapMb = Math.max(heapMb, heapMegabytes());
      ignoredMs += cpuMs() - beforeMs;
    });
    return { cpuMs: cpuMs() - ignoredMs, heapMb, delayMs };
  },
  async beginWaiting(cohorts: number): Promise<void> {
    for (const n of upTo(cohorts)) {
      await db.transaction(async (tx) => tx.send(unconsumed, n, { cohort: await tx.beginCohort(reports, {}) }));
    }
  },
  /** How late each timer's job starts. Their times are spread evenly over the seconds, so that they meet each phase of the poll. */
  async timerDelaysMs(timers: number): Promise<readonly number[]> {
    const delays: number[] = [];
    onReport = ({ timer }) => void delays.push(Date.now() - Number(timer?.scheduledAt));
    const firstMs = Date.now() + 2_000;
    const gapMs = 100 + 1_000 / timers;
    for (const n of upTo(timers)) await reports.schedule(`timer-${n}`, n, { at: new Date(firstMs + n * gapMs) });
    while (delays.length < timers) await sleep(100);
    return delays;
  },
};

export type Commands = typeof commands;

serveCommands(commands);
