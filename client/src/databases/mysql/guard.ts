import { newGtrid } from "../../coordinator/branch.ts";
import type { Marks } from "../../queues/collector.ts";
import { endedEarly, hasNumber, isConflict, NO_SUCH_SAVEPOINT } from "./errors.ts";
import type { MysqlConnection, Query } from "./pool.ts";
import type { Session } from "./sql.ts";
import { deleteByKeys, listOf, literal } from "./text.ts";

/**
 * Notices what a user's function does to its transaction. MySQL ends one silently, after a deadlock or at a statement such as
 * CREATE TABLE, and would commit each later statement on its own.
 *
 * So the guard arms itself: it turns autocommit off, which holds later statements back, and sets a savepoint, which is lost when
 * the transaction ends. That costs four more round trips. They are saved while ordinary statements succeed one after the other,
 * because those can't end a transaction.
 */
export class Guard implements Marks {
  readonly #session: Session<MysqlConnection>;
  readonly #table: string;
  /** The keys of the marker rows. Mark n has the row n - 1, and mark 0 needs none. */
  readonly #markers: string[] = [];
  #isAutocommit = true;
  #hasRun = false;
  #running = 0;
  #armed: Promise<void> | undefined;
  #mayHaveSavepoints = false;
  #isClosed = false;
  #lastFailure: unknown;

  /** The marker rows are in `table`, that of the commit records. */
  constructor(session: Session<MysqlConnection>, table: string) {
    this.#session = session;
    this.#table = table;
  }

  async begin(): Promise<void> {
    this.#isAutocommit = (await this.#session.query("start transaction")).isAutocommit;
  }

  /** Runs an ordinary statement of the client. */
  readonly query: Query = (text) => this.#watch(() => this.#session.query(text));

  /** Runs a statement of the user. mysql2 runs statements in the order in which it gets them. */
  run<R>(text: string, send: () => Promise<R>): Promise<R> {
    if (!this.#hasRun && /^\s*set\s+transaction\b[^;]*(;\s*)?$/i.test(text)) return this.#beginAgain(send);
    if (!/^\s*(select|insert|update|delete|replace|with)\b[^;]*(;\s*)?$/i.test(text)) this.expectAnything();
    return this.#watch(send);
  }

  /** Call it before statements that may set a savepoint, or end the transaction. */
  expectAnything(): void {
    this.#hasRun = true;
    this.#mayHaveSavepoints = true;
    this.#arm();
  }

  /** A rollback to a savepoint removes the marker rows that were inserted since. */
  async set(): Promise<number> {
    if (!this.#mayHaveSavepoints) return 0;
    const key = newGtrid("mark-");
    const mark = this.#markers.push(key);
    await this.query(`insert into ${this.#table} (gtrid, outcome) values (${literal(key)}, 'mark')`);
    return mark;
  }

  async remaining(): Promise<ReadonlySet<number>> {
    if (this.#markers.length === 0) return new Set([0]);
    const { rows } = await this.query(
      `select gtrid from ${this.#table} where gtrid in (${listOf(this.#markers)}) limit ${this.#markers.length}`,
    );
    const keys = new Set(rows.map(({ gtrid }) => String(gtrid)));
    if (keys.size > 0) await this.query(deleteByKeys(this.#table, "gtrid", [...keys]));
    return new Set([0, ...this.#markers.flatMap((key, i) => (keys.has(key) ? [i + 1] : []))]);
  }

  /** Rejects if the transaction has ended. Call it after the last statement of the user's function. */
  async check(): Promise<void> {
    if (this.#armed === undefined) return;
    await this.#armed;
    await this.#session.query("release savepoint cairn").catch((error) => {
      throw hasNumber(error, NO_SUCH_SAVEPOINT) ? endedEarly(this.#lastFailure) : error;
    });
  }

  /** The transaction is about to end. A statement that fails later must not change the connection's settings. */
  close(): void {
    this.#isClosed = true;
  }

  async #watch<R>(send: () => Promise<R>): Promise<R> {
    this.#hasRun = true;
    // This statement would follow a deadlock of the running one before the guard has heard of it.
    if (this.#running > 0) this.#arm();
    this.#running++;
    try {
      return await send();
    } catch (error) {
      if (!isConflict(this.#lastFailure)) this.#lastFailure = error;
      this.#arm();
      throw error;
    } finally {
      this.#running--;
    }
  }

  /** The statement before may have ended the transaction, and then nothing has begun another yet. */
  #arm(): void {
    if (this.#armed !== undefined || this.#isClosed) return;
    const { query, restoreWith } = this.#session;
    if (this.#isAutocommit) restoreWith("set autocommit = 1");
    this.#armed = Promise.all([query("set autocommit = 0"), query("savepoint cairn")]).then(([{ isInTransaction }]) => {
      if (!isInTransaction) throw endedEarly(this.#lastFailure);
    });
    // `check` reports a failure.
    this.#armed.catch(() => {});
  }

  /** MySQL takes the level of isolation only before a transaction. */
  async #beginAgain<R>(send: () => Promise<R>): Promise<R> {
    const { query, close } = this.#session;
    const ending = query("rollback and no chain").catch(close);
    const sending = send();
    const [, result] = await Promise.all([ending, sending, query("start transaction").catch(close)]);
    return result;
  }
}
