/**
 * A real PostgreSQL under the scheduler. It runs one statement at a time, while virtual time stands still, until the statement is
 * answered or waits for a lock. So the seed alone decides the order of statements, and who gets a lock.
 */
import pg from "pg";
import { withinMs } from "../../../local/within.ts";
import type { PostgresServer } from "../../support/servers/postgres.ts";
import type { Scheduler } from "../scheduler/scheduler.ts";
import { Backend, isInTransaction, requestOf } from "./backend.ts";
import type { Situation } from "./history.ts";
import { TICK, timeoutsIn, VIRTUAL_SCHEMA, withVirtualTimeouts } from "./virtual-postgres.ts";

/** The server's clock moves in such steps, because each costs a statement. */
const TICK_MS = 250;
/** In real time. It only decides how soon a wait for a lock is noticed. */
const POLL_MS = 20;

/** The server's side of a connection. */
export interface Session {
  /** Returns the answer, or undefined if the session has ended. Send one request at a time. */
  send(request: Buffer): Promise<Buffer | undefined>;
  close(): Promise<void>;
  /** Resolves when a timeout has ended it. */
  readonly timedOut: Promise<void>;
}

interface Running {
  readonly backend: Backend;
  readonly answer: Promise<Buffer | undefined>;
}

export class Database {
  readonly #server: PostgresServer["connection"];
  readonly #scheduler: Scheduler;
  readonly #reach: (situation: Situation) => void;
  readonly #own: pg.Client;
  readonly #backends = new Set<Backend>();
  #waiting: (Running & { readonly end: () => void }) | undefined;
  #tickedAtMs = 0;

  constructor({ connection }: PostgresServer, scheduler: Scheduler, reach: (situation: Situation) => void) {
    this.#server = connection;
    this.#scheduler = scheduler;
    this.#reach = reach;
    this.#own = new pg.Client(connection);
  }

  /** Call this before the scheduler runs. It removes what earlier runs have left. */
  async open(schema: string): Promise<void> {
    await this.#own.connect();
    await this.#own.query(`${VIRTUAL_SCHEMA} ${schema}`);
  }

  /** Call this after the scheduler has run. */
  async close(): Promise<void> {
    if (this.#waiting !== undefined) await this.#cancel(this.#waiting);
    await Promise.all([...[...this.#backends].map((backend) => backend.close()), this.#own.end()]);
  }

  /** For the simulation itself: without faults, and in no time. */
  read<Row extends object>(text: string): Promise<readonly Row[]> {
    return this.#alone(async () => (await this.#own.query<Row>(text)).rows);
  }

  /** Only the first request makes a real connection. */
  connect(): Session {
    let backend: Backend | undefined;
    let [isClosed, timeouts, cancelTimer] = [false, {} as Readonly<Record<string, number>>, (): void => {}];
    let onTimeout = (): void => {};
    const close = async (): Promise<void> => {
      isClosed = true;
      cancelTimer();
      await this.#alone(async () => backend?.close());
    };
    const open = (): Backend => {
      backend ??= new Backend(this.#server);
      this.#backends.add(backend);
      return backend;
    };
    const send = async (request: Buffer): Promise<Buffer | undefined> => {
      cancelTimer();
      const answer = isClosed ? undefined : await this.#run(open, withVirtualTimeouts(request), timeouts.lock_timeout);
      timeouts = answer !== undefined && isInTransaction(answer) ? { ...timeouts, ...timeoutsIn(answer) } : {};
      cancelTimer = this.#after(timeouts.idle_in_transaction_session_timeout, () => {
        this.#reach("an idle transaction timed out");
        void close().then(onTimeout);
      });
      return answer;
    };
    /** A transaction around the statement keeps its locks while it sleeps. */
    const sendAndSleep = async (request: Buffer): Promise<Buffer | undefined> => {
      await send(requestOf("begin"));
      const answer = await send(request);
      const ms = answer && timeoutsIn(answer).sleep;
      if (ms !== undefined) {
        this.#reach("a function collected");
        await new Promise<void>((wake) => this.#after(ms, wake));
      }
      const status = (await send(requestOf("commit")))?.subarray(-1);
      return answer && status && Buffer.concat([answer.subarray(0, -1), status]);
    };
    const sendAny = async (request: Buffer): Promise<Buffer | undefined> => {
      const answer = await (request.includes("pg_sleep(") ? sendAndSleep(request) : send(request));
      if (answer?.includes("\0\0\0\x05taken")) this.#reach("a function left its rows to a collector");
      return answer;
    };
    const timedOut = new Promise<void>((resolve) => {
      onTimeout = resolve;
    });
    return { send: sendAny, close, timedOut };
  }

  async #run(open: () => Backend, request: Buffer, lockTimeoutMs: number | undefined): Promise<Buffer | undefined> {
    let isTimedOut = false;
    const timeOut = async (running: Running): Promise<void> => {
      isTimedOut = true;
      await this.#cancel(running);
    };
    const { running, waited } = await this.#alone(async () => {
      const backend = open();
      const running = { backend, answer: backend.send(request) };
      if (!(await this.#isBlocked(running))) return { running };
      // If two statements waited for one lock, the machine would decide which of them gets it.
      if (this.#waiting !== undefined) return timeOut(running).then(() => ({ running, waited: undefined }));
      const waited = new Promise<void>((end) => {
        this.#waiting = { ...running, end };
      });
      return { running, waited };
    });
    if (waited !== undefined) {
      this.#reach("a statement waited for a lock");
      const cancelTimer = this.#after(lockTimeoutMs, () => {
        this.#reach("a wait for a lock timed out");
        void this.#alone(() => timeOut(running));
      });
      await waited.then(cancelTimer);
    }
    const answer = await running.answer;
    // The SQLSTATE of a cancellation becomes that of a lock timeout.
    return isTimedOut && answer ? Buffer.from(answer.toString("latin1").replace("C57014", "C55P03"), "latin1") : answer;
  }

  /** A timeout of 0 is none. */
  #after(ms: number | undefined, fire: () => void): () => void {
    return this.#scheduler.after(ms || Number.POSITIVE_INFINITY, fire);
  }

  /** Afterwards the server is at rest: a statement whose lock the work has released has run, too. */
  #alone<T>(work: () => Promise<T>): Promise<T> {
    return this.#scheduler.outside(async () => {
      const { nowMs } = this.#scheduler;
      if (nowMs >= this.#tickedAtMs + TICK_MS) {
        this.#tickedAtMs = nowMs;
        await this.#own.query(TICK, [nowMs]);
      }
      const result = await work();
      const waiting = this.#waiting;
      if (waiting !== undefined && !(await this.#isBlocked(waiting, 0))) {
        this.#waiting = undefined;
        // In a turn of its own, so that it runs after the caller of this work.
        void this.#scheduler.outside(async () => waiting.end());
      }
      return result;
    });
  }

  /** Waits until the statement is answered, or blocked. */
  async #isBlocked({ backend, answer }: Running, firstMs = POLL_MS): Promise<boolean> {
    const answered = answer.then(() => true);
    for (let ms = firstMs; ms === 0 || !(await withinMs(ms, answered, () => false)); ms = POLL_MS) {
      const { rows } = await this.#own.query("select where pg_blocking_pids($1) <> '{}'", [backend.pid]);
      if (rows.length > 0) return true;
    }
    return false;
  }

  async #cancel({ backend, answer }: Running): Promise<void> {
    await this.#own.query("select virtual.pg_cancel_backend($1)", [backend.pid]);
    await answer;
  }
}
