/**
 * What a scenario has: a service whose clock it can move, a database, and workers in one language.
 *
 * A worker has no logic of its own. Its handler tells the test that it has started, and waits for the answer, which lists what it is to
 * do. So the scenario decides how each attempt ends and when, and no test waits for a fixed time to pass in a handler.
 */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { Cairn } from "../../../client/src/index.ts";
import { startCairn } from "../../../local/index.ts";
import { expect, onTestFinished } from "../../client/support/side-by-side.ts";
import { programOf } from "../../support/needs/python.ts";
import { bundleOf } from "../../support/servers/bundle.ts";
import { compileCache } from "../cli/cairn.ts";
import { type Database, gateTo, type Running, run, startRelay } from "../cli/relay.ts";

export type Language = "Node" | "Python";

export interface Setup {
  /** `plain` has no transaction, and `long` has one only for its last step. */
  readonly kind?: "transaction" | "plain" | "long";
  readonly queues?: readonly string[];
  /** The settings with which the worker declares its queues, or false if it doesn't. */
  readonly declare?: object | false;
  readonly concurrency?: number;
  readonly timeoutSeconds?: number;
  readonly retryDelaySeconds?: number;
  /** The handler's own limit. */
  readonly maxDeliveries?: number;
  readonly drainSeconds?: number;
  /** Whether a job without a key has a row with its result. Only Python has such rows. */
  readonly keepResults?: boolean;
  /** The values that the worker's schema knows for the argument `channel`. */
  readonly channels?: readonly string[];
  /** The program only sends this job, and prints `refused:` if that fails. */
  readonly send?: { readonly kwargs: object; readonly options: object };
}

export type Failure =
  | { readonly error: string }
  | { readonly reject: string }
  | { readonly retryLater: unknown }
  /** An `AggregateError` or an `ExceptionGroup`. */
  | { readonly among: readonly Failure[] }
  /** A `SuppressedError`. */
  | { readonly duringCleanUp: Failure };

export type Act =
  | { readonly sql: string }
  | { readonly progress: unknown }
  | { readonly throw: Failure }
  | { readonly return: unknown };

/** One call of a handler or of a last step. */
export interface Run {
  readonly name: string;
  readonly part: "handler" | "step";
  readonly attempt: number;
  readonly isLast: boolean;
  /** The other jobs whose handlers were running at some time during this one. */
  readonly beside: Set<string>;
  isRunning: boolean;
}

/** `count` is 1 for the first such call of its job. The handler waits until the result is there. */
type Script = (run: Run, count: number) => Act | Act[] | undefined | Promise<Act | Act[] | undefined>;

type Sending = Partial<Record<"queue" | "channel" | "group", string>>;

const USUAL = {
  kind: "transaction",
  queues: ["jobs"],
  declare: false,
  concurrency: 1,
  retryDelaySeconds: 0,
  keepResults: false,
  channels: ["mail"],
};

export const PATIENT = { timeout: Number(process.env.PATIENCE_SECONDS ?? 90) * 1_000, interval: 50 };
const nodeWorker = await bundleOf(join(import.meta.dirname, "workers/node.ts"));
const pythonPath = ["../../../python", "../python", "workers"].map((path) => join(import.meta.dirname, path)).join(":");

export type Stage = Awaited<ReturnType<typeof newStage>>;

export async function newStage(language: Language, database: Database) {
  const service = await startCairn();
  onTestFinished(service.stop);
  const cairn = new Cairn({ url: service.url });
  const jobs = cairn.queue("jobs");
  const databaseGate = await gateTo(database.url);
  await database.query("create table items (item varchar(100))");

  const runs: Run[] = [];
  const scripts = new Map<string, Script>();
  const runsOf = (name: string, part = "handler") => runs.filter((one) => one.name === name && one.part === part);
  const server = createServer(async (request, response) => {
    const started: Run = { ...((await json(request)) as Run), beside: new Set(), isRunning: true };
    for (const other of runs.filter(({ isRunning }) => isRunning)) {
      other.beside.add(started.name);
      started.beside.add(other.name);
    }
    runs.push(started);
    response.on("close", () => Object.assign(started, { isRunning: false }));
    const acts = await scripts.get(started.name)?.(started, runsOf(started.name, started.part).length);
    started.isRunning = false;
    response.end(JSON.stringify([acts ?? []].flat()));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());

  const isPostgres = database.url.startsWith("postgres");
  const env = {
    ...compileCache,
    DATABASE_URL: databaseGate.url,
    CAIRN_URL: service.url,
    TEST_URL: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    PYTHONPATH: pythonPath,
    LIBRARY: isPostgres ? "psycopg" : "django",
    IS_MARIADB: `${JSON.stringify(await database.query("select version()")).includes("MariaDB")}`,
  };
  const start = (setup: Setup, python: readonly string[]): Running => {
    const all = { ...env, SETUP: JSON.stringify({ ...USUAL, ...setup }) };
    if (language === "Node") return run(process.execPath, [nodeWorker], all);
    return run(programOf("newest"), ["-B", "-u", ...python], all);
  };
  // A relay makes the tables that a Python worker needs.
  if (language === "Python") {
    const relay = startRelay({ DATABASE_URL: database.url, CAIRN_URL: service.url });
    await expect.poll(relay.output, PATIENT).toMatch("Cairn relays from");
  }

  return {
    language,
    isPostgres,
    cairn,
    jobs,
    database,
    databaseGate,
    runs,
    runsOf,
    advanceTime: service.advanceTime,
    worker: (setup: Setup = {}): Running => {
      const drain = setup.drainSeconds ? ["--drain-seconds", String(setup.drainSeconds)] : [];
      return start(setup, ["-m", "cairn", "python_worker:app", ...drain]);
    },
    /** Sends a job whose key is its name. The script says what its handler does. Without one, it returns at once. */
    send: async (name: string, script?: Script, { queue = "jobs", channel = "mail", ...options }: Sending = {}) => {
      if (script) scripts.set(name, script);
      const body = { task: queue === "jobs" ? "run" : `run.${queue}`, kwargs: { name, channel } };
      await cairn.queue(queue).send(body, { key: name, ...options });
    },
    /** Sends a job from a program in the scenario's language, and returns what that has printed. */
    sendFromProgram: async (name: string, options: object, setup: Setup = {}): Promise<string> => {
      const program = start({ ...setup, queues: [], send: { kwargs: { name }, options } }, ["-m", "python_worker"]);
      expect(await program.ended, program.output()).toBe(0);
      return program.output();
    },
    script: (name: string, script: Script) => scripts.set(name, script),
    untilRun: (name: string, count = 1) =>
      expect.poll(() => runsOf(name).length, PATIENT).toBeGreaterThanOrEqual(count),
    until: (name: string, expected: object, queue = "jobs") =>
      expect.poll(() => cairn.queue(queue).job(name), PATIENT).toMatchObject(expected),
    settings: async () => Object(await (await fetch(`${service.url}/queues/jobs/settings`)).json()),
    rows: async () => (await database.query("select item from items")).map(({ item }) => item).sort(),
  };
}
