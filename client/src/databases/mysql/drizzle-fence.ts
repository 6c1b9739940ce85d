/**
 * After its ROLLBACK, a transaction of drizzle still runs statements, such as those of the other branches of a failed `Promise.all`.
 * They commit on their own, or with the work of the connection's next user. So each transaction gets its own handle on the
 * connection, which refuses statements once it has passed that ROLLBACK. A nested transaction's handle leads to that of its parent.
 *
 * The client first sees drizzle in `within`. From there it reaches the class of the transactions, each of which begins by calling
 * its own `execute`. Only those of the same instance of drizzle get a fence.
 */
import { rolledBack, warnOfLateStatements } from "./errors.ts";

interface Client {
  query(statement: { readonly sql?: string }, ...rest: unknown[]): Promise<unknown>;
}

interface Transaction {
  /** Each instance of drizzle has its own. */
  readonly dialect: object;
  readonly nestedIndex: number;
  session: { readonly client: Client };
  execute(...given: unknown[]): unknown;
}

/** Transactions, their classes and dialects. */
const fenced = new WeakSet<object>();

export const fenceDrizzle = (tx: object): void => {
  if (!isKnown(tx)) {
    warnOfLateStatements("drizzle");
    return;
  }
  fenced.add(tx.dialect);
  fenceOne(tx);
  const prototype: Transaction = Object.getPrototypeOf(tx);
  if (fenced.has(prototype)) return;
  fenced.add(prototype);
  const { execute } = prototype;
  prototype.execute = function (...given) {
    if (fenced.has(this.dialect)) fenceOne(this);
    return execute.apply(this, given);
  };
};

const isKnown = (tx: object): tx is Transaction => {
  const { dialect, nestedIndex, session }: Partial<Transaction> = tx;
  const methods = [session?.client?.query, Object.getPrototypeOf(tx)?.execute];
  return dialect !== undefined && nestedIndex !== undefined && methods.every((one) => typeof one === "function");
};

const fenceOne = (tx: Transaction): void => {
  if (fenced.has(tx)) return;
  fenced.add(tx);
  const { client } = tx.session;
  const rollback = tx.nestedIndex === 0 ? "rollback" : `rollback to savepoint sp${tx.nestedIndex}`;
  let isClosed = false;
  const query: Client["query"] = async (statement, ...rest) => {
    if (!isClosed) {
      isClosed = statement.sql === rollback;
      return client.query(statement, ...rest);
    }
    // If the application has rolled back, drizzle's own end has nothing left to do. A refusal would hide the function's result.
    if (statement.sql === "rollback" || statement.sql === "commit") return [{}];
    throw rolledBack();
  };
  const handle: Client = Object.assign(Object.create(client), { query });
  tx.session = Object.assign(Object.create(tx.session), { client: handle });
};
