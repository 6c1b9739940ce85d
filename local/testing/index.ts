/** The entry `cairn-server/testing`. The types of this file may name only the client's. */
import type { QueuePage } from "../../client/src/api.ts";
import type { Cairn } from "../../client/src/cairn.ts";
import type { MysqlConnection } from "../../client/src/databases/mysql/pool.ts";
import type { ForeignTransaction } from "../../client/src/databases/mysql/sending.ts";
import type { PgClient } from "../../client/src/databases/postgres/adapters/pg.ts";
import type { Transactions as MysqlTransactions } from "../../client/src/mysql.ts";
import type { Database, Transactions } from "../../client/src/postgres.ts";
import { refuseUnknownOptions } from "../../client/src/unknown-options.ts";
import { dialectOf } from "./dialects.ts";
import { TestJobs } from "./jobs.ts";
import { Savepoints } from "./savepoints.ts";
import { standIns } from "./stand-ins.ts";
import type { TestCairn } from "./types.ts";

export type { RunJobsOptions, SentJob, TestCairn } from "./types.ts";

export interface TestCairnOptions<Tx = unknown> {
  /** For an ORM on PostgreSQL, the adapter that your application gives to `openCairn`, such as `fromKnex(knex)`. Default: none. */
  readonly adapter?: Database<Tx> | undefined;
  /** The schema of the outbox, if your application names one, and sends with SQL or `outboxOf`. Default: as in the application. */
  readonly schema?: string | undefined;
}

/**
 * Gives a test a `cairn` and a `db` on its own open transaction, without a service. `transaction` is a connection of `pg` or `mysql2`
 * after BEGIN, or an ORM's transaction. To keep one `cairn` for many tests, pass a function that returns the running test's.
 */
export function testCairn<Tx>(
  transaction: NoInfer<Tx | (() => Tx)>,
  options: TestCairnOptions<Tx> & { readonly adapter: Database<Tx> },
): TestCairn<Transactions<Tx>>;
/** On a client of `pg`. */
export function testCairn<Tx extends Pick<PgClient, "query"> & { escapeLiteral(text: string): string }>(
  transaction: Tx | (() => Tx),
  options?: Pick<TestCairnOptions, "schema">,
): TestCairn<Transactions<Tx>>;
/** On a connection of `mysql2`, or a transaction of knex or Drizzle on MySQL. */
export function testCairn<Tx extends ForeignTransaction>(
  transaction: Tx | (() => Tx),
  options?: Pick<TestCairnOptions, "schema">,
): TestCairn<MysqlTransactions<Tx extends MysqlConnection ? Tx : MysqlConnection>>;
export function testCairn(transaction: unknown, options: TestCairnOptions = {}): TestCairn<unknown> {
  refuseUnknownOptions("testCairn()", options, ["adapter", "schema"]);
  const { adapter, schema } = options;
  // The transactions of knex and postgres.js are functions, too.
  const isGetter = typeof transaction === "function" && !("raw" in transaction || "unsafe" in transaction);
  const fixed = isGetter ? undefined : dialectOf(transaction, adapter, schema);
  const savepoints = new Savepoints(() => fixed ?? dialectOf((transaction as () => unknown)(), adapter, schema));
  const jobs = new TestJobs(savepoints);
  return {
    ...standIns(savepoints, jobs),
    sentJobs: (queue) => jobs.list(queue as never),
    async runJobs(given = {}) {
      refuseUnknownOptions("runJobs()", given, ["queues", "delayed", "limit"]);
      const { limit = 1 } = given;
      if (!Number.isInteger(limit) || limit < 1) throw new TypeError(`limit must be an integer from 1, not ${limit}`);
      return jobs.run(given);
    },
  } as TestCairn<unknown>;
}

/**
 * Empties a real service between tests: its jobs in any state, timers, keys, deduplication ids, results and history. Queues, bindings
 * and running consumers stay. Pass the `db`, too, so that no row of its outbox arrives later.
 *
 * The service refuses unless its store is in memory, or it runs with `NODE_ENV=test` on a store in PostgreSQL that was created that way.
 */
export async function emptyCairn(cairn: Cairn, db?: WithOutbox): Promise<void> {
  if (cairn?.connection === undefined || (db && !db.flush))
    throw new TypeError("write emptyCairn(cairn, db), with those of openCairn");
  // Until its own queue is emptied, a handler can send to one that is empty already.
  for (let pass = 0; pass < MOST_PASSES; pass++) {
    await cairn.connection.call("POST", "/store/empty", { mayLackRoute: true });
    if (db) await drain(db);
    const { queues } = await cairn.connection.call<QueuePage>("GET", "/queues?limit=500");
    if (queues.every(({ enqueued }) => Number(enqueued) === 0)) return;
  }
  throw new Error("jobs keep arriving while emptyCairn runs: stop their sender, or give each test file its own store");
}

const MOST_PASSES = 20;

type WithOutbox = Pick<Transactions<unknown>, "flush" | "resolveSetAside">;

/** Deletes the rows that no queue takes, because they would fail each later test. The error names some of them. */
const drain = (db: WithOutbox): Promise<void> =>
  db.flush().catch(async (error) => {
    if (!Array.isArray(error.cause)) throw error;
    const ids = error.cause.flatMap((rows: { ids: string[] }) => rows.ids);
    await db.resolveSetAside("delete", ids);
    await drain(db);
  });
