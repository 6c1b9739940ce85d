/**
 * A platform for functions freezes the process when its last call has returned. But a call doesn't always wait for all that it has
 * begun: a hand-over, a recovery or a handler can outlast its time. A transaction that is frozen halfway would keep its locks, and
 * stop all other functions. So in a function, a transaction is open only while a call of the client is running:
 *
 * - The last call waits a moment for the open transactions before it returns, and then closes their connections.
 * - Work that was left behind begins its next transaction only when another call has begun.
 *
 * So each public method that may need a transaction must run in `call`, or it would wait for ever. In a process that isn't frozen, the
 * guard does nothing.
 */
import { endsWithin, nextTurn } from "../waiting.ts";

/** Enough for a ROLLBACK or a COMMIT, and less than the time that a function keeps for returning. */
const GRACE_MS = 100;

export class FreezeGuard {
  readonly #freezes: boolean;
  /** The open transactions, each with the function that closes its connection. */
  readonly #open = new Map<Promise<unknown>, (reason: Error) => void>();
  #calls = 0;
  /** The transactions that wait for the next call. Undefined before the first call, and while one is running. */
  #waiting: (() => void)[] | undefined;

  constructor(freezes: boolean) {
    this.#freezes = freezes;
  }

  /** Runs a call that the application waits for. */
  call<R>(work: () => Promise<R>): Promise<R> {
    return this.#freezes ? this.#call(work) : work();
  }

  /** `run` ends when the transaction has ended or its connection is closed. `close` must close that connection at once. */
  transaction<R>(run: () => Promise<R>, close: (reason: Error) => void): Promise<R> {
    return this.#freezes ? this.#transaction(run, close) : run();
  }

  async #call<R>(work: () => Promise<R>): Promise<R> {
    this.#calls++;
    for (const resume of this.#waiting ?? []) resume();
    this.#waiting = undefined;
    try {
      return await work();
    } finally {
      if (--this.#calls === 0) await this.#endTransactions();
    }
  }

  async #transaction<R>(run: () => Promise<R>, close: (reason: Error) => void): Promise<R> {
    while (this.#waiting !== undefined) await new Promise<void>((resume) => this.#waiting?.push(resume));
    const running = run();
    this.#open.set(running, close);
    return running.finally(() => this.#open.delete(running));
  }

  async #endTransactions(): Promise<void> {
    this.#waiting = [];
    if (this.#open.size === 0) return;
    await endsWithin(GRACE_MS, Promise.allSettled(this.#open.keys()));
    if (this.#calls > 0) return;
    const reason =
      "the function has returned before this transaction had ended, so the client has closed its connection";
    for (const close of this.#open.values()) close(new Error(reason));
    // An adapter that can't close its connection may still get a ROLLBACK out.
    await nextTurn();
  }
}
