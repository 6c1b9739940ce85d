/**
 * What a job costs with a shared service, with `--serve`, and with Procrastinate. Each has a PostgreSQL of its own, so that the CPU time
 * of that server counts, too. `contenders.py` has their job. Works only on Linux.
 */
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { cp, mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import type pg from "pg";
import { programOf } from "../../test/support/needs/python.ts";
import { serverCpuMs } from "../application/deployment.ts";
import { type Defer, startPool, withStops } from "../peers/stage.ts";
import { percentile } from "../support/rate.ts";
import { lineOf } from "../support/table.ts";

const QUIET_JOBS = 40;
/** Until then, much of Node's CPU time goes to compiling. */
const WARMING_JOBS = 400;
const BUSY_JOBS = 600;
const TICK_MS = 10;

const root = join(import.meta.dirname, "../..");

interface Contender {
  readonly name: string;
  readonly python: string | undefined;
  readonly kind: "shared" | "serve" | "procrastinate";
}

const contenders: readonly Contender[] = [
  { name: "Cairn, with `cairn start`", python: programOf("lts"), kind: "shared" },
  { name: "Cairn, with `--serve`", python: programOf("lts"), kind: "serve" },
  { name: "Procrastinate", python: process.env.PROCRASTINATE_PYTHON, kind: "procrastinate" },
];

/** It has no target, so it returns true. */
export async function besideProcrastinate(
  { defer }: { readonly defer: Defer },
  print: (line: string) => void,
): Promise<boolean> {
  const folder = await mkdtemp(join(tmpdir(), "cairn-wheel-"));
  defer(() => rm(folder, { recursive: true, force: true }));
  await cp(join(root, "python/server/cairn_jobs_server"), join(folder, "cairn_jobs_server"), { recursive: true });
  execFileSync(process.execPath, [join(root, "scripts/build/python.ts"), join(folder, "cairn_jobs_server/bundle")]);
  const widths = [26, 12, 14, 14, 12];
  print(lineOf(widths, ["", "median wait", "CPU for a job", "memory, idle", "connections"]));
  print(lineOf(widths));
  for (const contender of contenders) {
    if (!contender.python) print("Procrastinate is left out: let PROCRASTINATE_PYTHON name a Python that has it.");
    else print(lineOf(widths, [contender.name, ...(await withStops((own) => measure(contender, folder, own)))]));
  }
  print("Procrastinate doesn't commit a job with its rows, so a crash may repeat them.\n");
  return true;
}

async function measure(
  { name, python = "", kind }: Contender,
  folder: string,
  defer: Defer,
): Promise<readonly string[]> {
  const pool = await startPool(1, defer);
  await pool.query("create table done (number int, wait float)");
  const url = `postgres://postgres@${pool.options.host}:${pool.options.port}/postgres`;
  const env: NodeJS.ProcessEnv = {
    KIND: kind,
    DATABASE_URL: url,
    CAIRN_NODE: process.execPath,
    PYTHONPATH: [join(root, "python"), folder, import.meta.dirname].join(":"),
  };
  const start = (program: string, ...args: readonly string[]) => {
    const child = spawn(program, args, {
      env,
      cwd: folder,
      stdio: ["pipe", "pipe", program === python ? "inherit" : "ignore"],
    });
    const exited = once(child, "exit");
    defer(() => child.kill() && exited);
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    const line = async (): Promise<string> =>
      (await lines.next()).value ?? Promise.reject(new Error(`${name} has ended`));
    return { child, line };
  };
  const running = [];
  if (kind === "shared") {
    const command = join(folder, "cairn_jobs_server/bundle/cairn.mjs");
    const service = start(process.execPath, command, "start", "--port", "0", "--relay", url);
    env.CAIRN_URL = (await service.line()).replace("Cairn listens on ", "");
    await untilTrue(pool, "select to_regclass('cairn.cairn_outbox') is not null");
    running.push(service.child);
  }
  const script = join(import.meta.dirname, "contenders.py");
  running.push(start(python, "-B", script, "worker").child);
  await untilTrue(
    pool,
    "select coalesce(to_regclass('cairn.cairn_outbox'), to_regclass('procrastinate_jobs')) is not null",
  );
  const sender = start(python, "-B", "-u", script, "sender");

  let sent = 0;
  let connections = 0;
  const handle = async (jobs: number, pace: "quiet" | "busy"): Promise<void> => {
    sent += jobs;
    sender.child.stdin.write(`${jobs} ${pace}\n`);
    await sender.line();
    await untilTrue(pool, `select count(*) >= ${sent} from done`);
    // Without those of the sender and of this process.
    connections = Math.max(connections, (await backendsOf(pool, "backend_type = 'client backend'")).length - 2);
  };
  // The first job shows that everything has started.
  await handle(1, "quiet");
  await pool.query("update done set wait = null");
  await handle(QUIET_JOBS, "quiet");
  const { rows } = await pool.query("select wait * 1000 as ms from done where wait is not null order by wait");
  const pids = running.flatMap(({ pid }) => withChildren(pid));
  const memoryMb = sum(await Promise.all(pids.map(residentMb)));

  const cpuMs = async () =>
    sum(await Promise.all([...pids, Number(sender.child.pid)].map(processCpuMs))) +
    (await serverCpuMs(await backendsOf(pool, "true")));
  await handle(WARMING_JOBS, "busy");
  const beforeMs = await cpuMs();
  await handle(BUSY_JOBS, "busy");
  const jobMs = ((await cpuMs()) - beforeMs) / BUSY_JOBS;

  const [counts] = (await pool.query("select count(*)::int as rows, count(distinct number)::int as jobs from done"))
    .rows;
  if (counts.rows !== sent || counts.jobs !== sent) throw new Error(`${name} has lost or repeated a job`);
  const waitMs = percentile(
    rows.map(({ ms }) => ms),
    0.5,
  );
  return [`${waitMs.toFixed(1)} ms`, `${jobMs.toFixed(1)} ms`, `${memoryMb.toFixed(0)} MB`, `${connections}`];
}

async function untilTrue(pool: pg.Pool, text: string): Promise<void> {
  const lastMs = performance.now() + 120_000;
  while (!(await pool.query({ text, rowMode: "array" })).rows[0]?.[0]) {
    if (performance.now() > lastMs) throw new Error(`this is still false after two minutes: ${text}`);
    await sleep(100);
  }
}

const backendsOf = async (pool: pg.Pool, condition: string): Promise<number[]> =>
  (await pool.query(`select pid from pg_stat_activity where ${condition}`)).rows.map(({ pid }) => pid);

function withChildren(pid: number | undefined): number[] {
  const { stdout } = spawnSync("ps", ["-o", "pid=", "--pid", `${pid}`, "--ppid", `${pid}`], { encoding: "utf8" });
  return stdout.trim().split(/\s+/).map(Number);
}

export const residentMb = async (pid: number | undefined): Promise<number> =>
  Number(/VmRSS:\s*(\d+)/.exec(await readFile(`/proc/${pid}/status`, "utf8"))?.[1]) / 1024;

const processCpuMs = async (pid: number): Promise<number> =>
  sum((await readFile(`/proc/${pid}/stat`, "utf8")).split(" ").slice(13, 15).map(Number)) * TICK_MS;

const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);
