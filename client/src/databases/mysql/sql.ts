import type { Background } from "../../coordinator/background.ts";
import { NEARLY } from "../sql/losses.ts";
import { type Watch, Watchdog } from "../sql/watchdog.ts";
import { hasNumber, isReadOnly, TRANSACTION_IN_PROGRESS } from "./errors.ts";
import { isClean, noteStatus } from "./open-work.ts";
import {
  type MysqlConnection,
  type MysqlPool,
  onLossOf,
  type Query,
  queryOn,
  type Result,
  serverOf,
  takenFrom,
} from "./pool.ts";

/** A connection that is taken from the pool for one transaction. */
export interface Session<Connection> {
  readonly connection: Connection;
  readonly query: Query;
  readonly watch: Watch;
  /** Makes a statement restore the connection's settings before it returns to the pool. */
  restoreWith(text: string): void;
  /** Rolls back by closing the connection, which the pool then replaces. */
  close(): void;
}

type Settings = Readonly<Record<string, number>>;

const OWN_SETTINGS: Settings = {
  // Other processes need the same rows, so one that freezes must not keep its locks. A call under a lock takes at most 5 s.
  wait_timeout: 10,
  net_write_timeout: 10,
  sql_safe_updates: 0,
};

/** The settings at which a server closes an idle connection. Only MariaDB has all but the first. */
const IDLE_TIMEOUTS = [
  "wait_timeout",
  "idle_transaction_timeout",
  "idle_readonly_transaction_timeout",
  "idle_write_transaction_timeout",
];

/** For a transaction that had better fail than wait for another. */
export const IMPATIENT: Settings = { innodb_lock_wait_timeout: 2 };

/** Runs transactions on a pool, and leaves its connections as it has found them. */
export class Sql<Connection extends MysqlConnection = MysqlConnection> {
  readonly #pool: MysqlPool<Connection>;
  readonly #watchdog: Watchdog;
  readonly #background: Background;
  #latest: Connection | undefined;
  #version = "";
  /** Those that are in effect, the longest first. */
  #idleTimeouts: readonly { readonly name: string; readonly ms: number }[] = [];

  constructor(pool: MysqlPool<Connection>, timeoutMs: number | undefined, background: Background) {
    this.#pool = pool;
    this.#watchdog = new Watchdog(
      serverOf(() => this.#latest),
      background.guard,
      timeoutMs,
    );
    this.#background = background;
  }

  /** Finds out which server this is, and when it closes idle connections. */
  start(): Promise<void> {
    return this.transaction("client", async ({ query }) => {
      this.#version = String((await query("select version() as version")).rows[0]?.version);
      const names = this.isMariadb ? IDLE_TIMEOUTS : IDLE_TIMEOUTS.slice(0, 1);
      const { rows } = await query(`select ${names.map((name) => `@@session.${name} as ${name}`).join(", ")}`);
      this.#idleTimeouts = names
        .map((name) => ({ name, ms: Number(rows[0]?.[name]) * 1_000 }))
        .filter(({ ms }) => ms > 0)
        .sort((a, b) => b.ms - a.ms);
    });
  }

  /** The setting that explains why a connection was closed after this pause. MariaDB gives no reason. */
  idleTimeoutAt(pauseMs: number): string | undefined {
    return this.#idleTimeouts.find(({ ms }) => pauseMs >= ms * NEARLY)?.name;
  }

  get isMariadb(): boolean {
    return this.#version.includes("MariaDB");
  }

