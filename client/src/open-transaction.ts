/**
 * A call that commits on its own survives the rollback of the transaction around it, and each retry of a handler repeats it. So such a
 * call is refused if a transaction's function both makes it and waits for it. Any other goes through, and a rollback then causes a warning.
 *
 * The asynchronous context only selects the calls to examine, because timers, sockets and limiters inherit it, and work for other requests.
 * V8's asynchronous stack then shows who waits. It ends at a promise with two listeners, so Cairn must add no second one on that path.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { sharedByCopies } from "./brand.ts";
import { warnOnce } from "./warn.ts";

interface Attempt {
  /** Awaits the transaction's function. Each attempt has its own, so a stack tells them apart. */
  readonly run: () => Promise<unknown>;
  readonly hasFailed: () => Promise<boolean>;
  /** A refusal rejects the `Promise.all` around its call. The stacks of the other calls in it then end there, and still count. */
  hasRefused?: true;
}

const enclosing = sharedByCopies("enclosingAttempt", new AsyncLocalStorage<Attempt | undefined>());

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

/** Runs a transaction. `transact` gets a replacement for `work`, and calls it once for each attempt. */
export const watchCalls = <Tx, R, T>(
  work: (tx: Tx) => Promise<R> | R,
  transact: (watched: (tx: Tx) => Promise<R>) => Promise<T>,
): Promise<T> => {
  let last: Attempt["run"];
  const ending: Promise<T> = transact((tx) => {
    const hasFailed = (): Promise<boolean> => ending.then(() => run !== last).catch(() => true);
    const run = async (): Promise<R> => await enclosing.run({ run, hasFailed }, work, tx);
    last = run;
    return run();
  });
  return ending;
};

/** Each call that commits on its own awaits this, after it has encoded its arguments. All wait equally long, and so keep their order. */
export const refuseInTransaction = async (call: string, instead: string): Promise<void> => {
  const attempt = enclosing.getStore();
  const isMadeByFunction = attempt !== undefined && isOnStack(attempt);
  // After two microtasks, the callers have left the stack, and only those who await the call show in it.
  await undefined;
  await undefined;
  const advice = `${instead}. If you mean that, wrap the call in outsideTransaction(() => …)`;
  if (isMadeByFunction && isOnStack(attempt)) {
    attempt.hasRefused = true;
    throw new Error(`${call} ${REFUSED}: ${advice}`);
  }
  void attempt?.hasFailed().then((hasFailed) => {
    if (hasFailed) warnOnce("CAIRN_SURVIVED_ROLLBACK", `${call} ${SURVIVED}: ${advice}`);
  });
};

/** Lets a call that must otherwise begin at once skip that wait. */
export const mayBeInTransaction = (): boolean => enclosing.getStore() !== undefined;

const REFUSED = "was called inside a transaction, but would commit on its own, and stay after a rollback";
const SURVIVED = "was called by code that a failed transaction had started, and no rollback undoes that call";

/** A call site shows only its function's name, so this attempt's function has a special one for a moment. */
export const isOnStack = ({ run, hasRefused }: Pick<Attempt, "run" | "hasRefused">): boolean => {
  const { stackTraceLimit, prepareStackTrace } = Error;
  const namesOf = (_: Error, sites: NodeJS.CallSite[]): string => sites.map((site) => site.getFunctionName()).join();
  Object.defineProperty(run, "name", { value: "cairn:examined" });
  Reflect.set(Error, "stackTraceLimit", Number.POSITIVE_INFINITY);
  Reflect.set(Error, "prepareStackTrace", namesOf);
  const names = String(new Error().stack);
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  Reflect.set(Error, "prepareStackTrace", prepareStackTrace);
  Object.defineProperty(run, "name", { value: "run" });
  return names.includes("cairn:examined") || (hasRefused === true && names.endsWith(",all"));
};
