import { AsyncResource } from "node:async_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import type { FreezeGuard } from "../../coordinator/freeze-guard.ts";
import { endsWithin, LONGEST_TIMER_MS } from "../../waiting.ts";
import type { OnConnect, Rows, TakenConnection } from "./connection.ts";
import { DatabaseTimeoutError } from "./errors.ts";

/** An answer may still be on its way, and the clocks of the client and the server don't run quite alike. */
const SLACK_MS = 1_000;
/** Enough for a new connection. */
const SHORTEST_QUESTION_MS = 5_000;

/** How the watchdog asks a server what it is doing. A process that has worked in the last `quietMs` counts as working. */
export interface Server {
  readonly product: string;
  /** Whether `ask` uses a new connection outside the pool, which may be full. */
  readonly asksBesidePool: boolean;
  /** `awaited` comes with the query for the activity: the processes whose answers are overdue. */
  ask(text: string, onConnect: OnConnect, awaited: readonly number[]): Promise<Rows>;
  /** Whether the error comes from the server, not from the way to it. */
  isAnswer(error: unknown): boolean;
  /** A query for the `pid` of each process, whether it is `working`, and perhaps the `age` of its transaction in seconds. */
  activity(quietMs: number): string;
  /** The statements that end these processes, which were not working. */
  terminate(pids: readonly number[], quietMs: number): readonly string[];
}

/** A server process. Its transaction has begun between the two times, by this process's clock, if the server says when. */
interface Backend {
  readonly pid: number;
  readonly begun: { readonly fromMs: number; readonly byMs: number } | undefined;
  readonly isWorking: boolean;
}

/** `unknown`: the server doesn't show what it is doing, or the pool has no connection for the question. */
type Activity = readonly Backend[] | "unreachable" | "unknown";

/**
 * Ends the client's waits on connections that have gone silent. Time alone doesn't show that: a COMMIT may wait for a lock, and
 * any statement for a long one of the application. So after `timeoutMs`, the watchdog asks the server whether it is still working.
 */
export class Watchdog {
  readonly #server: Server;
  readonly #guard: FreezeGuard;
  readonly #timeoutMs: number;
  readonly #watches = new Set<Watch>();
  /** A framework may keep a request's transaction in the asynchronous context. The question must not join it. */
  readonly #scope = new AsyncResource("cairn-client");
  #isRunning = false;

  constructor(server: Server, guard: FreezeGuard, timeoutMs = 10_000) {
    if (typeof timeoutMs !== "number" || !(timeoutMs > 0)) {
      throw new TypeError(`databaseTimeoutMs must be a number of ms above 0, not ${inspect(timeoutMs)}`);
    }
    this.#server = server;
    this.#guard = guard;
    this.#timeoutMs = timeoutMs;
  }

