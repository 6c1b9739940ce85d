/** The README's example in one busy process on PostgreSQL, with no option. So its jobs take the way that the client chooses. */
import { setTimeout as sleep } from "node:timers/promises";
import type { SendOptions } from "../../client/src/index.ts";
import type { SomeSettings } from "../../client/src/queues/queue.ts";
import { startVirtualPostgres } from "../../test/simulation/client/virtual-postgres.ts";
import type { Result } from "../load/load-row.ts";
import { type Flow, inFlow, type Order, type Part, QUEUE } from "./flow.ts";
import { declared } from "./parts.ts";
import { openPostgres, type SimulatedPostgres } from "./postgres.ts";

const AT_ONCE = 20;
const RECEIPTS = "receipts";

export interface Jobs extends Omit<Flow, "parts"> {
  readonly settings?: SomeSettings;
  /** The key, group or priority of the order with this number. Receipts have none. */
  readonly fieldsOf: (n: number) => SendOptions;
}

export const measureJobs = async ({ settings = {}, fieldsOf, ...times }: Jobs): Promise<Result> => {
  const server = await startVirtualPostgres();
  return inFlow(async (stage) => {
    const postgres = await openPostgres(stage, server);
    return stage.play({ parts: [declared(settings), shop(postgres, fieldsOf)], ...times }).finally(postgres.close);
  }).finally(server.stop);
};

/** It has 20 senders and a consumer with a concurrency of 20. The senders wait while five for each of them are queued. */
const shop =
  (postgres: SimulatedPostgres, fieldsOf: Jobs["fieldsOf"]): Part =>
  async (stage) => {
    const cairn = stage.openCairn();
    await cairn.queue(RECEIPTS).declare();
    const db = await postgres.open(cairn, {}, 2 * AT_ONCE + 2);
    db.consume<Order>(
      QUEUE,
      async (message, tx) => {
        await tx.query("update app.orders set payments = payments + 1 where n = $1", [message.body.n]);
        await tx.send(RECEIPTS, message.body);
        stage.handle([message]);
      },
      { concurrency: AT_ONCE },
    );
    const place = (order: Order): Promise<void> =>
      db.transaction(async (tx) => {
        await tx.query("insert into app.orders (n) values ($1)", [order.n]);
        await tx.send(QUEUE, order, fieldsOf(order.n));
      });
    const send = async (): Promise<void> => {
      while (stage.isSending) await (stage.waiting >= 5 * AT_ONCE ? sleep(20) : place(stage.newOrder()));
    };
    for (let sender = 0; sender < AT_ONCE; sender++) void send();
  };
