/** The `cairn` and the `db` of a test. Queues and sends are the real ones, but their calls and consumers end here. */
import { Cairn } from "../../client/src/cairn.ts";
import type { BatchOptions, Consumer } from "../../client/src/consuming/consumer.ts";
import { checkHandler, checkOptions, singly } from "../../client/src/consuming/consumer.ts";
import { Controls } from "../../client/src/consuming/controls.ts";
import { asStep } from "../../client/src/db/long-jobs.ts";
import type { Message } from "../../client/src/message.ts";
import { refuseInTransaction, watchCalls } from "../../client/src/open-transaction.ts";
import { refuseCohort } from "../../client/src/outbox/check.ts";
import { senderTo } from "../../client/src/queues/collector.ts";
import type { Queue } from "../../client/src/queues/queue.ts";
import { forOneMessage } from "../../client/src/results.ts";
import { answer, leftOut } from "./calls.ts";
import type { Registered, TestJobs } from "./jobs.ts";
import type { Savepoints } from "./savepoints.ts";

type Handler<First> = (first: First, tx?: unknown) => unknown;

export function standIns(savepoints: Savepoints, jobs: TestJobs): { readonly cairn: Cairn; readonly db: object } {
  const cairn = new Cairn({ url: "http://cairn.invalid" });
  const { connection } = cairn;
  const newQueue = cairn.queue.bind(cairn);

  const register = (source: string | Queue, options: BatchOptions = {}, run: Registered["run"]): Consumer => {
    const queue = typeof source === "string" ? newQueue(source) : source;
    const handler = { queue, run, batchSize: new Controls(options).fitting(checkOptions(options).batchSize) };
    const { promise: done, resolve } = Promise.withResolvers<void>();
    const stop = async (): Promise<void> => {
      if (jobs.handlers.get(queue.name) === handler) jobs.handlers.delete(queue.name);
      resolve();
    };
    jobs.handlers.set(queue.name, handler);
    connection.parts.consumers.add({ stop });
    options.signal?.addEventListener("abort", stop);
    return { done, stop, setConcurrency() {}, [Symbol.asyncDispose]: stop } as unknown as Consumer;
  };
  const transact = <R>(work: (tx: unknown) => R | Promise<R>): Promise<R> =>
    watchCalls(work, (watched) => savepoints.run((outbox) => outbox.collect(connection.declared, watched)));
  const refusing = (call: string) => (): never => {
    throw leftOut(call);
  };

  connection.call = (method, path, given) => answer(savepoints, method, path, Object(given?.body)) as Promise<never>;
  Object.assign(cairn, {
    console: () => refusing("the console"),
    queue(...given: Parameters<typeof newQueue>) {
      const queue = newQueue(...given);
      const consumeBatch = (handler: Handler<readonly Message[]>, options?: BatchOptions): Consumer =>
        register(queue, options, (messages, call) => call(() => handler([...messages])));
      return Object.assign(queue, { consumeBatch, deliveries: refusing("deliveries()") });
    },
  });

  const db = {
    async transaction<R>(work: (tx: unknown) => R | Promise<R>): Promise<R> {
      const instead = "pass the open transaction's tx to this code, and use a savepoint to nest";
      await refuseInTransaction("db.transaction()", instead);
      return await transact(work);
    },
    within(): object {
      const sender = senderTo(async (target, encode) => {
        const message = await encode();
        if (message.cohort) refuseCohort();
        await savepoints.run((outbox) => outbox.store({ sent: [{ target, message }] }));
      }, connection.declared);
      return { ...sender, beginCohort: refuseCohort };
    },
    consume(queue: string | Queue, handler: Handler<Message>, options?: BatchOptions): Consumer {
      checkHandler(handler);
      return db.consumeBatch(queue, forOneMessage(handler), singly(options) as BatchOptions);
    },
    consumeBatch(queue: string | Queue, handler: Handler<readonly Message[]>, options?: BatchOptions): Consumer {
      checkHandler(handler);
      return register(queue, options, (messages, call) => transact((tx) => call(() => handler([...messages], tx))));
    },
    consumeLong(queue: string | Queue, handler: Handler<Message>, options?: BatchOptions): Consumer {
      checkHandler(handler);
      return register(queue, singly(options, "consumeLong") as BatchOptions, async (messages, call) => {
        let step: (tx: unknown) => unknown;
        await call(async () => {
          step = asStep((await handler(messages[0] as Message)) as typeof step);
        });
        return transact((tx) => call(() => forOneMessage(() => step(tx))(messages)));
      });
    },
  };
  for (const name of ["flush", "recover", "stop", Symbol.asyncDispose]) Reflect.set(db, name, async () => {});
  for (const name of ["outbox", "resolveSetAside", "recoveryHandler"]) Reflect.set(db, name, refusing(`db.${name}()`));
  // A module may make its pushed function when it is loaded.
  for (const name of ["handler", "longHandler", "batchHandler"]) Reflect.set(db, name, () => refusing(`db.${name}()`));
  return { cairn, db };
}
