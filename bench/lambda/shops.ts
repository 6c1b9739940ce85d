/** The README's example as two functions, on each database. One stores an order and sends it. The other pays it, and sends a receipt. */
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import type { DatabaseTransactions } from "../../client/src/db/transactions.ts";
import type { Message } from "../../client/src/message.ts";
import { type PostgresOptions, type PushHandler, withPostgres } from "../../client/src/postgres.ts";
import { Database } from "../../test/simulation/client/database.ts";
import type { Network } from "../../test/simulation/client/network.ts";
import { SimulatedSocket } from "../../test/simulation/client/socket.ts";
import { actors } from "../../test/simulation/scheduler/virtual.ts";
import type { PostgresServer } from "../../test/support/servers/postgres.ts";
import { type Order, QUEUE, type Stage } from "../flows/flow.ts";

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

const TABLES = `
  drop schema if exists app, cairn cascade;
  create schema app;
  create schema cairn;
  create table app.orders (n int primary key, payments int not null default 0);`;

/** The socket takes 1 ms for each statement. A COMMIT also waits for the disk. */
const FLUSH_MS = 2;

const network: Pick<Network, "trip" | "errorOfCommit"> = {
  trip: (_, request, send) => (request === "a COMMIT" ? sleep(FLUSH_MS).then(send) : send()),
  errorOfCommit: () => undefined,
};

/** `server` comes from `startVirtualPostgres`, and `ofApi` has the options of the sending function. */
export const onPostgres = async (stage: Stage, server: PostgresServer, ofApi: PostgresOptions): Promise<Shop> => {
  const { scheduler } = stage;
  const database = new Database(server, scheduler, () => {});
  await scheduler.outside(() => database.open(TABLES));
  const host = { actor: actors.getStore() as never, crash: () => {}, crashed: new Promise<void>(() => {}) };
  const errors: unknown[] = [];
  const open = (options: PostgresOptions) => {
    const stream = (): SimulatedSocket => new SimulatedSocket(host, network, database.connect());
    const pool = new pg.Pool({ user: "postgres", database: "postgres", ssl: false, idleTimeoutMillis: 0, stream });
    const onError = (error: unknown): void => void errors.push(error);
    // The client reads it before its first statement.
    process.env.AWS_LAMBDA_FUNCTION_NAME = "shop";
    const opening = withPostgres(stage.openCairn(), pool, {
      recoverEverySeconds,
      onError,
      ...options,
    });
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
    close: () => scheduler.outside(() => database.close()),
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
