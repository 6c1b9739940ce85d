/**
 * One call of Prisma may take several statements. If its transaction fails or times out between them, the rest follow the ROLLBACK,
 * and commit on their own. So the transactions of Prisma's adapter for MariaDB are made to refuse statements after their rollback.
 *
 * The client first sees Prisma in `within`, and only private fields lead from there to the adapter's transaction. But a sample, on
 * a pool that connects to nothing, shows its class.
 */
import { rolledBack, warnOfLateStatements } from "./errors.ts";

type Transaction = Record<"queryRaw" | "executeRaw" | "rollback", (...given: unknown[]) => Promise<unknown>>;

type Factory = new (pool: object) => { connect(): Promise<{ startTransaction(): Promise<Transaction> }> };

interface Prisma {
  readonly _engineConfig?: { readonly adapter?: { readonly adapterName?: string } };
}

const fenced = new WeakSet<object>();
const closed = new WeakSet<Transaction>();

export const fencePrisma = (tx: Prisma): void => {
  const adapter = tx._engineConfig?.adapter;
  if (adapter?.adapterName !== "@prisma/adapter-mariadb") warnOfLateStatements("Prisma");
  else if (!fenced.has(adapter.constructor)) {
    fenced.add(adapter.constructor);
    fenceClassOf(adapter.constructor as Factory).catch(() => warnOfLateStatements("Prisma"));
  }
};

const fenceClassOf = async (Adapter: Factory): Promise<void> => {
  const sample = await new Adapter(emptyPool).connect();
  const prototype: Transaction = Object.getPrototypeOf(await sample.startTransaction());
  const { rollback } = prototype;
  prototype.rollback = function (...given) {
    closed.add(this);
    return rollback.apply(this, given);
  };
  for (const name of ["queryRaw", "executeRaw"] as const) {
    const run = prototype[name];
    prototype[name] = function (...given) {
      return closed.has(this) ? Promise.reject(rolledBack()) : run.apply(this, given);
    };
  }
};

const emptyPool = {
  query: async (): Promise<unknown> => [[]],
  getConnection: async (): Promise<object> => ({ on(): void {}, async query(): Promise<void> {} }),
  /** An adapter that takes this pool for settings must not connect to the default host. */
  get host(): never {
    throw new Error("this adapter takes no pool");
  },
};
