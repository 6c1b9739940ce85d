/** Figures of today's package and service, each beside that of the last release. The two take turns, on one PostgreSQL. */
import { spawn } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { Cairn } from "../../client/src/index.ts";
import { programOf } from "../../test/support/needs/python.ts";
import { lastRelease } from "../../test/system/upgrade/releases.ts";
import { type Defer, newName, startOnFile } from "../peers/stage.ts";
import { percentile } from "../support/rate.ts";
import { checkOut } from "../support/release.ts";
import { lineOf } from "../support/table.ts";

const QUIET_JOBS = 20;
const SENDERS = 8;
const SENDING_SECONDS = 1;

/** One version: its service with a relay, on a database of its own. */
interface Side {
  readonly cairn: Cairn;
  readonly pool: pg.Pool;
  /** Runs a function of `workers.py` with this version's package. */
  start(queue: string, ...args: readonly string[]): Program;
}

interface Program {
  /** The next line that it prints. */
  line(): Promise<string>;
  /** Lets a busy sender begin a round. */
  go(): void;
  stop(): void;
}

/** Returns its values. A figure is the median of those of all rounds. */
type Round = () => Promise<readonly number[]>;

interface Figure {
  readonly name: string;
  readonly unit: string;
  readonly rounds: number;
  prepare(side: Side): Promise<Round>;
  readonly target: string;
  /** `ratio` is the median of the ratios within each round, because the machine's speed changes within seconds. */
  isMet(today: number, ratio: number): boolean;
}

const figures: readonly Figure[] = [
  {
    name: "wait from a quiet commit to its handler",
    unit: "ms",
    rounds: 5,
    prepare: async (side) => () => quietWaits(side),
    target: "at most 25 ms",
    isMet: (today) => today <= 25,
  },
  {
    name: "rate of eight busy senders",
    unit: "a second",
    // Even on a quiet machine, two rounds may differ by a tenth.
    rounds: 61,
    prepare: busyRate,
    target: "no lower, within 5 % of noise",
    isMet: (_, ratio) => ratio >= 0.95,
  },
];

/** Returns whether all figures keep their targets. */
export async function besideRelease(
  { pool, defer }: { readonly pool: pg.Pool; readonly defer: Defer },
  print: (line: string) => void,
): Promise<boolean> {
  const folder = await mkdtemp(join(tmpdir(), "cairn-release-"));
  defer(() => rm(folder, { recursive: true, force: true }));
  checkOut(lastRelease, folder, ["cli", "python"]);
  const sides = [await startSide(pool, defer, "today"), await startSide(pool, defer, "release", folder)];
  const widths = [40, 16, 16, 5, 30];
  print(lineOf(widths, ["median", "today", `release ${lastRelease}`, "ratio", "target"]));
  print(lineOf(widths));
  let isMet = true;
  for (const figure of figures) {
    const runs = await Promise.all(
      sides.map(async (side) => ({ run: await figure.prepare(side), rounds: [] as (readonly number[])[] })),
    );
    for (let round = 0; round < figure.rounds; round++) {
      for (const { run, rounds } of round % 2 === 0 ? runs : runs.toReversed()) rounds.push(await run());
    }
    const [today = Number.NaN, release = Number.NaN] = runs.map(({ rounds }) => median(rounds.flat()));
    const [ofToday = [], ofRelease = []] = runs.map(({ rounds }) => rounds.map(median));
    const ratio = median(ofToday.map((value, round) => value / Number(ofRelease[round])));
    const cells = [today, release].map((value) => `${value.toFixed(value < 100 ? 1 : 0)} ${figure.unit}`);
    print(lineOf(widths, [figure.name, ...cells, ratio.toFixed(2), figure.target]));
    isMet &&= figure.isMet(today, ratio);
  }
  return isMet;
}

const median = (values: readonly number[]): number =>
  percentile(
    values.toSorted((a, b) => a - b),
    0.5,
  );

async function startSide(admin: pg.Pool, defer: Defer, database: string, root?: string): Promise<Side> {
  await admin.query(`create database ${database}`);
  const url = `postgres://postgres@${admin.options.host}:${admin.options.port}/${database}`;
  // The last release has its outbox in `public`.
  const pool = new pg.Pool({ connectionString: url, max: 1, options: "-c search_path=public,cairn" }).on(
    "error",
    () => {},
  );
  defer(() => pool.end());
  await pool.query("create table done (number int)");
  const service = await startOnFile(root, { CAIRN_RELAY: url });
  defer(service.stop);
  while (!service.output().includes("Cairn relays from")) await sleep(100);
  const start: Side["start"] = (queue, ...args) => {
    const env = {
      ...{ QUEUE: queue, THREADS: "8", SECONDS: "0", REPLIES: "false", CAIRN_URL: service.baseUrl, DATABASE_URL: url },
      PYTHONPATH: join(root ?? join(import.meta.dirname, "../.."), "python"),
    };
    const script = join(import.meta.dirname, "workers.py");
    const child = spawn(programOf("lts"), ["-B", "-u", script, ...args], { env, stdio: ["pipe", "pipe", "inherit"] });
    defer(() => child.kill());
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    return {
      line: async () => (await lines.next()).value ?? Promise.reject(new Error(`${args[0]} of workers.py has ended`)),
      go: () => child.stdin.write("\n"),
      stop: () => child.kill(),
    };
  };
  return { cairn: new Cairn({ url: service.baseUrl }), pool, start };
}

/** From the return of the sender's commit to the first line of the handler. */
async function quietWaits({ cairn, start }: Side): Promise<readonly number[]> {
  const queue = await cairn.queue(newName()).declare();
  const worker = start(queue.name, "timed_worker");
  // The first job shows that the worker has started, and the sender's first one opens its connection.
  await queue.send(0);
  await worker.line();
  const sender = start(queue.name, "quiet_sender", `${QUIET_JOBS + 1}`);
  const waits: number[] = [];
  while (waits.length <= QUIET_JOBS) {
    const committedAt = Number(await sender.line());
    waits.push((Number(await worker.line()) - committedAt) * 1_000);
  }
  worker.stop();
  return waits.slice(1);
}

/** Each sender is a process. While they send, the relay hands their jobs over, but no worker takes them. */
async function busyRate({ cairn, pool, start }: Side): Promise<Round> {
  const queue = await cairn.queue(newName()).declare();
  const senders = Array.from({ length: SENDERS }, () => start(queue.name, "busy_sender", `${SENDING_SECONDS}`));
  for (const sender of senders) await sender.line();
  return async () => {
    for (const sender of senders) sender.go();
    let commits = 0;
    for (const sender of senders) commits += Number(await sender.line());
    while ((await pool.query("select from cairn_outbox limit 1")).rowCount) await sleep(100);
    return [commits / SENDING_SECONDS];
  };
}
