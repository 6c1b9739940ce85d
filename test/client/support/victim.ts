/**
 * Transactions that each meet a fault at one of their steps. Steps are the statements of a transaction and the calls of the service.
 * One that is to be killed stands still there. When all do, or have ended, the process ends itself by `kill -9`.
 * With the variable `EMBEDS`, the service runs in this process, and dies with it.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { flushCompileCache } from "node:module";
import type { DynamoTransaction } from "../../../client/src/dynamodb.ts";
import { Cairn, type Message, type Outgoing } from "../../../client/src/index.ts";
import type { Transaction } from "../../../client/src/postgres.ts";
import { meetingOf, PARTS } from "./crowd.ts";
import { eventOf } from "./events.ts";
import { run as runKind, type Work } from "./kinds.ts";
import { type Trace, traced } from "./long-trace.ts";
import { makeJobsQuick, roundIn } from "./quick-jobs.ts";
import { driver, isPostgres } from "./sql/database.ts";
import { insert } from "./sql/statements.ts";

export interface Scenario {
  readonly on: "sql" | "outbox" | "dynamodb";
  readonly item: string;
  /**
   * `pack`: the transactions of a pack each accept a message, and send its body to the queue `<item>-out`.
   * `backlog`: a consumer handles the first of several messages, so its commit also acquires the next.
   * `long`: the same with `consumeLong`. Its last step also sends the item to the queue `<item>-out`.
   * `round`: a consumer handles the jobs of one round. Each sends its body to the queue `<item>-out`.
   */
  readonly does: "send" | "consume" | "pack" | "backlog" | "long" | "round";
  /** From 0. */
  readonly step: number;
  readonly fault: "killed before" | "killed after" | "answer lost" | "service killed" | "connection killed" | "refused";
  /** Killed after this step as well. */
  readonly killedAfter?: number;
  /** The first message of a backlog, or the second of a round, has the key `job`. Another client cancels it. The steps begin at the prepare. */
  readonly race?: Race;
}

export interface Race {
  readonly method: "consume" | "consumeBatch" | "handler" | "batchHandler";
  readonly cancel: "before the prepare" | "during the prepare" | "after the prepare" | "after the kill";
}

/** What the process reports of each scenario before it ends. */
export type Reached = Pick<Victim, "steps" | "joinedAt" | "cancelAnswer" | "trace" | "isStruckEarly">;

/** The faults that only a database has. */
interface Faults {
  killConnection(): Promise<unknown>;
  readonly refusal: object;
}

/** In a send with the outbox, only these are steps. `outbox/kill-matrix.test.ts` has the others of a hand-over. */
const OUTBOX_STEPS = [/^commit$/, /\/prepare$/, /^commit$/, /\/commit$/];

const options = { recoverEverySeconds: 0, onError: () => {} };

/** Writes the item, and does the work in the same transaction. */
type Transact = (work: (tx: Outgoing) => unknown) => Promise<unknown>;

class Victim {
  state: "running" | "waiting for the restart" | "dead" = "running";
  /** -1 until its transaction begins. */
  steps = -1;
  /** The step at which a commit has also acquired. */
  joinedAt: number | undefined;
  cancelAnswer: string | undefined;
  /** Of a long job's first delivery. */
  readonly trace: Trace = [];
  /** The fault has come at a statement before that job's prepare. */
  isStruckEarly = false;
  /** The beginning of the xids of its round and of the round's parts. */
  #round: string | undefined;
  /** The connection on which a job of the round has written its row, until that transaction ends. */
  #connectionOfJob: unknown;
  #beforeAcquire: ((isAhead: boolean) => Promise<unknown>) | undefined;
  #cancelling: Promise<void> | undefined;
  readonly #scenario: Scenario;
  readonly #cairn: Cairn;

  constructor(scenario: Scenario, cairn: Cairn) {
    this.#scenario = scenario;
    this.#cairn = cairn;
  }

