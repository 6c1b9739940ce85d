/** The README's example as two functions, on each database. One stores an order and sends it. The other pays it, and sends a receipt. */
import type { DatabaseTransactions } from "../../client/src/db/transactions.ts";
import type { Message } from "../../client/src/message.ts";
import type { PostgresOptions, PushHandler } from "../../client/src/postgres.ts";
import type { PostgresServer } from "../../test/support/servers/postgres.ts";
import { type Order, QUEUE, type Stage } from "../flows/flow.ts";
import { openPostgres } from "../flows/postgres.ts";

export const RECEIPTS = "receipts";

/** `handler` is `db.handler` with a concurrency of 10, and `serial` the same without concurrency. */
export type Handling = "handler" | "serial" | "batchHandler";

/** Each `start…` is the cold start of a process. */
export interface Shop {
  startApi(): Promise<(order: Order) => Promise<void>>;
  startPayments(handling: Handling): Promise<PushHandler>;
  /** What the clients have reported, such as a hand-over that timed out. */
  readonly errors: readonly unknown[];
  close(): Promise<void>;
}

/** As with `CairnRecovery`. */
const recoverEverySeconds = 0;

/** `server` comes from `startVirtualPostgres`, and `ofApi` has the options of the sending function. */
export const onPostgres = async (stage: Stage, server: PostgresServer, ofApi: PostgresOptions): Promise<Shop> => {
  const postgres = await openPostgres(stage, server);
  const errors: unknown[] = [];
  const open = (options: PostgresOptions) => {
    const onError = (error: unknown): void => void errors.push(error);
    // The client reads it before its first statement.
    process.env.AWS_LAMBDA_FUNCTION_NAME = "shop";
    const opening = postgres.open(stage.openCairn(), { recoverEverySeconds, onError, ...options });
    delete process.env.AWS_LAMBDA_FUNCTION_NAME;
    return opening;
  };
  // As a migration would, this creates the client's tables.
  await open(ofApi);
  return {
    errors,
    async startApi() {
      const db = await open(ofApi);
      return (order) =>
        db.transaction(async (tx) => {
          await tx.query("insert into app.orders (n) values ($1)", [order.n]);
          await tx.send(QUEUE, order);
        });
    },
    startPayments: async (handling) =>
      handlerOf(await open({}), handling, async (messages, tx) => {
        const numbers = messages.map(({ body }) => body.n);
        await tx.query("update app.orders set payments = payments + 1 where n = any($1)", [numbers]);
        for (const { body } of messages) await tx.send(RECEIPTS, body);
      }),
    close: postgres.close,
  };
};

export const onDynamo = async (stage: Stage): Promise<Shop> => {
  const open = () => stage.openDb({ isLambda: true, recoverEverySeconds });
  return {
    errors: [],
    async startApi() {
      const db = await open();
      return (order) => db.transaction((tx) => tx.send(QUEUE, order));
    },
    startPayments: async (handling) =>
      handlerOf(await open(), handling, async (messages, tx) => {
        for (const { body } of messages) await tx.send(RECEIPTS, body);
      }),
    close: async () => {},
  };
};

const handlerOf = <Tx>(
  db: DatabaseTransactions<Tx>,
  handling: Handling,
  pay: (messages: readonly Message<Order>[], tx: Tx) => Promise<void>,
): PushHandler =>
  handling === "batchHandler"
    ? db.batchHandler(pay)
    : db.handler<Order>((message, tx) => pay([message], tx), { concurrency: handling === "serial" ? 1 : 10 });
