/** The senders and consumers of a flow. */
import { setTimeout as sleep } from "node:timers/promises";
import type { DynamoTransactions, PushHandler } from "../../client/src/dynamodb.ts";
import type { SomeSettings } from "../../client/src/queues/queue.ts";
import { MESSAGES_PER_CALL } from "../../client/src/sending/limits.ts";
import { Processes } from "./cloud.ts";
import { type Order, type Part, QUEUE, type Stage } from "./flow.ts";

const PER_SEND = 100;

const RECEIPTS = "receipts";

/** Declares the queue again. */
export const declared =
  (settings: SomeSettings): Part =>
  async (stage) => {
    await stage.openQueue().delete();
    await stage.openQueue().declare(settings);
  };

export const grownTo =
  (most: number): Part =>
  async (stage) => {
    for (let partitions = 4; partitions <= most; partitions *= 4) await stage.openQueue().change({ partitions });
  };

export const backlog =
  (messages: number, group?: string, perSend = PER_SEND): Part =>
  (stage) =>
    stage.cloud.table.prepare(async () => {
      const queue = stage.openQueue();
      stage.backlog = messages;
      while (stage.sent < messages)
        await queue.sendAll(
          Array.from({ length: perSend }, () => ({ body: stage.newOrder(), ...(group && { group }) })),
        );
    });

/** The pause of an outbox's relay under load. */
const COLLECT_MS = 100;

/** Sends as the outbox of PostgreSQL hands over: one transaction at a time, with the messages that have come since the last. */
export const outbox =
  (perSecond: number): Part =>
  async (stage) => {
    const [db, beginMs] = [await stage.openDb(), Date.now()];
    const due = (): number => Math.floor(((Date.now() - beginMs) * perSecond) / 1_000) - stage.sent;
    void repeat(stage, COLLECT_MS, async () => {
      while (stage.isSending && due() > MESSAGES_PER_CALL) await sendIn(db, stage, MESSAGES_PER_CALL);
      await sendIn(db, stage, Math.min(due(), MESSAGES_PER_CALL));
    });
  };

/** Each process begins one transaction a second, however slow the consumers are. */
export const twoPhases = (processes: number, messages = 1): Part =>
  each(processes, async (stage) => {
    const db = await stage.openDb();
    void sleep(Math.random() * 1_000).then(() => repeat(stage, 1_000, () => void sendIn(db, stage, messages)));
  });

/** Each process sends one message after the other, unless five for each of them are waiting. */
export const plainSenders = (processes: number, group?: string): Part =>
  each(processes, async (stage) => {
    const queue = stage.openQueue();
    const send = (): Promise<unknown> =>
      stage.waiting < 5 * processes ? queue.send(stage.newOrder(), { ...(group && { group }) }) : sleep(20);
    void repeat(stage, 0, send);
  });

/** Single messages, which are sent at random times. */
export const randomSends =
  (perSecond: number): Part =>
  async (stage) =>
    void repeat(stage, 0, () => {
      void stage.openQueue().send(stage.newOrder());
      return sleep((-Math.log(1 - Math.random()) * 1_000) / perSecond);
    });

export const plainConsumers = (processes: number): Part =>
  each(processes, async (stage) => void stage.openQueue().consume((message) => stage.handle([message])));

export const plainBatchConsumer =
  (batchSize: number): Part =>
  async (stage) =>
    void stage.openQueue().consumeBatch((messages) => stage.handle(messages), { batchSize });

export const consumers = (processes: number): Part =>
  each(processes, async (stage) => {
    (await stage.openDb()).consume<Order>(QUEUE, (message, tx) => stage.handle([message], tx));
  });

/** As in the README's first example, each transaction also sends a message. It stays on its queue. */
export const forwardingConsumers =
  (processes: number): Part =>
  async (stage) => {
    await stage.openQueue(RECEIPTS).declare();
    for (let i = 0; i < processes; i++) {
      (await stage.openDb()).consume<Order>(QUEUE, (message, tx) => {
        stage.handle([message], tx);
        return tx.send(RECEIPTS, message.body);
      });
    }
  };

export const batchConsumers = (processes: number, batchSize: number): Part =>
  each(processes, async (stage) => {
    (await stage.openDb()).consumeBatch<Order>(QUEUE, (messages, tx) => stage.handle(messages, tx), { batchSize });
  });

type Subscription = { readonly concurrency?: number; readonly batchSize?: number };

export const handler = (subscription: Subscription = {}): Part =>
  pushed(subscription, (db, stage) => db.handler<Order>((message, tx) => stage.handle([message], tx)));

/** `workMs`: what the function takes for an event, besides its transaction. */
export const batchHandler = (subscription: Subscription, workMs: number): Part =>
  pushed(subscription, (db, stage) =>
    db.batchHandler<Order>((messages, tx) => sleep(workMs).then(() => stage.handle(messages, tx))),
  );

const pushed =
  (subscription: Subscription, handlerOf: (db: DynamoTransactions, stage: Stage) => PushHandler): Part =>
  async (stage) => {
    const start = async (): Promise<PushHandler> => handlerOf(await stage.openDb({ isLambda: true }), stage);
    const processes = new Processes(start);
    stage.cloud.target = (event) => processes.run((handle) => handle(JSON.parse(event)));
    await stage.openQueue().change({ push: { target: { function: "handler" }, ...subscription } });
  };

const each =
  (count: number, part: Part): Part =>
  async (stage) => {
    for (let i = 0; i < count; i++) await part(stage);
  };

const repeat = async (stage: Stage, pauseMs: number, step: () => unknown): Promise<void> => {
  for (; stage.isSending; await sleep(pauseMs)) await step();
};

const sendIn = (db: DynamoTransactions, stage: Stage, messages: number): Promise<void> =>
  db.transaction(async (tx) => {
    for (let i = 0; i < messages; i++) await tx.send(QUEUE, stage.newOrder());
  });