  async run(): Promise<void> {
    const { does, race } = this.#scenario;
    if (does === "round") await this.#inRound();
    else if (race !== undefined) await this.#inRace(race);
    else if (does === "long") await this.#asLongJob();
    else await (does === "pack" ? this.#inPack() : does === "backlog" ? this.#withBacklog() : this.#alone());
    await this.#die();
  }

  async #alone(): Promise<void> {
    const { on, does, item } = this.#scenario;
    const transact = await (on === "dynamodb" ? this.#onDynamo() : this.#onSql());
    // A restart for another process can lose the answer with the message. It returns when its lease ends.
    const taken = does === "consume" && (await this.#cairn.queue(item).deliveries({ leaseSeconds: 20 }).next());
    this.steps = 0;
    await transact((tx) => (taken ? tx.accept(taken.value) : tx.send(item, item))).catch(() => {});
  }

  /** The steps begin when the first handler returns. It resolves when the second one starts, which never returns. */
  async #withBacklog(): Promise<void> {
    const { on, item } = this.#scenario;
    const second = Promise.withResolvers<void>();
    const handle = async (write: () => unknown): Promise<void> => {
      if (this.steps >= 0) return new Promise(() => second.resolve());
      await write();
      this.steps = 0;
    };
    const [source, settings] = [this.#cairn.queue(item), { leaseSeconds: 20, onError: options.onError }];
    if (on === "dynamodb")
      (await this.#openDynamo()).consume(source, (_, tx) => handle(() => tx.put({ Item: { id: item } })), settings);
    else (await this.#openSql()).consume(source, (_, tx) => handle(() => tx.query(insert, [item])), settings);
    await second.promise;
  }

  /** The steps begin when the slow work returns. It resolves when the slow work starts again, for this message or the next. */
  async #asLongJob(): Promise<void> {
    const { on, item } = this.#scenario;
    const second = Promise.withResolvers<void>();
    const handler = <Tx extends Outgoing>(write: (tx: Tx) => unknown) => {
      const first = traced(this.trace, async (_, tx: Tx) => {
        await write(tx);
        // A plain job would join the branch.
        await tx.send(`${item}-out`, item, on === "outbox" ? { group: item } : {});
      });
      return (message: Message) => {
        if (this.steps >= 0) return new Promise<never>(() => second.resolve());
        this.steps = 0;
        return first(message);
      };
    };
    const settings = { leaseSeconds: 300, onError: options.onError };
    if (on === "dynamodb") {
      const put = handler((tx: DynamoTransaction) => tx.put({ Item: { id: item } }));
      (await this.#openDynamo()).consumeLong(item, put, settings);
    } else {
      const add = handler((tx: Transaction<unknown>) => tx.query(insert, [item]));
      (await this.#openSql()).consumeLong(item, add, settings);
    }
    await second.promise;
  }

  /** As with a backlog, it resolves when the next transaction starts, or when the function has answered its event. */
  async #inRace({ method }: Race): Promise<unknown> {
    const { on, item } = this.#scenario;
    const next = Promise.withResolvers<void>();
    const work: Work = async ({ body }, { write, outgoing }) => {
      if (this.steps >= 0) return new Promise(() => next.resolve());
      await write();
      return outgoing?.send(`${item}-out`, body);
    };
    const db = await (on === "dynamodb" ? this.#openDynamo() : this.#openSql());
    const size = /batch/i.test(method) ? { batchSize: 2 } : {};
    const settings = { ...size, leaseSeconds: 300, keepResults: true, onError: options.onError };
    const { handler } = runKind(method, this.#cairn.queue(item), db, work, settings);
    if (handler === undefined) return next.promise;
    const call = (verb: string, path: string, body?: object) => this.#cairn.connection.call(verb, path, { body });
    return Promise.race([next.promise, handler(await eventOf({ call, name: item }, false, 0, size.batchSize ?? 1))]);
  }

  /** The consumer gets empty jobs until it leases ahead, and then those of the round. It stops when it asks for more. */
  async #inRound(): Promise<void> {
    const { on, item, race } = this.#scenario;
    const source = this.#cairn.queue<string>(item);
    const jobs = PARTS.map((part, at) => ({ body: `${item}/${part}`, ...(race && at === 1 && { key: "job" }) }));
    const over = Promise.withResolvers<void>();
    this.#beforeAcquire = async (isAhead) => {
      if (this.#round !== undefined) return over.resolve();
      return source.sendAll(isAhead ? jobs : [{ body: "" }]);
    };
    const handle = async ({ body }: Message<string>, tx: Transaction<unknown>): Promise<void> => {
      if (body === "") return;
      await tx.query(insert, [body]);
      await tx.send(`${item}-out`, body);
      if (isPostgres && on === "sql") await tx.cancelTimer(`${item}-out`, body);
    };
    const settings = { leaseSeconds: 300, waitSeconds: 1, onError: options.onError };
    const consumer = (await this.#openSql()).consume(source, handle, settings);
    await over.promise;
    await consumer.stop();
  }

  /** Only the calls for the round and its parts are steps, and not those of a hand-over. */
  async #callInRound<T>(url: string, body: string, send: () => Promise<T>): Promise<T> {
    if (this.state === "dead") return this.#die();
    if (url.endsWith(`/queues/${this.#scenario.item}/deliveries`)) await this.#beforeAcquire?.(JSON.parse(body).ahead);
    if (this.#round === undefined && roundIn(url, body)) {
      this.#round = url.split("/").at(-2)?.slice(0, -1);
      this.steps = 0;
      return this.#prepareInRace(url, send);
    }
    return this.#round !== undefined && (url + body).includes(this.#round) ? this.step(url, send) : send();
  }

  /** Of the statements, only the insert of each job and the end of its transaction are steps. */
  #isStepOfRound(text: string, connection: unknown): boolean {
    const isEnd = connection === this.#connectionOfJob && /\b(commit|rollback)$/i.test(text);
    if (isEnd) this.#connectionOfJob = undefined;
    if (text === insert) this.#connectionOfJob = connection;
    return isEnd || text === insert;
  }

  /** A call of the service. */
  call<T>(url: string, body: string, send: () => Promise<T>): Promise<T> {
    if (this.#scenario.does === "round") return this.#callInRound(url, body, send);
    if (this.trace.length > 0 && url.endsWith("/prepare")) this.trace.push("prepare");
    if (this.#scenario.race === undefined || !url.endsWith("/prepare")) return this.step(url, send);
    this.steps = Math.max(this.steps, 0);
    return this.#prepareInRace(url, send);
  }

  #prepareInRace<T>(url: string, send: () => Promise<T>): Promise<T> {
    const moment = this.#scenario.race?.cancel;
    return this.step(url, async () => {
      if (moment === "before the prepare") await this.#cancel();
      if (moment === "during the prepare") void this.#cancel();
      const response = await send().finally(() => this.#cancelling);
      if (moment === "after the prepare") await this.#cancel();
      return response;
    });
  }

  /** Cancels only once, even if the prepare is repeated. Its call is not a step. */
  #cancel(): Promise<void> {
    this.#cancelling ??= current.exit(async () => {
      this.cancelAnswer = await new Cairn({ retryForMs: 120_000 }).queue(this.#scenario.item).cancelJob("job");
    });
    return this.#cancelling;
  }

  /** The steps begin at the prepare. */
  async #inPack(): Promise<void> {
    const { item } = this.#scenario;
    const db = await this.#openSql();
    const source = this.#cairn.queue<string>(item);
    const taken = await Promise.all(PARTS.map(() => source.deliveries({ leaseSeconds: 20 }).next()));
    const meet = meetingOf(PARTS.length);
    const transactions = taken.map(({ value: message }) =>
      db.transaction(async (tx) => {
        const { body } = message as Message<string>;
        await tx.query(insert, [body]);
        tx.accept(message as Message);
        await tx.send(`${item}-out`, body);
        await meet();
        this.steps = 0;
      }),
    );
    await Promise.allSettled(transactions);
  }

  /** Runs one step with what is to happen there. */
  async step<T>(text: string, run: () => Promise<T>, faults?: Faults): Promise<T> {
    const { on, does, step, fault, killedAfter } = this.#scenario;
    if (this.state === "dead") return this.#die();
    // How often a lease is renewed depends on the machine.
    const isStep =
      on === "outbox" && does === "send" ? OUTBOX_STEPS[this.steps]?.test(text) : !text.endsWith("/extend");
    if (this.steps === -1 || !isStep) return run();
    const number = this.steps++;
    if (text.includes("/consumers/")) this.joinedAt ??= number;
    const isHere = number === step;
    if (isHere) this.isStruckEarly = faults !== undefined && this.trace.length > 0 && !this.trace.includes("prepare");
    if (isHere && fault === "killed before") return this.#die();
    if (isHere && fault === "service killed") await this.#waitForRestart();
    if (isHere && fault === "connection killed") await faults?.killConnection();
    if (isHere && fault === "refused" && faults) throw Object.assign(new Error("a conflict"), faults.refusal);
    const result = await run();
    if ((isHere && fault === "killed after") || number === killedAfter) return this.#die();
    if (isHere && fault === "answer lost") throw new Error("the answer was lost");
    return result;
  }

  #die(): Promise<never> {
    this.state = "dead";
    goOn();
    return new Promise(() => {});
  }

  async #waitForRestart(): Promise<void> {
    this.state = "waiting for the restart";
    goOn();
    await restarted;
  }

  #openSql() {
    const { on, does, item } = this.#scenario;
    const settings = JSON.parse(process.env.SQL_SETTINGS ?? "");
    const pool = driver.newPool({ ...settings, max: 5 }).on("error", () => {});
    driver.around(pool, (text, run, { id }) => {
      if (does === "round" && this.state !== "dead" && !this.#isStepOfRound(text, id)) return run();
      return this.step(text, run, { killConnection: () => pool.query(driver.kill(id)), refusal: driver.conflict });
    });
    // A hand-over that stands still would keep the others from the same outbox. Only a send waits for its own.
    const own = on === "outbox" && { outbox: true, ...(does === "send" && { schema: item }) };
    const recovering = does === "round" && { recoverEverySeconds: 3_600 };
    // On PostgreSQL, a shop's connections have the name of its schema.
    return driver.open(this.#cairn, pool, { ...options, schema: settings.application_name, ...own, ...recovering });
  }

  async #onSql(): Promise<Transact> {
    const { on, item } = this.#scenario;
    const db = await this.#openSql();
    return async (work) => {
      await db.transaction(async (tx) => {
        // Through `tx.client`, so that the marks are steps, too.
        await tx.client.query(insert, [item]);
        await work(tx);
      });
      if (on === "outbox") await db.flush();
    };
  }

  async #openDynamo() {
    const { DynamoDBClient } = await import("@aws-sdk/client-dynamodb");
    const { withDynamo } = await import("../../../client/src/dynamodb.ts");
    const client = new DynamoDBClient();
    const send = (command: never) =>
      this.step("", () => client.send(command), {
        // The request is still on its way, and races with what the client does next.
        killConnection() {
          client.send(command).catch(() => {});
          throw new Error("socket hang up");
        },
        refusal: { CancellationReasons: [{ Code: "ConditionalCheckFailed" }] },
      });
    return withDynamo(this.#cairn, { send }, { ...options, table: "items" });
  }

  async #onDynamo(): Promise<Transact> {
    const db = await this.#openDynamo();
    return (work) =>
      db.transaction((tx) => {
        tx.put({ Item: { id: this.#scenario.item } });
        return work(tx);
      });
  }
}

/** Restarts for other processes can follow each other for a long time. */
async function newCairn(retryForMs = 120_000): Promise<Cairn> {
  if (!process.env.EMBEDS) return new Cairn({ retryForMs });
  const { embedCairn } = await import("../../../local/embedded.ts");
  const pool = driver.newPool(JSON.parse(process.env.SQL_SETTINGS ?? ""));
  const cairn = await embedCairn(pool, { retryForMs, allowFsyncOff: true, log() {} });
  const { inProcess } = cairn.connection;
  if (inProcess)
    cairn.connection.inProcess = (url, request) => asStep(url, request.body, () => inProcess(url, request));
  return cairn;
}

const scenarios: Scenario[] = JSON.parse(process.argv[2] ?? "");
const victims = await Promise.all(scenarios.map(async (scenario) => new Victim(scenario, await newCairn())));
if (scenarios.some(({ does }) => does === "round")) makeJobsQuick();
let hasAsked = false;
const restarted = once(process, "message").then(() => {
  for (const one of victims) if (one.state !== "dead") one.state = "running";
});

function goOn(): void {
  if (victims.every(({ state }) => state === "dead")) {
    // A process that is killed doesn't save its compiled code for the next one.
    flushCompileCache();
    const reached = victims.map((victim): Reached => ({ ...victim }));
    process.send?.(reached, () => process.kill(process.pid, "SIGKILL"));
  } else if (!hasAsked && victims.every(({ state }) => state !== "running")) {
    hasAsked = true;
    process.send?.("restart");
  }
}

const current = new AsyncLocalStorage<Victim>();
const ordinaryFetch = globalThis.fetch;
const asStep = <T>(url: string, body: unknown, send: () => Promise<T>): Promise<T> =>
  current.getStore()?.call(url, String(body ?? ""), send) ?? send();
globalThis.fetch = (url, request) => asStep(String(url), request?.body, () => ordinaryFetch(url, request));

await Promise.all(victims.map((victim) => current.run(victim, () => victim.run())));
