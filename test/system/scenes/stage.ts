/**
 * What one scene plays on: a service whose clock it can move, a schema, a relay, and the worker's processes.
 *
 * A worker reaches Cairn and its database only through two gates, so the scene can follow the protocol and break it without knowing the
 * worker's language. The relay has no timer, and recovers only when the scene says so. So it races with no worker, however slow that is.
 *
 * No victim is alone. The queue begins with a healthy job, the neighbour, which waits in a handler of its own while the scene plays. A
 * backlog waits behind it in its group. The scene's counts, rows and receipts leave these jobs out, and `expectNormalWork` checks them.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Cairn, type SendOptions } from "../../../client/src/index.ts";
import { startCairn } from "../../../local/index.ts";
import { expect, onTestFinished } from "../../client/support/side-by-side.ts";
import { byDialect, driver, isPostgres } from "../../client/support/sql/database.ts";
import type { SqlServer } from "../../client/support/sql/server.ts";
import { client } from "../../support/http/client.ts";
import { unique } from "../../support/names.ts";
import { bodiesOf } from "../../support/steps/moves.ts";
import { gateTo, type Running, run } from "../cli/relay.ts";
import type { Body } from "./workers/typescript.ts";

export interface Command {
  readonly name: string;
  readonly program: string;
  readonly args: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
}

export interface Settings {
  readonly maxDeliveries?: number;
  /** For the scene's own jobs. The worker has one more handler for the neighbour. */
  readonly concurrency?: number;
  readonly timeoutSeconds?: number;
  /** No job could wait through this scene, so it sends healthy jobs of its own. */
  readonly hasNoNeighbour?: boolean;
}

export type Stage = Awaited<ReturnType<typeof newStage>>;

const LEASE_SECONDS = 30;
const NEIGHBOUR = "healthy neighbour";
const BACKLOG = ["healthy 1", "healthy 2", "healthy 3"];
const LATER = ["healthy 4", "healthy 5"];
const PATIENTLY = { timeout: 100_000, interval: 100 };

/** Waits until a value fits the matcher that follows. */
export const until = <T>(read: () => T | Promise<T>) => expect.poll(read, PATIENTLY);

export const said = (worker: Running, text: string): Promise<void> => until(worker.output).toContain(text);

export const isOfScene = (item: string): boolean => !item.startsWith("healthy ");

