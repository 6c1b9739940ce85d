/**
 * A call that commits on its own survives the rollback of the transaction around it, and each retry of a handler repeats it. So a
 * transaction's function runs in an asynchronous context, in which such calls are refused.
 *
 * Whatever the function starts inherits that context, and may outlive it, as a timer or a socket does. So the refusal ends when the
 * function does. Consumers and `onError` leave the context at once, because they work for no transaction, whichever one has started them.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { sharedByCopies } from "./brand.ts";

const enclosing = sharedByCopies("enclosingTransaction", new AsyncLocalStorage<{ isRunning: boolean } | undefined>());

/**
 * Lets `work` send jobs and run transactions while a transaction's function is running, and returns its result. What it commits stays
 * after a rollback, and a retry repeats it.
 *
 * An inner `db.transaction` takes a second connection. A socket keeps the asynchronous context of the code that has
 * opened it, so also use this to open a shared connection whose callbacks send jobs for other requests.
 *
 * @example
 * import { outsideTransaction } from "cairn-client";
 *
 * const audits = await cairn.queue("audits").declare();
 * const orders = await cairn.queue("orders").declare();
 * await cairn.transaction(async (tx) => {
 *   await outsideTransaction(() => audits.send({ tried: "coffee" }));
 *   await tx.send(orders, { item: "coffee" });
 * });
 */
export const outsideTransaction = <R>(work: () => R): R => {
  if (typeof work === "function") return enclosing.run(undefined, work);
  throw new TypeError("outsideTransaction() needs a function, as in outsideTransaction(() => queue.send(body))");
};

/** Calls the function of a transaction. */
export const insideTransaction = async <Tx, R>(work: (tx: Tx) => Promise<R> | R, tx: Tx): Promise<R> => {
  const transaction = { isRunning: true };
  try {
    return await enclosing.run(transaction, work, tx);
  } finally {
    transaction.isRunning = false;
  }
};

/** Begins each call that commits on its own, and whose work a transaction could do. */
export const refuseInTransaction = (call: string, instead: string): void => {
  if (!enclosing.getStore()?.isRunning) return;
  throw new Error(
    `${call} was called inside a transaction, but would commit on its own, and stay after a rollback: ${instead}. ` +
      "If you mean that, wrap the call in outsideTransaction(() => …)",
  );
};
