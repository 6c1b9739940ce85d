import type { Marks } from "../../queues/collector.ts";
import { endedEarly, hasNumber, isConflict, isServerFault, NO_SUCH_SAVEPOINT, refusedEnd } from "./errors.ts";
import { Markers } from "./markers.ts";
import type { MysqlConnection, Query } from "./pool.ts";
import type { Session } from "./sql.ts";
import { isCommit, isOrdinary } from "./text.ts";

/**
 * Notices what a user's function does to its transaction. MySQL ends one silently, after a deadlock or at a statement such as
 * CREATE TABLE, and would commit each later statement on its own.
 *
 * So the guard arms itself: it turns autocommit off, which holds later statements back, and sets a savepoint, which is lost when
 * the transaction ends. That costs four more round trips. They are saved while ordinary statements succeed one after the other,
 * because those can't end a transaction.
 *
 * A plain COMMIT or BEGIN never reaches the server. It fails the whole transaction, even if the function catches its error.
 */
export class Guard implements Marks {
  /** Mark 0 is the time before any savepoint. It has a row only after `setProvable`. */
  readonly markers: Markers;
  readonly #session: Session<MysqlConnection>;
  #newestMark = 0;
  #needsMarkZero = false;
  /** Settles when each statement that had to wait for its turn has been passed to the driver. */
  #turn: Promise<void> | undefined;
  #isAutocommit = true;
  #hasRun = false;
  #running = 0;
  #armed: Promise<void> | undefined;
  #mayHaveSavepoints = false;
  #isClosed = false;
  #refusal: Error | undefined;
  #lastFailure: unknown;
  #answeredAtMs = performance.now();
  #pauseBeforeMs = 0;

  /** The marker rows are in `table`, that of the commit records. */
  constructor(session: Session<MysqlConnection>, table: string) {
    this.#session = session;
    this.markers = new Markers(table);
  }

  async begin(): Promise<void> {
    this.#isAutocommit = (await this.#session.query("start transaction")).isAutocommit;
  }

  /** How long no statement has run: until now, or before the one that runs or has failed. */
  get pauseMs(): number {
    return this.#running > 0
      ? this.#pauseBeforeMs
      : Math.max(this.#pauseBeforeMs, performance.now() - this.#answeredAtMs);
  }

  /** Whether an error that looks like an outage has struck this connection. An ORM's statements may have avoided the guard. */
  readonly isOwnFault = async (error: unknown): Promise<boolean> => {
    if (!isServerFault(error)) return false;
    if (isServerFault(this.#lastFailure)) return true;
    return this.#session.query("select 1").then(
      () => false,
      () => true,
    );
  };

  /** Runs an ordinary statement of the client. */
  readonly query: Query = (text) => this.#inTurn(() => this.#session.query(text));

  /**
   * Runs a statement of the user. mysql2 runs statements in the order in which it gets them.
   *
   * `first` runs before the statement, and all later ones wait for it, so it must use the `query` that it is given.
   */
  run<R>(text: string, send: () => Promise<R>, first?: (query: Query) => Promise<void>): Promise<R> {
    if (isCommit(text)) return this.refuse("COMMIT or BEGIN");
    if (this.#refusal !== undefined) return Promise.reject(this.#refusal);
    if (!this.#hasRun && /^\s*set\s+transaction\b[^;]*(;\s*)?$/i.test(text)) return this.#beginAgain(send);
    if (!isOrdinary(text)) this.expectAnything();
    return this.#inTurn(send, first);
  }

  /** Fails the transaction, instead of letting `what` end it. A deadlock stays the cause, so that `retries` applies. */
  refuse(what: string): Promise<never> {
    this.#refusal ??= isConflict(this.#lastFailure) ? endedEarly(this.#lastFailure) : refusedEnd(what);
    return Promise.reject(this.#refusal);
  }

  /** Call it before statements that may set a savepoint, or end the transaction. */
  expectAnything(): void {
    if (this.#mayHaveSavepoints) return;
    this.#hasRun = true;
    this.#mayHaveSavepoints = true;
    if (this.#needsMarkZero) this.#markZero();
    else this.#arm();
  }

  /** A rollback to a savepoint removes the marker rows that were inserted since. */
  async set(query = this.query): Promise<number> {
    if (!this.#mayHaveSavepoints) return 0;
    const mark = ++this.#newestMark;
    await this.markers.insert(mark, query);
    return mark;
  }

  /** Like `set`, for a mark that must be checked before the transaction's end. `check` would release the user's savepoints. */
  setProvable(): Promise<number> {
    this.#needsMarkZero = true;
    return this.set();
  }

  async remaining(): Promise<ReadonlySet<number>> {
    return new Set([0, ...(await this.markers.remove(this.query))]);
  }

  /** Rejects if the transaction has ended. Call it after the last statement of the user's function. */
  async check(): Promise<void> {
    if (this.#refusal !== undefined) throw this.#refusal;
    if (this.#armed === undefined) return;
    await this.#armed;
    await this.#releaseSavepoint();
  }

  /** The transaction is about to end. A statement that fails later must not change the connection's settings. */
  close(): void {
    this.#isClosed = true;
  }

  #inTurn<R>(send: () => Promise<R>, first?: (query: Query) => Promise<void>): Promise<R> {
    if (this.#turn === undefined && first === undefined) return this.#watch(send);
    const atOnce: Query = (text) => this.#watch(() => this.#session.query(text));
    // If the transaction had ended before the guard was armed, the marker of mark 0 proves nothing.
    const ready = Promise.resolve(this.#turn).then(() => first && this.#armed?.then(() => first(atOnce)));
    const sent = ready.then(() => this.#watch(send));
    const pass = (): void => {
      if (this.#turn === turn) this.#turn = undefined;
    };
    const turn = ready.then(pass, pass);
    this.#turn = turn;
    return sent;
  }

  async #watch<R>(send: () => Promise<R>): Promise<R> {
    if (this.#isClosed) throw new Error("the transaction has ended: await everything that its function does");
    this.#hasRun = true;
    // This statement would follow a deadlock of the running one before the guard has heard of it.
    if (this.#running > 0) this.#arm();
    this.#pauseBeforeMs = this.pauseMs;
    this.#running++;
    try {
      const result = await send();
      this.#pauseBeforeMs = 0;
      return result;
    } catch (error) {
      if (!isServerFault(error)) this.#pauseBeforeMs = 0;
      if (!isConflict(this.#lastFailure)) this.#lastFailure = error;
      this.#arm();
      throw error;
    } finally {
      this.#running--;
      this.#answeredAtMs = performance.now();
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

  /** Gives mark 0 a marker row, after a check that the transaction has not ended since that mark was set. */
  #markZero(): void {
    const checks = this.#armed ? [this.#releaseSavepoint(), this.#session.query("savepoint cairn")] : [];
    this.#arm();
    this.#armed = Promise.all([this.#armed, ...checks, this.markers.insert(0, this.query)]).then(() => {});
    this.#armed.catch(() => {});
  }

  /** This also releases all later savepoints. */
  #releaseSavepoint(): Promise<unknown> {
    return this.#session.query("release savepoint cairn").catch((error) => {
      throw hasNumber(error, NO_SUCH_SAVEPOINT) ? endedEarly(this.#lastFailure) : error;
    });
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
