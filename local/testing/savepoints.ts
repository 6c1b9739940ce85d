/**
 * Each transaction of the application is a savepoint of the test's. Savepoints can't overlap, so they take turns, and one that
 * begins inside another waits only for its siblings.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { messageOf } from "../../client/src/errors.ts";
import type { Dialect } from "./dialects.ts";
import { TestOutbox } from "./outbox.ts";

interface Scope {
  /** Set once it has ended: the scope that takes the late calls of its code. */
  heir?: Scope;
  /** The end of the last savepoint that has begun directly inside it. */
  last: Promise<unknown>;
}

/** Less than the time that Jest and Vitest give a test. */
const PATIENCE_MS = 4_000;

export class Savepoints {
  readonly #dialect: () => Dialect;
  readonly #scopes = new AsyncLocalStorage<Scope>({ defaultValue: { last: Promise.resolve() } });
  #ended = 0;

  constructor(dialect: () => Dialect) {
    this.#dialect = dialect;
  }

  async run<R>(work: (outbox: TestOutbox) => Promise<R>): Promise<R> {
    const dialect = this.#dialect();
    let parent = this.#scopes.getStore() as Scope;
    while (parent.heir !== undefined) parent = parent.heir;
    const earlier = parent.last;
    const { promise, resolve } = Promise.withResolvers<void>();
    parent.last = Promise.all([earlier, promise]);
    const scope: Scope = { last: Promise.resolve() };
    try {
      await this.#waitFor(earlier);
      return await this.#scopes.run(scope, inSavepoint<R>, dialect, work);
    } finally {
      scope.heir = parent;
      this.#ended++;
      resolve();
    }
  }

  /** Rejects if no savepoint ends for a while: the one that has the turn may be waiting for this one. */
  async #waitFor(earlier: Promise<unknown>): Promise<void> {
    const ended = this.#ended;
    const timer = new AbortController();
    const isLate = sleep(PATIENCE_MS, true, { signal: timer.signal });
    if ((await Promise.race([earlier, isLate]).finally(() => timer.abort())) !== true) return;
    if (this.#ended > ended) return this.#waitFor(earlier);
    throw new Error(
      `another transaction has kept the test's only connection for ${PATIENCE_MS / 1_000} s, and may be waiting for this call: ` +
        "await one after the other, or test concurrent transactions with openCairn",
    );
  }
}

async function inSavepoint<R>(dialect: Dialect, work: (outbox: TestOutbox) => Promise<R>): Promise<R> {
  const { query } = dialect;
  const name = `savepoint cairn_${randomUUID().slice(0, 8)}`;
  // Outside a transaction, MySQL accepts a savepoint, and forgets it at once.
  for (const text of [name, `release ${name}`, name]) await query(text).catch(explain);
  try {
    const result = await work(new TestOutbox(dialect, await dialect.findOutbox()));
    await query(`release ${name}`).catch(explain);
    return result;
  } catch (error) {
    // The first error says more than that of a transaction which has ended.
    await query(`rollback to ${name}`).catch(() => {});
    throw error;
  }
}

function explain(cause: unknown): never {
  const advice =
    "run BEGIN on its connection first, and await all calls before the ROLLBACK. Let nothing commit it, as CREATE and TRUNCATE do on MySQL";
  throw new Error(`the test's transaction is not open, or has failed (${messageOf(cause)}): ${advice}`, { cause });
}
