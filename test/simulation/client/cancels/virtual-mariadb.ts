/**
 * A real MariaDB under the scheduler. It runs one statement at a time, while virtual time stands still. The server itself never
 * waits: it refuses a statement that needs another's lock, and the session repeats that statement in virtual time. MySQL can't do
 * this, because its shortest wait for a lock is a real second. Timeouts and the ids of threads are virtual, too.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { type Connection, createConnection, type QueryOptions } from "mysql2/promise";
import { DUPLICATE_KEY, hasNumber, LOCK_WAIT_TIMEOUT } from "../../../../client/src/databases/mysql/errors.ts";
import { type MysqlServer, startMysql } from "../../../support/servers/mysql.ts";
import type { Scheduler } from "../../scheduler/scheduler.ts";
import type { Situation } from "../history.ts";

export const startVirtualMariadb = (): Promise<MysqlServer> =>
  startMysql(
    "mariadb",
    "innodb-flush-method=nosync",
    "innodb-lock-wait-timeout=0",
    // A thread would renew the statistics in real time, and so change the plans.
    "innodb-stats-auto-recalc=0",
    ...["connect", "net-read", "net-write"].map((kind) => `${kind}-timeout=3600`),
  );

/** The result of mysql2, the server's error, or undefined if the session has ended. */
export type Answer = readonly unknown[] | Error | undefined;

/** The server's side of a connection. */
export interface Session {
  readonly id: number;
  /** Send one statement at a time. */
  send(statement: QueryOptions): Promise<Answer>;
  close(): Promise<void>;
}

const REPEAT_MS = 250;
/** The server's defaults. */
const TIMEOUTS_MS = { innodb_lock_wait_timeout: 50_000, wait_timeout: 28_800_000, net_write_timeout: 60_000 };
/** The client sets a number, and later restores the default from a variable. */
const SETS_TIMEOUT = new RegExp(`session (${Object.keys(TIMEOUTS_MS).join("|")}) = (\\d+|@\\w+)`, "g");

export class VirtualMariadb {
  readonly #server: MysqlServer;
  readonly #scheduler: Scheduler;
  readonly #reach: (situation: Situation) => void;
  /** By their ids. */
  readonly #sessions = new Map<number, Session>();
  readonly #connections = new Map<number, Connection>();
  #unexpected: Error | undefined;

  constructor(server: MysqlServer, scheduler: Scheduler, reach: (situation: Situation) => void) {
    this.#server = server;
    this.#scheduler = scheduler;
    this.#reach = reach;
  }

  /** For the simulation itself: without faults, and outside the scheduler. */
  async query<Row>(sql: string): Promise<readonly Row[]> {
    const [rows] = await (await this.#connectionOf(0)).query(sql);
    return rows as Row[];
  }

  /** Call this after the scheduler has run. Rejects if the server has given an error that no fault explains. */
  async close(): Promise<void> {
    for (const id of this.#connections.keys()) await this.#end(id);
    if (this.#unexpected !== undefined) throw this.#unexpected;
  }

  /** Only the first statement makes a real connection. */
  connect(): Session {
    const [scheduler, id, timeoutsMs] = [this.#scheduler, this.#sessions.size + 1, { ...TIMEOUTS_MS }];
    let [isClosed, cancelTimer] = [false, (): void => {}];
    const close = (): Promise<void> => {
      isClosed = true;
      cancelTimer();
      return scheduler.outside(() => this.#end(id));
    };
    const send = async (statement: QueryOptions): Promise<Answer> => {
      if (isClosed) return undefined;
      cancelTimer();
      const victim = this.#sessions.get(Number(/^kill (\d+)$/.exec(statement.sql)?.[1]));
      if (victim !== undefined) return victim.close().then(() => [{}]);
      const sql = statement.sql
        .replace("connection_id()", String(id))
        .replace(SETS_TIMEOUT, (_, name: keyof typeof TIMEOUTS_MS, seconds: string) => {
          timeoutsMs[name] = Number(seconds) * 1_000 || TIMEOUTS_MS[name];
          return "@ignored = 0";
        });
      const attempt = () =>
        scheduler.outside(async () => (isClosed ? undefined : this.#run(id, { ...statement, sql })));
      const answer = await this.#repeatWhileLocked(attempt, timeoutsMs.innodb_lock_wait_timeout);
      cancelTimer = scheduler.after(timeoutsMs.wait_timeout, close);
      return answer;
    };
    const session = { id, send, close };
    this.#sessions.set(id, session);
    return session;
  }

  async #repeatWhileLocked(attempt: () => Promise<Answer>, timeoutMs: number): Promise<Answer> {
    for (let waitedMs = 0; ; waitedMs += REPEAT_MS) {
      const answer = await attempt();
      if (!hasNumber(answer, LOCK_WAIT_TIMEOUT) || waitedMs >= timeoutMs) return answer;
      if (waitedMs === 0) this.#reach("a statement waited for a lock");
      await sleep(REPEAT_MS);
    }
  }

  async #run(id: number, { sql, ...options }: QueryOptions): Promise<Answer> {
    const mayReadClock = /^(with|select|insert|update|delete)\b/.test(sql);
    // SKIP LOCKED never waits. With a timeout of 0, MariaDB 10.11 fails with error 1180 when it skips a row.
    const timeout = sql.endsWith("skip locked") ? ", innodb_lock_wait_timeout = 1" : "";
    const prefix = mayReadClock ? `set statement timestamp = ${this.#scheduler.nowMs / 1_000}${timeout} for ` : "";
    return (await this.#connectionOf(id)).query({ ...options, sql: prefix + sql }).catch((error: Error) => {
      if (!hasNumber(error, DUPLICATE_KEY, LOCK_WAIT_TIMEOUT))
        this.#unexpected ??= new Error(`MariaDB has refused "${sql}"`, { cause: error });
      return error;
    });
  }

  async #connectionOf(id: number): Promise<Connection> {
    const connection =
      this.#connections.get(id) ??
      (await createConnection({ ...this.#server.connection, connectTimeout: 0, trace: false }));
    this.#connections.set(id, connection);
    return connection;
  }

  async #end(id: number): Promise<void> {
    const connection = this.#connections.get(id);
    this.#connections.delete(id);
    // Otherwise the machine would decide when the server notices the end, and releases the locks.
    await connection?.query("rollback");
    await connection?.end();
  }
}
