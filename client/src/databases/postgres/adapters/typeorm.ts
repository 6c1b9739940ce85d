import type { OnConnect, Rows } from "../../sql/connection.ts";
import type { Database } from "../database.ts";
import { besidePool } from "./pg-connections.ts";
import { Loan, withLoan } from "./pg-loan.ts";

interface QueryRunner {
  query(text: string, values: unknown[], isStructured: true): Promise<{ readonly records: Rows }>;
  connect?(): Promise<unknown>;
  release(): Promise<void>;
}

interface Manager {
  readonly queryRunner?: QueryRunner | undefined;
}

type IsolationLevel = "READ COMMITTED" | "REPEATABLE READ" | "SERIALIZABLE";

interface DataSource<Tx> {
  readonly manager: Tx;
  createQueryRunner(): QueryRunner;
  transaction<R>(work: (tx: Tx) => Promise<R>): Promise<R>;
  transaction<R>(isolation: IsolationLevel, work: (tx: Tx) => Promise<R>): Promise<R>;
}

/**
 * Transactions of TypeORM. `tx.client` is the transaction's `EntityManager`.
 *
 * @example
 * import { Cairn } from "cairn-client";
 * import { fromTypeOrm } from "cairn-client/typeorm";
 * import { withPostgres } from "cairn-client/postgres";
 * import { DataSource } from "typeorm";
 *
 * const source = await new DataSource({ type: "postgres" }).initialize();
 * const db = await withPostgres(new Cairn(), fromTypeOrm(source), { schema: "cairn" });
 * await db.transaction(async (tx) => {
 *   await tx.client.createQueryBuilder().insert().into("orders", ["item"]).values({ item: "coffee" }).execute();
 *   await tx.send("payments", { item: "coffee" });
 * });
 */
export const fromTypeOrm = <Tx extends Manager>(source: DataSource<Tx>, isolation?: IsolationLevel): Database<Tx> => {
  const withRunner = async <R>(
    onConnect: OnConnect | undefined,
    use: (runner: QueryRunner) => Promise<R>,
  ): Promise<R> => {
    const runner = source.createQueryRunner();
    if (runner.connect === undefined) return use(runner).finally(() => runner.release());
    return withLoan(new Loan(await runner.connect(), () => void runner.release()), onConnect, () => use(runner));
  };
  return {
    ...besidePool(Object(source).driver?.master),
    orm: source.manager,
    transaction: (work, onConnect) =>
      withRunner(onConnect, (runner) => {
        const manager: Pick<DataSource<Tx>, "transaction"> = Object(runner).manager ?? source;
        const guarded: typeof work = (tx) => keepingOpen(runner, () => work(tx));
        return isolation ? manager.transaction(isolation, guarded) : manager.transaction(guarded);
      }),
    async query(tx, text, values, onConnect) {
      // A manager's `query` returns rows in another form after an update or a delete.
      const run = async (runner: QueryRunner): Promise<{ rows: Rows }> => ({
        rows: (await runner.query(text, [...values], true)).records,
      });
      return tx?.queryRunner === undefined ? withRunner(onConnect, run) : run(tx.queryRunner);
    },
  };
};

/**
 * If the SAVEPOINT of a nested transaction fails, TypeORM rolls back the level around it, and so loses count. It would end the whole
 * transaction while the work goes on, and later rows would commit without their messages. So that end is refused, with all that follows it.
 */
const keepingOpen = async <R>(runner: QueryRunner, work: () => Promise<R>): Promise<R> => {
  const { query } = runner;
  let refusal = undefined as Error | undefined;
  runner.query = (text, ...rest) => {
    if (text === "COMMIT" || text === "ROLLBACK") refusal ??= endedTooEarly(text);
    return refusal === undefined ? query.call(runner, text, ...rest) : Promise.reject(refusal);
  };
  try {
    const result = await work();
    if (refusal !== undefined) throw refusal;
    return result;
  } finally {
    runner.query = query;
  }
};

const endedTooEarly = (statement: string): Error =>
  new Error(
    `nothing was committed: TypeORM was about to run ${statement} before the transaction's function had ended, as it does after a nested ` +
      "transaction has failed to begin. Don't go on after a failed statement, and run nested transactions one after the other",
  );
