/** The README's example in processes with many transactions at once, which share packs. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Cairn } from "../../client/src/cairn.ts";
import { Background } from "../../client/src/coordinator/background.ts";
import { newGtrid } from "../../client/src/coordinator/branch.ts";
import { Coordinator } from "../../client/src/coordinator/coordinator.ts";
import { DatabaseTransactions, type Plan } from "../../client/src/db/transactions.ts";
import { Collector, type Outgoing } from "../../client/src/queues/collector.ts";
import { type Order, type Part, QUEUE } from "./flow.ts";

const AT_ONCE = 20;
const STATEMENTS_MS = 2;
const COMMIT_MS = 5;
const RECEIPTS = "receipts";
const DATABASE_ID = "0123456789abcdef";

interface Transaction extends Outgoing {
  afterCommit(effect: () => void): void;
}

/** Each process has 20 senders and a consumer with a concurrency of 20. The senders wait while five for each of them are queued. */
export const crowded =
  (processes: number, { packs }: { readonly packs: boolean }): Part =>
  async (stage) => {
    const place = (tx: Transaction): Promise<unknown> => tx.send(QUEUE, stage.newOrder());
    const send = async (db: DatabaseTransactions<Transaction>): Promise<void> => {
      while (stage.isSending) {
        if (stage.waiting >= 5 * AT_ONCE * processes) await sleep(20);
        else await db.transaction(place);
      }
    };
    const clients = Array.from({ length: processes }, () => stage.openCairn());
    // As in the README, each process declares a queue first. The answer tells it which features the service has.
    for (const cairn of clients) await cairn.queue(RECEIPTS).declare();
    for (const cairn of clients) {
      const db = openSql(cairn, { packs });
      const pay = (message: { readonly body: Order }, tx: Transaction): Promise<unknown> => {
        tx.afterCommit(() => stage.handle([message]));
        return tx.send(RECEIPTS, message.body);
      };
      db.consume<Order>(QUEUE, pay, { concurrency: AT_ONCE });
      for (let sender = 0; sender < AT_ONCE; sender++) void send(db);
    }
  };

/** A consumer with a concurrency of 1, whose handler only writes a row. */
export const loneHandler =
  (options: { readonly prefetch: boolean }): Part =>
  async (stage) => {
    const db = openSql(stage.openCairn(), { packs: true });
    db.consume<Order>(QUEUE, (message, tx) => tx.afterCommit(() => stage.handle([message])), options);
  };

/** Stands in for `withPostgres`, with the real coordinator. The database has no faults, and a connection for each transaction. */
const openSql = (cairn: Cairn, options: { readonly packs: boolean }): DatabaseTransactions<Transaction> => {
  const records = { decide: async () => "rollback" as const, wasRefused: () => true, mayBeCommitted: () => false };
  const coordinator = new Coordinator(cairn.connection, records, new Background(), options);
  const run = async <R>(userFunction: (tx: Transaction) => Promise<R> | R, plan: Plan): Promise<R> => {
    const collector = new Collector();
    let [result, effect] = [undefined as R, (): void => {}];
    const afterCommit = (given: () => void): void => {
      effect = given;
    };
    await coordinator.run(async (branch) => {
      await coordinator.countAsRunning(plan, async () => {
        const work = await collector.collect(async () => {
          result = await userFunction({ ...collector.outgoing, afterCommit });
          await sleep(STATEMENTS_MS);
        });
        await branch.prepare(newGtrid(DATABASE_ID), { ...work, accepted: plan.accepted ?? [] });
      });
      branch.mayCommit();
      await sleep(COMMIT_MS);
      effect();
    }, plan);
    return result;
  };
  const health = { blame: () => "message" as const, probe: async () => {} };
  return new DatabaseTransactions(cairn, { coordinator, health, run, recover: async () => {} });
};
