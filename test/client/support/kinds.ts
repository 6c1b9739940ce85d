/** Runs the same work in each kind of consumer. The tests and their child processes share this. */
import type { DynamoTransaction, DynamoTransactions, PushHandler } from "../../../client/src/dynamodb.ts";
import type { BatchOptions, Message, Outgoing, Queue } from "../../../client/src/index.ts";
import type { Transaction, Transactions } from "../../../client/src/postgres.ts";
import { insert } from "./sql/statements.ts";

/** `write` stores the body in the consumer's database, if it has one. */
export type Work = (message: Message<string>, tx: { write(): unknown; outgoing: Outgoing | undefined }) => unknown;

export type Database = Transactions<unknown> | DynamoTransactions;
export type Running = { stop(withinMs?: number): Promise<unknown>; handler?: PushHandler };

type Tx = Transaction<unknown> | DynamoTransaction | undefined;

const write = (tx: Tx, item: string) => {
  if (tx !== undefined && "put" in tx) return tx.put({ Item: { id: crypto.randomUUID(), item } });
  return tx?.query(insert, [item]);
};

/** A handler that awaits nothing can't time out on a busy machine. Its transaction waits for the write. */
export const withoutWaiting = (write: () => unknown) => void Promise.resolve(write()).catch(() => {});

/**
 * `method` is the name of a method of the database, or else of the queue. In a long job, the work is the slow part, and its writes wait
 * for the last step. With `lastStep`, the work is that step.
 */
export function run(
  method: string,
  queue: Queue<string>,
  db: Database | undefined,
  work: Work,
  options: BatchOptions<string>,
): Running {
  const one = (message: Message<string>, tx?: Tx) =>
    work(message, { write: () => write(tx, message.body), outgoing: tx });
  const all = async (messages: readonly Message<string>[], tx?: Tx) => {
    const values = new Map<Message<string>, unknown>();
    for (const message of messages) values.set(message, await one(message, tx));
    return values;
  };
  const long = async (message: Message<string>) => {
    if (method === "lastStep") return (tx: Tx) => one(message, tx);
    let hasWritten = false;
    const value = await work(message, { write: () => (hasWritten = true), outgoing: undefined });
    return async (tx: Tx) => {
      if (hasWritten) await write(tx, message.body);
      return value;
    };
  };
  const typed = db as Transactions<unknown> | undefined;
  if (/handler/i.test(method)) {
    const { concurrency = 1, handlerTimeoutSeconds, retryDelaySeconds, maxDeliveries, keepResults } = options;
    const own = { concurrency, handlerTimeoutSeconds, retryDelaySeconds, maxDeliveries, keepResults };
    if (method === "longHandler")
      return { handler: typed?.longHandler(long, own) as PushHandler, stop: async () => {} };
    const handler = method === "handler" ? typed?.handler(one, own) : typed?.batchHandler(all, own);
    return { handler: handler as PushHandler, stop: async () => {} };
  }
  if (method === "deliveries") {
    const stopping = new AbortController();
    const looping = (async () => {
      for await (const delivery of queue.deliveries({ ...options, signal: stopping.signal })) {
        await one(delivery);
        await delivery.accept();
      }
    })();
    return { stop: () => Promise.all([stopping.abort(), looping]) };
  }
  const consumer =
    method === "consume"
      ? (typed?.consume(queue, one, options) ?? queue.consume(one, options))
      : method === "consumeBatch"
        ? (typed?.consumeBatch(queue, all, options) ?? queue.consumeBatch(all, options))
        : (typed as Transactions<unknown>).consumeLong(queue, long, options);
  return { stop: (withinMs = 0) => consumer.stop({ withinMs }) };
}
