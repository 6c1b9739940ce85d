/** The time and the memory of `cairn reconcile` for a store in SQLite, with a tenth of the lost transactions, and with all. */

import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import pg from "pg";
import { type Addressed, newGtrid } from "../client/src/coordinator/branch.ts";
import { columnsOf, withMarks } from "../client/src/coordinator/redo-log.ts";
import { Cairn } from "../client/src/index.ts";
import { marked } from "../client/src/job-marks.ts";
import { withPostgres } from "../client/src/postgres.ts";
import { identityOfSent } from "../shared/domain/identity.ts";
import { startPostgres, urlOf } from "../test/support/servers/postgres.ts";
import { startService } from "../test/support/servers/service.ts";
import { withStops } from "./peers/stage.ts";
import { lineOf } from "./support/table.ts";

const PER_CALL = 250;
/** With ten times the transactions, each may take this much longer, and the command may need this much more memory. */
const MOST_GROWTH = 1.5;
const MOST_MEGABYTES = 400;
const WIDTHS = [14, 10, 22, 16];
const SCRIPT = join(import.meta.dirname, "../cli/cairn.ts");
const PRINT_PEAK = `data:text/javascript,process.on("exit", () => console.log("peak KB", process.resourceUsage().maxRSS))`;

/** Returns whether time and memory stay within their limits. `transactions` is a multiple of 10,000. */
export async function measureReconcile(print: (line: string) => void, transactions = 100_000): Promise<boolean> {
  print(`${lineOf(WIDTHS, ["transactions", "seconds", "ms for a transaction", "peak memory MB"])}\n${lineOf(WIDTHS)}`);
  const measure = async (count: number) => {
    const { ms, megabytes } = await repair(count);
    print(lineOf(WIDTHS, [String(count), (ms / 1_000).toFixed(1), (ms / count).toFixed(2), megabytes.toFixed(0)]));
    return { each: ms / count, megabytes };
  };
  const tenth = await measure(transactions / 10);
  const all = await measure(transactions);
  const large = await repair(transactions / 1_000, 4);
  print(`\n${transactions / 1_000} transactions of 4 MiB each: peak memory ${large.megabytes.toFixed(0)} MB`);
  const isLinear = all.each <= MOST_GROWTH * tenth.each && all.megabytes <= MOST_GROWTH * tenth.megabytes;
  return isLinear && large.megabytes < MOST_MEGABYTES;
}

/**
 * Each lost transaction has sent a job, every tenth through an exchange and with a key. The first quarter has handled the jobs of the
 * backup, and the second those of the first. Each has also sent a job of 1 MiB for each of `mebibytes`.
 */
const repair = (count: number, mebibytes = 0): Promise<{ readonly ms: number; readonly megabytes: number }> =>
  withStops(async (defer) => {
    const [service, postgres] = await Promise.all([startService(), startPostgres("fsync=off")]);
    const pool = new pg.Pool(postgres.connection);
    const cairn = new Cairn({ url: service.baseUrl });
    for (const stop of [postgres.stop, service.stop, () => pool.end()]) defer(stop);
    const db = await withPostgres(cairn, pool, { recoverEverySeconds: 0 });
    await db.recover();
    await cairn.queue("jobs").declare();
    await cairn.exchange("events").create({ type: "fanout" });
    await cairn.exchange("events").bind("jobs");
    const id = await db.databaseId();
    const perCall = mebibytes > 0 ? 1 : PER_CALL;
    const large = Array.from({ length: mebibytes }, () => ({
      target: { queue: "jobs" },
      message: { body: "x".repeat(2 ** 20) },
    }));
    const routes = [{ queue: "jobs", messages: [0, ...large.map((_, i) => i + 1)] }];
    const digests: string[] = [];
    const newJob = (i: number): Addressed => {
      const message = { body: JSON.stringify({ i, text: "x".repeat(80) }) };
      const job =
        i % 10 === 0
          ? { target: { exchange: "events", routingKey: "" }, message: { ...message, key: `key-${i}` } }
          : { target: { queue: "jobs" }, message };
      const named = marked<Addressed["message"]>(job.message, withMarks({ accepted: [], sent: [job] }).mark, 0);
      digests.push(identityOfSent("jobs", named));
      return { ...job, message: named };
    };
    for (let i = 0; i < count / 4; i += perCall) {
      const messages = Array.from({ length: perCall }, () => newJob(1).message);
      await cairn.connection.call("POST", "/queues/jobs/messages", { body: { messages } });
    }
    await cairn.stop();
    await service.kill9();
    const run = async (...args: readonly string[]): Promise<string> =>
      (await promisify(execFile)(process.execPath, ["--import", PRINT_PEAK, SCRIPT, ...args])).stdout;
    const restored = join(service.dataDir, "restored");
    const backup = join(service.dataDir, "cairn.sqlite");
    await run("restore", backup, "--data", restored);
    for (let first = 0; first < count; first += perCall) {
      const records = Array.from({ length: perCall }, (_, i) => ({
        gtrid: newGtrid(id),
        jobs: first + i < count / 2 ? digests[first + i] : "",
        sent: columnsOf({ accepted: [], sent: [newJob(first + i), ...large] }, routes).sent,
      }));
      await pool.query(
        `insert into cairn.cairn_transactions select gtrid, 'committed', clock_timestamp(), jobs, sent
         from json_to_recordset($1) as given (gtrid text, jobs text, sent text)`,
        [JSON.stringify(records)],
      );
    }

    const beganMs = performance.now();
    const said = await run("reconcile", "--data", restored, "--from", urlOf(postgres));
    const ms = performance.now() - beganMs;

    const again = await startService({ dataDir: restored });
    defer(again.stop);
    const { queues } = (await (await fetch(`${again.baseUrl}/queues`)).json()) as { queues: Record<string, string>[] };
    const depth = Number(queues.find(({ queue }) => queue === "jobs")?.depth);
    const open = Math.ceil(count / 4) + (0.5 + mebibytes) * count;
    if (depth !== open) throw new Error(`the queue has ${depth} jobs instead of ${open}`);
    return { ms, megabytes: Number(/peak KB (\d+)/.exec(said)?.[1]) / 1_024 };
  });