export async function newStage(server: SqlServer, command: Command, settings: Settings) {
  const { maxDeliveries = 20, concurrency = 1, timeoutSeconds = 900, hasNoNeighbour = false } = settings;
  const folder = mkdtempSync(join(tmpdir(), "cairn-scene-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));

  const service = await startCairn();
  onTestFinished(service.stop);
  const cairn = new Cairn({ url: service.url });
  const c = client(service.url);
  const jobs = await cairn.queue<Body>("jobs").declare({ maxDeliveries });
  await cairn.queue("receipts").declare();

  const schema = await server.newSchema(unique("scene").replace("-", "_"));
  const user = await schema.createUser();
  const options = { outbox: true, recoverEverySeconds: 0, onError() {}, ...(isPostgres && { schema: user }) };
  const relay = await driver.open(cairn, schema.admin, options);
  onTestFinished(() => cairn.stop({ withinMs: 0 }));
  if (isPostgres) {
    // The schema knows the worker's connections by this name.
    await schema.admin.query(`alter role ${user} set application_name = ${user};
      grant all on all tables in schema ${user} to ${user};
      grant all on all sequences in schema ${user} to ${user}`);
  }
  await relay.recover();

  const { host, port, database } = schema.settings;
  const scheme = byDialect({ postgres: "postgresql", mysql: "mysql" });
  const toCairn = await gateTo(service.url);
  const toDatabase = await gateTo(`${scheme}://${user}@${host}:${port}/${database}`);

  const sendHealthy = (names: readonly string[]) =>
    jobs.sendAll(names.map((name) => ({ body: { name, wait: name === NEIGHBOUR }, key: name, group: "healthy" })));
  const healthy = hasNoNeighbour ? [] : [NEIGHBOUR, ...BACKLOG];
  if (healthy.length > 0) await sendHealthy(healthy);
  let [healthyDone, neighbourAttempt] = [0, 1];

  const allRows = async (): Promise<string[]> =>
    (await driver.rows(schema.admin, "select item from orders order by id")).flat().map(String);
  const rows = async (): Promise<string[]> => (await allRows()).filter(isOfScene);

  const allReceipts = async (): Promise<string[]> => {
    await relay.poll();
    return (await bodiesOf(c, "receipts")).map((body) => JSON.parse(body));
  };
  const receipts = async (): Promise<string[]> => (await allReceipts()).filter(isOfScene);

  /** They run in order, so only the first one that is left can be running. */
  const healthyCounts = async (): Promise<{ left: number; running: number }> => {
    for (const name of healthy.slice(healthyDone)) {
      const job = await jobs.job(name);
      const left = healthy.length - healthy.indexOf(name);
      if (job?.state !== "done") return { left, running: Number(job?.state === "running") };
      healthyDone = healthy.indexOf(name) + 1;
    }
    return { left: 0, running: 0 };
  };

  /** The counts of the scene's jobs that are not 0. */
  const counts = async (): Promise<Record<string, number>> => {
    const { left, running } = await healthyCounts();
    const { available, leased, held, delayed = 0 } = await jobs.stats();
    const after = await healthyCounts();
    if (after.left !== left || after.running !== running) return counts();
    const all = { available: available - left + running, leased: leased - delayed - running, held, delayed };
    return Object.fromEntries(Object.entries(all).filter(([, count]) => count !== 0));
  };

  const workers = new Set<Running>();
  const start = (): Running => {
    const worker = run(command.program, command.args, {
      ...command.env,
      CAIRN_URL: toCairn.url,
      DATABASE_URL: toDatabase.url,
      ...(isPostgres && { SCHEMA: user }),
      FOLDER: folder,
      MAX_DELIVERIES: String(maxDeliveries),
      CONCURRENCY: String(concurrency + Number(!hasNoNeighbour)),
      TIMEOUT_SECONDS: String(timeoutSeconds),
    });
    workers.add(worker);
    // A worker that ends by itself stays in the set, so that nothing replaces it.
    const kill: Running["kill"] = (signal) => {
      if (signal !== "SIGSTOP" && signal !== "SIGCONT") workers.delete(worker);
      return worker.kill(signal);
    };
    return { ...worker, kill };
  };

  const letGo = (name: string): void => writeFileSync(join(folder, name), "");

  return {
    ...{ service, c, jobs, schema, relay, toCairn, toDatabase, rows, receipts, counts, start },

    /** The job's key is its name. */
    send: (body: Body, options: SendOptions = { key: body.name }) => jobs.send(body, options),

    /** Starts a worker, and waits until it asks for a job, and the neighbour runs. */
    async startIdle(): Promise<Running> {
      const before = toCairn.sent.length;
      const worker = start();
      await until(() => toCairn.sent.slice(before)).toContain("/deliveries ");
      if (!hasNoNeighbour)
        await until(() => [...workers].map((one) => one.output()).join()).toContain("waiting healthy");
      return worker;
    },

    /** Lets the handlers of this job go on, if they wait. */
    letGo,

    /** Sends SIGTERM, and waits until the worker takes no more jobs. */
    async stop(worker: Running): Promise<void> {
      void worker.kill("SIGTERM");
      await said(worker, "stop");
      letGo(NEIGHBOUR);
    },

    /** Ends the leases and the branches that a dead or frozen worker has left. */
    async giveUpOnWorker(): Promise<void> {
      await service.advanceTime(LEASE_SECONDS + 1);
      await relay.recover();
      neighbourAttempt++;
      letGo(NEIGHBOUR);
    },

    /** Follows each scene. The healthy jobs, and some new ones, must commit once and in order, and lose no attempt to the victim. */
    async expectNormalWork(): Promise<void> {
      await sendHealthy(LATER);
      letGo(NEIGHBOUR);
      if (workers.size === 0) start();
      const items = [...healthy, ...LATER].map((name) => `${name} ${name === NEIGHBOUR ? neighbourAttempt : 1}`);
      const ofHealthy = (all: readonly string[]) => all.filter((item) => !isOfScene(item));
      await until(async () => ofHealthy(await allRows()).at(-1)).toBe(items.at(-1));
      expect(ofHealthy(await allRows())).toEqual(items);
      await until(async () => ofHealthy(await allReceipts())).toEqual(items);
    },

    /** Waits until the scene's jobs have ended, and checks that exactly these attempts have a row and a receipt. */
    async expectCommitted(...items: readonly string[]): Promise<void> {
      await until(counts).toEqual({});
      expect((await rows()).sort()).toEqual(items.toSorted());
      await until(async () => (await receipts()).sort()).toEqual(items.toSorted());
      // Healthy jobs may still send, and only a poll hands their rows over.
      await until(() => relay.poll().then(() => relay.outbox())).toMatchObject({ waiting: 0, setAside: 0 });
    },
  };
}
