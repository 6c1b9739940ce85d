/** What the tests of the Python package share: a service, a database with a relay, and programs that import `jobs.py`. */
import { mkdtempSync, rmSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { startCairn } from "../../../local/index.ts";
import { type OwnAnswer, startProxy } from "../../support/http/proxy.ts";
import { type Python, programOf } from "../../support/needs/python.ts";
import { type Database, LONG, type Running, run, startRelay, untilSaid } from "../cli/relay.ts";

export const root = join(import.meta.dirname, "../../..");

export type Library = "django" | "psycopg";

interface Choices {
  readonly python?: Python;
  readonly library?: Library;
  /** Of a service that runs already. */
  readonly url?: string;
  readonly hasRelay?: boolean;
  readonly recoverSeconds?: number;
}

/** The arguments of `app.queue` and of `orders.handler` in `jobs.py`, and those of the command. */
interface WorkerOptions {
  readonly queue?: object;
  readonly handler?: object;
  readonly args?: readonly string[];
  readonly env?: Record<string, string>;
}

export function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "cairn-python-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

export async function newStage(database: Database, choices: Choices = {}) {
  const { python = "newest", library = "psycopg", hasRelay = true, recoverSeconds = 600 } = choices;
  const url = choices.url ?? (await newService());
  const cairn = new Cairn({ url });
  const orders = await cairn.queue("orders").declare();
  const receipts = await cairn.queue("receipts").declare();
  await database.query("create table items (item varchar(100))");
  if (hasRelay) {
    const relay = startRelay(
      { DATABASE_URL: database.url, CAIRN_URL: url },
      "--recover-seconds",
      String(recoverSeconds),
    );
    await untilSaid(relay, "Cairn relays from");
  }

  const proxy = await startProxy(url);
  const calls: Call[] = [];
  const intercept = (rule: (call: Call) => OwnAnswer | undefined | false) => {
    proxy.rule = (text, request) => {
      const call: Call = { step: stepOf(text), request, text: "" };
      calls.push(call);
      request.on("data", (chunk) => {
        call.text += chunk;
      });
      return rule(call);
    };
  };
  intercept(() => false);

  const folder = newFolder();
  const env = {
    DATABASE_URL: database.url,
    CAIRN_URL: proxy.url,
    LIBRARY: library,
    IS_MARIADB: `${JSON.stringify(await database.query("select version()")).includes("MariaDB")}`,
    PYTHONPATH: [join(root, "python"), import.meta.dirname, folder].join(":"),
  };
  const start = (args: readonly string[], more = {}): Running =>
    run(programOf(python), ["-B", "-u", ...args], { ...env, ...more });
  const worker = ({ queue = {}, handler = {}, args = [], env }: WorkerOptions = {}): Running =>
    start(["-m", "cairn", "jobs:app", ...args], {
      QUEUE: JSON.stringify(queue),
      HANDLER: JSON.stringify(handler),
      ...env,
    });
  /** Runs a function of `programs.py`, and returns the lines that it has printed. */
  const program = async (name: string, more = {}): Promise<string[]> => {
    const running = start(["-c", `import programs; programs.${name}()`], more);
    expect(await running.ended, running.output()).toBe(0);
    return running.output().trimEnd().split("\n");
  };

  const rows = async () => (await database.query("select item from items")).map(({ item }) => item).sort();
  const failed = async (queue = orders) => {
    const jobs = await Array.fromAsync(queue.jobs({ state: "failed" }));
    return Object.fromEntries(jobs.map(({ body, error }) => [String(body), error]));
  };
  /** Waits until no job is left, and checks that each of these items has one row and one receipt, and no other has any. */
  const expectHandled = async (...items: string[]) => {
    const left = async () => {
      const { available, leased, held, delayed = 0, retrying = 0 } = await orders.stats();
      return available + leased + held + delayed + retrying;
    };
    await expect.poll(left, LONG).toBe(0);
    expect(await rows()).toEqual(items.toSorted());
    await expect.poll(() => database.query("select id from cairn_outbox"), LONG).toEqual([]);
    await expect.poll(async () => (await bodiesIn(receipts)).sort(), LONG).toEqual(items.toSorted());
  };
  const callsOf = (step: string) => calls.filter((call) => call.step === step);
  const sent = (step: string) => callsOf(step).flatMap(({ text }) => (text ? JSON.parse(text) : []));
  const watching = { proxy, calls, intercept, callsOf, sent };
  return { cairn, orders, folder, ...watching, start, worker, program, rows, failed, expectHandled };
}

export const bodiesIn = async (queue: ReturnType<Cairn["queue"]>): Promise<unknown[]> =>
  (await Array.fromAsync(queue.jobs({ state: "waiting" }))).map(({ body }) => body);

interface Call {
  /** The last part of the path, but `next` for a commit that also receives. */
  readonly step: string;
  readonly request: IncomingMessage;
  text: string;
}

const stepOf = (call: string): string => {
  if (call.includes("/consumers/")) return "next";
  return call.includes("/sessions/") ? "session" : call.replace(/\?.*/, "").replace(/.*\//, "");
};

async function newService(): Promise<string> {
  const service = await startCairn();
  onTestFinished(service.stop);
  return service.url;
}