  /**
   * `work` begins the transaction. It is committed when `work` resolves, and rolled back when it rejects. A transaction that other code
   * has left open on the connection is rolled back first.
   */
  async transaction<R>(
    owner: Watch["owner"],
    work: (session: Session<Connection>) => Promise<R>,
    isCleanUp = false,
  ): Promise<R> {
    let watched = undefined as Watch | undefined;
    let outcome = undefined as { readonly result: R } | { readonly error: unknown } | undefined;
    const run = async (watch: Watch): Promise<void> => {
      watched = watch;
      const { session, end } = await this.#take(watch);
      try {
        if (!isClean(session.connection)) await session.query("rollback");
        let result = undefined as R;
        await watch.work(async () => {
          result = await work(session);
        });
        await session.query("commit");
        outcome = { result };
      } catch (error) {
        outcome = { error };
        // After a failover, a pool would keep its connections to the former primary.
        if (isReadOnly(error)) session.close();
        await session.query("rollback").catch(session.close);
      }
      await end();
    };
    // A clean-up takes no lock. It must not wait for a function's next call, when the thread's id may be another's.
    await (isCleanUp ? this.#watchdog.statement(run) : this.#watchdog.transaction(owner, run)).catch((error) => {
      outcome ??= { error };
    });
    // After a silent COMMIT or ROLLBACK, the caller may get another result.
    if (watched?.hasFailedAtEnd) this.#background.report(watched.failure);
    else if (watched?.failure && watched.pid !== undefined && !isCleanUp)
      this.#endLockWait(watched.pid).catch(() => {});
    if (outcome !== undefined && "result" in outcome) return outcome.result;
    throw outcome?.error;
  }

  /** A transaction of the client itself. At the default level of isolation, its gap locks would block senders. */
  own<R>(work: (query: Query, watch: Watch) => Promise<R>, more: Settings = {}): Promise<R> {
    return this.transaction("client", async (session) => {
      const { query, restoreWith } = session;
      const settings = Object.entries({ ...OWN_SETTINGS, ...more });
      const each = (assign: (name: string, value: number) => string): string =>
        `set ${settings.map(([name, value]) => assign(name, value)).join(", ")}`;
      await query(each((name, value) => `@cairn_${name} = @@session.${name}, session ${name} = ${value}`));
      restoreWith(each((name) => `session ${name} = @cairn_${name}, @cairn_${name} = null`));
      await this.#beginReadCommitted(session);
      return work(query, session.watch);
    });
  }

  /**
   * Reads what is committed, without locks, whatever the pool's level of isolation and its `autocommit` are. `cleanUp` runs
   * before the connection returns to the pool.
   */
  readonly read = (text: string, cleanUp?: string): Promise<Result> =>
    this.transaction("client", async (session) => {
      await this.#beginReadCommitted(session);
      if (cleanUp !== undefined) session.restoreWith(cleanUp);
      return session.query(text);
    });

  /** Ends a thread of the server. Behind a proxy with ids of its own it does nothing, because it would hit another thread. */
  kill(threadId: number): Promise<void> {
    const end = async ({ connection, query }: Session<Connection>): Promise<void> => {
      const { rows } = await query("select connection_id() as id");
      if (Number(rows[0]?.id) === connection.threadId) await query(`kill ${threadId}`);
    };
    return this.transaction("client", end, true);
  }

  /**
   * Unlike MariaDB, MySQL doesn't notice a closed connection while its statement waits for a table's lock. After a failover, or behind
   * a proxy, the id may be another thread's, so only a statement that waits in this way is ended.
   */
  async #endLockWait(threadId: number): Promise<void> {
    if (this.isMariadb) return;
    const text = `select connection_id() as asker from information_schema.processlist
                  where id = ${threadId} and state like 'Waiting for %'`;
    const end = async ({ connection, query }: Session<Connection>): Promise<void> => {
      if (Number((await query(text)).rows[0]?.asker) === connection.threadId) await query(`kill query ${threadId}`);
    };
    await this.transaction("client", end, true);
  }

  async #beginReadCommitted({ query, restoreWith }: Session<Connection>): Promise<void> {
    // Vitess, on which PlanetScale runs, applies the level to the whole session.
    if (/vitess|planetscale/i.test(this.#version)) {
      const { rows } = await query("select @@transaction_isolation as level");
      restoreWith(`set session transaction isolation level ${rows[0]?.level?.replace("-", " ")}`);
    }
    const level = "set transaction isolation level read committed";
    await query(level).catch(async (error) => {
      // With `completion_type = CHAIN`, each COMMIT and ROLLBACK begins the next transaction.
      if (!hasNumber(error, TRANSACTION_IN_PROGRESS)) throw error;
      await query("rollback and no chain");
      await query(level);
    });
    await query("start transaction");
  }

  async #take(watch: Watch): Promise<{ session: Session<Connection>; end(): Promise<void> }> {
    const connection = await this.#pool.getConnection();
    this.#latest = connection;
    const taken = takenFrom(connection);
    let isGone = false;
    let last: Result | undefined;
    const restoring: string[] = [];
    const close = (): void => {
      if (!isGone) taken.close();
      isGone = true;
    };
    const query: Query = (text) =>
      isGone
        ? Promise.reject(watch.failure ?? new Error("the transaction has ended"))
        : watch.wait(async () => {
            last = await queryOn(connection, text);
            return last;
          });
    const restoreWith = (text: string): void => {
      restoring.push(text);
    };
    watch.onConnect({ ...taken, close });
    const stopListening = onLossOf(connection, (error) => isGone || watch.noteLoss(error));
    return {
      session: { connection, query, watch, restoreWith, close },
      async end(): Promise<void> {
        for (const text of restoring) await query(text).catch(close);
        stopListening();
        if (!isGone && last !== undefined) noteStatus(connection, last);
        if (!isGone) connection.release();
        isGone = true;
      },
    };
  }
}