  /** Watches a transaction. In a function, it doesn't outlast the calls that are running. */
  transaction<R>(owner: Watch["owner"], run: (watch: Watch) => Promise<R>): Promise<R> {
    let watch: Watch | undefined;
    const begin = (): Promise<R> => {
      watch = new Watch(owner);
      return this.#watch(watch, run);
    };
    return this.#guard.transaction(begin, (reason) => {
      watch?.giveUp(reason);
      watch?.connection?.closeNow?.();
    });
  }

  /** Watches work of the client that keeps no lock from one statement to the next. */
  statement<R>(run: (watch: Watch) => Promise<R>): Promise<R> {
    return this.#watch(new Watch("client"), run);
  }

  async #watch<R>(watch: Watch, run: (watch: Watch) => Promise<R>): Promise<R> {
    this.#watches.add(watch);
    if (!this.#isRunning) void this.#scope.runInAsyncScope(() => this.#run());
    try {
      return await watch.wait(() => run(watch));
    } finally {
      this.#watches.delete(watch);
      if (watch.connection?.settling !== undefined) await watch.connection.settling;
      watch.connection = undefined;
    }
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#watches.size > 0) {
      await sleep(Math.min(this.#timeoutMs / 4, LONGEST_TIMER_MS), undefined, { ref: false });
      const sinceMs = performance.now() - this.#timeoutMs;
      const overdue = [...this.#watches].filter((watch) => watch.hasWaitedSince(sinceMs));
      if (overdue.length > 0) await this.#check(overdue, sinceMs);
    }
    this.#isRunning = false;
  }

  async #check(overdue: readonly Watch[], sinceMs: number): Promise<void> {
    const activity = await this.#activity(overdue.flatMap(({ pid }) => pid ?? []));
    await sleep(SLACK_MS, undefined, { ref: false });
    const orphans: number[] = [];
    for (const watch of overdue.filter((one) => one.hasWaitedSince(sinceMs))) {
      const backends = typeof activity === "string" ? [] : watch.candidatesIn(activity);
      if (this.#isSilent(watch, activity, backends)) {
        orphans.push(...backends.map(({ pid }) => pid).filter((pid) => pid === watch.pid));
        watch.giveUp(new DatabaseTimeoutError(this.#server.product));
      } else watch.restart();
    }
    // The server may not learn for hours that the client has gone, and would keep the transaction's locks.
    if (orphans.length > 0) {
      for (const text of this.#server.terminate(orphans, this.#quietMs)) await this.#ask(text);
    }
  }

  #isSilent(watch: Watch, activity: Activity, backends: readonly Backend[]): boolean {
    if (activity === "unreachable") return true;
    // The client's own work is simply repeated.
    if (activity === "unknown") return watch.owner === "client";
    // It waits for its pool. If the question has gone through the pool, it has waited in the same line, and has passed.
    if (watch.connection === undefined && this.#server.asksBesidePool) return false;
    return !backends.some(({ isWorking }) => isWorking);
  }

  /** A backend that runs many short statements is idle between them. */
  get #quietMs(): number {
    return Math.ceil(this.#timeoutMs / 2);
  }

  async #activity(awaited: readonly number[]): Promise<Activity> {
    const askedAtMs = performance.now();
    const rows = await this.#ask(this.#server.activity(this.#quietMs), awaited);
    if (typeof rows === "string") return rows;
    // Not even this statement is shown.
    if (rows.length === 0) return "unknown";
    return rows.map(({ pid, age, working }) => ({
      pid: Number(pid),
      begun:
        age === undefined
          ? undefined
          : { fromMs: askedAtMs - Number(age) * 1_000, byMs: performance.now() - Number(age) * 1_000 },
      isWorking: Number(working) === 1,
    }));
  }

  async #ask(text: string, awaited: readonly number[] = []): Promise<Rows | "unreachable" | "unknown"> {
    const server = this.#server;
    const limitMs = Math.max(2 * this.#timeoutMs, SHORTEST_QUESTION_MS);
    let connection = undefined as TakenConnection | undefined;
    const onConnect: OnConnect = (taken) => {
      connection = taken;
    };
    try {
      const asking = server.ask(text, onConnect, awaited);
      if (await endsWithin(limitMs, asking)) return await asking;
      connection?.close();
    } catch (error) {
      if (server.isAnswer(error)) return "unknown";
    }
    return server.asksBesidePool ? "unreachable" : "unknown";
  }
}

/** What the client waits for on one connection. */
export class Watch {
  readonly owner: "client" | "application";
  connection: TakenConnection | undefined;
  /** The server's process. Behind a pooler, the driver reports a number of the pooler's instead. */
  pid: number | undefined;
  failure: Error | undefined;
  /** It was COMMIT or ROLLBACK that had no answer. */
  hasFailedAtEnd = false;
  /** The server or the network has ended the connection. After a restart, its process id may be another's. */
  isLost = false;
  onLost: ((error: unknown) => void) | undefined;
  #phase: "beginning" | "working" | "ending" = "beginning";
  readonly #waiting = new Set<(error: Error) => void>();
  /** The transaction has begun between these two times. */
  #fromMs = performance.now();
  #byMs = this.#fromMs;
  #waitingSinceMs = this.#fromMs;

  constructor(owner: Watch["owner"]) {
    this.owner = owner;
  }

  readonly onConnect: OnConnect = (connection) => {
    if (this.failure !== undefined) return connection.close();
    if (this.connection !== undefined) return;
    this.connection = connection;
    connection.onLost = this.noteLoss;
    this.pid = connection.pid;
    this.restart();
    if (this.#phase === "beginning") this.#fromMs = this.#byMs = this.#waitingSinceMs;
  };

  readonly noteLoss = (error: unknown): void => {
    this.isLost = true;
    this.onLost?.(error);
  };

  /** Runs the function of a transaction that has begun. Rejects if it must not commit. */
  async work(run: () => Promise<unknown>): Promise<void> {
    if (this.failure !== undefined) throw this.failure;
    this.connection?.noteBegin?.();
    this.#byMs = performance.now();
    this.#phase = "working";
    try {
      await run();
    } finally {
      this.#phase = "ending";
      this.restart();
    }
    if (this.failure !== undefined) throw this.failure;
  }

  /** Rejects when the watchdog gives up. */
  wait<R>(run: () => Promise<R>): Promise<R> {
    if (this.failure !== undefined) return Promise.reject(this.failure);
    if (!this.#isWaiting) this.restart();
    return new Promise<R>((resolve, reject) => {
      this.#waiting.add(reject);
      const end = (): void => {
        this.#waiting.delete(reject);
        this.restart();
      };
      const running = run();
      running.then(end, end);
      running.then(resolve, reject);
    });
  }

  hasWaitedSince(ms: number): boolean {
    if (this.connection?.isIdle) this.restart();
    return this.#isWaiting && this.#waitingSinceMs <= ms;
  }

  restart(): void {
    this.#waitingSinceMs = performance.now();
  }

  /** Those that may run this transaction. Without its process id, only the time of its BEGIN tells it from others. */
  candidatesIn(backends: readonly Backend[]): readonly Backend[] {
    const all = backends.filter(({ pid, begun }) =>
      begun === undefined
        ? pid === this.pid
        : begun.fromMs < this.#byMs + SLACK_MS && begun.byMs > this.#fromMs - SLACK_MS,
    );
    const known = all.filter(({ pid }) => pid === this.pid);
    return known.length > 0 ? known : all;
  }

  giveUp(failure: Error): void {
    if (this.failure !== undefined) return;
    this.failure = failure;
    this.hasFailedAtEnd = this.#phase === "ending";
    for (const reject of this.#waiting) reject(this.failure);
    this.connection?.close();
  }

  /** While its function runs, the wait for the whole transaction doesn't count. */
  get #isWaiting(): boolean {
    return this.#waiting.size > (this.#phase === "working" ? 1 : 0);
  }
}
