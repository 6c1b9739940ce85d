import { refuseInTransaction } from "../../open-transaction.ts";
import { refuseCohort } from "../../outbox/check.ts";
import { type Outgoing, senderTo } from "../../queues/collector.ts";
import { refuseUnknownOptions } from "../../unknown-options.ts";
import { warnOnce } from "../../warn.ts";
import type { PgClient, PgPool } from "./adapters/pg.ts";
import { queryInTurn } from "./adapters/pg-bare.ts";
import type { Prisma8Transaction } from "./adapters/prisma-8.ts";
import type { Database } from "./database.ts";
import { hasCode } from "./errors.ts";
import { fenceOf, warnOfMissingFence } from "./fence.ts";
import type { Query } from "./marks.ts";
import { sqlOn } from "./participant.ts";
import { sinkOn } from "./sending.ts";
import type { Sql } from "./sql.ts";
import { DEFAULT_SCHEMA, namesIn, quoted } from "./tables.ts";

type Sender = Pick<Outgoing, "send" | "publish">;

/** The part of a `pg.Client` that is used here. TypeScript infers the type of the client from what `setMaxListeners` returns. */
interface SingleClient<Client> extends Pick<PgClient, "query"> {
  escapeLiteral(text: string): string;
  setMaxListeners(count: number): Client;
}

/**
 * Sends jobs with only the database: each send inserts one row of the outbox, which a worker with `openCairn` hands over. The result
 * has `send` and `publish`, which commit at once, and `within(tx)`, which has both for your transaction. `schema` is the worker's, and
 * `cairn` by default.
 *
 * `database` is a pool of `pg`, an adapter, or a single client of `pg` that you have connected. While such a client is in a
 * transaction, each send is a part of that.
 *
 * With an ORM, call this before you begin a transaction, so that the client can refuse a send that comes after its rollback.
 *
 * @example
 * import { outboxOf, tables } from "cairn-client/postgres";
 * import pg from "pg";
 *
 * const pool = new pg.Pool();
 * await pool.query(tables("cairn")); // Usually, your worker has done this.
 * await outboxOf(pool).send("payments", { item: "coffee" });
 */
export const outboxOf = <Tx = PgClient>(
  database: Database<Tx> | PgPool<Tx & PgClient> | SingleClient<Tx>,
  options: { readonly schema?: string | undefined } = {},
): Pick<Outgoing, "send" | "publish"> & { within(tx: Tx | Prisma8Transaction): Pick<Outgoing, "send" | "publish"> } => {
  refuseUnknownOptions("outboxOf()", options, ["schema"]);
  const { schema = DEFAULT_SCHEMA } = options;
  const sql = isSingleClient(database) ? sqlOnClient<Tx>(database) : sqlOn("outboxOf", database, { serverless: false });
  const tables = { ...namesIn(schema), schema: quoted(schema) };
  let isFencing = sql.database.fenceForeign !== undefined;
  Promise.all([sql.database.fenceForeign?.(), sql.database.start?.()]).then(([isFenced]) => {
    isFencing = false;
    if (isFenced === false) warnOfMissingFence();
  }, warnOfMissingFence);
  // A sender that created the table would hide a wrong schema, whose rows no worker reads.
  const explain = (cause: unknown): never => {
    if (!hasCode(cause, /^(42P01|TableDoesNotExist)$/)) throw cause;
    const advice = "start your worker first, with openCairn on this database and this schema";
    throw new Error(`${tables.outbox} is missing: ${advice}`, { cause });
  };
  const senderOn = (query: Query): Sender => {
    const explained: Query = (text, values) => query(text, values).catch(explain);
    return Object.assign(senderTo(sinkOn(explained, tables, () => {})), { beginCohort: refuseCohort });
  };
  const atOnce: Query = async (text, values) => {
    await refuseInTransaction("a send of outboxOf()", "write tx.send(queue, body)");
    return sql.outside(text, values);
  };
  return {
    // A single client may be the transaction's own.
    ...senderOn(isSingleClient(database) ? sql.outside : atOnce),
    within(tx) {
      const query = sql.inForeign(tx);
      if (isFencing && fenceOf(tx) === undefined) warnOnce("CAIRN_OUTSIDE_TRANSACTION", TOO_LATE);
      return senderOn((text, values) => (isIdle(tx) ? Promise.reject(new Error(NOT_OPEN)) : query(text, values)));
    },
  };
};

const isSingleClient = (given: unknown): given is SingleClient<unknown> =>
  typeof Object(given).escapeLiteral === "function";

/** The connection is the application's, so nothing here watches or closes it. */
const sqlOnClient = <Tx>(
  own: SingleClient<unknown>,
): Pick<Sql<Tx>, "outside" | "inForeign"> & { readonly database: Partial<Database<Tx>> } => {
  const queryOn = (client: unknown): Query => {
    if (!isSingleClient(client))
      throw new TypeError(
        "within() needs a transaction: pass the client on which you have run BEGIN. For an ORM's transaction, give outboxOf its adapter",
      );
    return async (text, values = []) => (await queryInTurn(client, text, values)).rows;
  };
  return { database: {}, outside: queryOn(own), inForeign: queryOn };
};

/** Whether this is a client of `pg` outside a transaction. A hand-written BEGIN has no fence. */
const isIdle = (tx: unknown): boolean => {
  const client: { readyForQuery?: unknown; getTransactionStatus?(): unknown } = Object(tx);
  return client.readyForQuery === true && client.getTransactionStatus?.() === "I";
};

const NOT_OPEN =
  "the transaction has ended, or has not begun: await each send between BEGIN and COMMIT. To send without a transaction, leave out within()";

const TOO_LATE =
  "outboxOf() was called inside a transaction, so it can't refuse a send that comes after that transaction's rollback: call it once, where you create your ORM";
