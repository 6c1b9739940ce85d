/**
 * A long job has two functions. The handler does the slow work, without a connection, and returns the last step. That runs in the
 * transaction which removes the job.
 *
 * The slow work may have been expensive, so if the database fails the step, only the step runs again. That is safe until the prepare.
 * From then on the job is committed, or has returned to its queue, where only a new delivery can take it.
 *
 * A rollback doesn't undo what the step has done to its message, such as taking rows out of the body. Such a step would commit only the
 * rest, so its whole job runs again. Changes of the handler's own variables can't be seen here.
 * Nor can changes of the body's private fields.
 */
import { isDeepStrictEqual } from "node:util";
import { OUTAGE_PAUSE_MS } from "../consuming/leases.ts";
import type { RunOptions } from "../coordinator/coordinator.ts";
import { CairnError } from "../errors.ts";
import { endedLeases, type Message } from "../message.ts";
import { pause } from "../waiting.ts";
import type { Transacting } from "./consuming.ts";

/**
 * Does a job's slow work, and returns its last step: the function for its transaction.
 *
 * @example
 * import { openCairn } from "cairn-server";
 * import type { LongHandler, Transaction } from "cairn-client/postgres";
 * import pg from "pg";
 *
 * const forward: LongHandler<unknown, Transaction<pg.PoolClient>> = ({ body }) => (tx) => tx.send("payments", body);
 * const { cairn, db } = await openCairn(new pg.Pool());
 * const orders = await cairn.queue("orders").declare();
 * await cairn.queue("payments").declare();
 * db.consumeLong(orders, forward);
 */
export type LongHandler<T, Tx, Result = unknown> = (
  message: Message<T>,
) => ((tx: Tx) => Result | PromiseLike<Result>) | PromiseLike<(tx: Tx) => Result | PromiseLike<Result>>;

/** How often the last step runs again after a deadlock or a serialization failure. */
const CONFLICT_RETRIES = 3;

/** Runs a handler, and then its last step in a transaction that removes the message. */
export const beforeTransaction =
  <T, Tx>(handler: LongHandler<T, Tx>): Transacting<T, Tx> =>
  (database, options) =>
  async (messages, { call, isOutage, onLost, redeliveryAfter, refill }) => {
    const message = messages[0] as Message<T>;
    const { signal } = message;
    let step: (tx: Tx) => unknown;
    await call(async () => {
      step = asStep(await handler(message));
    }, "unguarded");
    const plan = { ...options, accepted: messages, signal, redeliveryAfter, refill, retries: CONFLICT_RETRIES };
    let untilMs: number | undefined;
    let isUnchanged: (() => boolean) | undefined;
    for (;;) {
      let running = undefined as Promise<void> | undefined;
      let isLost = false;
      const work = (tx: Tx): Promise<void> => {
        if (isUnchanged?.() === false) {
          const error = new Error(CHANGED);
          // The database has failed, and not the job, so this counts as rarely as a lost connection does.
          onLost("lost connection", error);
          return Promise.reject(error);
        }
        isUnchanged ??= watchContents(message);
        running = call(async () => new Map([[message, await step(tx)]]));
        return running;
      };
      // The signal must survive a lost connection, because it belongs to the whole job.
      const noteLoss: RunOptions["onLost"] = (why, error) => {
        if (why === "idle timeout") onLost(why, error);
        else isLost = true;
      };
      // If the next BEGIN fails, the step has no part in that.
      const onRetry = (): void => {
        running = undefined;
      };
      try {
        signal.throwIfAborted();
        return await database.run(work, { ...plan, onLost: noteLoss, onRetry });
      } catch (error) {
        if (signal.aborted || endedLeases.has(message) || error instanceof CairnError) throw error;
        if (!(await isOutage(error, running !== undefined, isLost))) throw error;
        untilMs ??= performance.now() + database.coordinator.connection.retryForMs;
        if (performance.now() >= untilMs) {
          onLost("lost connection", error);
          throw error;
        }
        // A transaction whose connection is silent ends before its function does.
        await Promise.allSettled([running, pause(OUTAGE_PAUSE_MS, signal)]);
      }
    }
  };

const CHANGED =
  "the last step of a long job was rolled back after a conflict or an outage, and may have changed its message, so the whole job runs again. " +
  "To repeat only the step, keep the body plain data, and don't change it in the step";

/** Returns a function that tells whether the body and the headers are certainly as they are now. */
const watchContents = (message: Message): (() => boolean) => {
  const copy = (): unknown => {
    try {
      return structuredClone([message.body, message.headers]);
    } catch {
      // A schema may have made a value that can't be copied. This one equals no other.
      return Symbol();
    }
  };
  const before = copy();
  // A copy loses the classes of its objects, so only two copies can be equal.
  return () => isDeepStrictEqual(before, copy());
};

export const asStep = <Step>(value: Step): Step => {
  if (typeof value === "function") return value;
  throw new TypeError(
    `the handler of a long job has returned ${value === null ? "null" : typeof value} instead of its last step, so the attempt has failed. ` +
      "What it has committed itself, as with db.transaction(), stays committed, and a retry repeats it. " +
      "End it with return (tx) => …, or with return () => {} if there is nothing to write",
  );
};
