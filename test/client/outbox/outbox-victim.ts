/**
 * A process that hands over outboxes or consumes batches when the test says so. Each part stands still after one of its steps. When all
 * do, or have ended, the process is killed or frozen. Steps are the statements of transactions, and calls of the service.
 * As a function in Lambda, it sends a message, and each statement from that commit on is a step.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { flushCompileCache } from "node:module";
import { Cairn } from "../../../client/src/index.ts";
import { driver } from "../support/sql/database.ts";
import { insertAll, slowDown } from "../support/sql/statements.ts";

export interface Part {
  /** Of its queue and its schema. */
  readonly name: string;
  readonly settings: object;
  /** From 0. With -1, it runs to its end. */
  readonly step: number;
}

const [does, signal, parts = ""] = process.argv.slice(2);
const thawed = Promise.withResolvers<void>();

if (does === "function") {
  process.env.AWS_LAMBDA_FUNCTION_NAME = "victim";
  const ordinary = globalThis.setTimeout;
  let isThawed = false;
  void thawed.promise.then(() => {
    isThawed = true;
  });
  // However slow the machine is, a hand-over reaches its step. Its time is up when the process continues.
  const whenThawed = (run: () => void, ms?: number, ...rest: []) => {
    if (ms !== 1_000) return ordinary(run, ms, ...rest);
    const timer = setInterval(() => {
      if (!isThawed) return;
      clearInterval(timer);
      run(...rest);
    }, ms);
    return timer;
  };
  Object.assign(globalThis, { setTimeout: whenThawed });
}

type Counted = <T>(text: string, run: () => Promise<T>) => Promise<T>;
const current = new AsyncLocalStorage<Counted>();
const ordinaryFetch = globalThis.fetch;
globalThis.fetch = (url, request) => (current.getStore() as Counted)(String(url), () => ordinaryFetch(url, request));

async function open({ name, settings, step }: Part) {
  const stands = Promise.withResolvers<void>();
  let steps: string[] | undefined;
  const isStruck = () => step >= 0 && steps !== undefined && steps.length > step;
  const counted: Counted = async (text, run) => {
    if (isStruck()) await thawed.promise;
    const result = await run();
    steps?.push(text);
    if (isStruck()) await Promise.all([stands.resolve(), thawed.promise]);
    return result;
  };
  let hasSent = false;
  const inTransaction = new Set<object>();
  const pool = driver.around(driver.newPool(settings), async (text, run, connection) => {
    if (step < 0 && steps !== undefined && does === "hand-over") await slowDown(text);
    if (/^(begin|start transaction|set .*autocommit)/i.test(text)) inTransaction.add(connection);
    if (hasSent && /\bcommit$/i.test(text)) steps ??= [];
    const isStep = inTransaction.has(connection) || text.includes("claimed_until") || does === "function";
    if (/\b(commit|rollback)$/i.test(text)) inTransaction.delete(connection);
    return isStep ? counted(text, run) : run();
  });
  current.enterWith(counted);
  const db = await driver.open(new Cairn(), pool, { schema: name, outbox: true, recoverEverySeconds: 0, onError() {} });
  if (does !== "batch") {
    // The first hand-over also checks for copies.
    await db.transaction((tx) => tx.send("warm-up", 1));
    await db.flush();
  }
  const consume = () => {
    const consumer = db.consumeBatch(
      name,
      async (batch, tx) => {
        void consumer.stop();
        await insertAll(tx, batch);
      },
      { leaseSeconds: 5, onError() {} },
    );
    // If its leases have ended while it was frozen, the handler is not called.
    void thawed.promise.then(() => consumer.stop());
    return consumer.done;
  };
  const send = () =>
    db.transaction(async (tx) => {
      // A key is in the order of the group with its name.
      await tx.send(name, 4, { key: "0" });
      hasSent = true;
    });
  return AsyncLocalStorage.bind(() => {
    if (does !== "function") steps = [];
    const working = does === "function" ? send() : does === "batch" ? consume() : db.flush({ withinMs: 200_000 });
    const ended = working.then(() => db.stop());
    return { ended, steps: Promise.race([stands.promise, ended]).then(() => steps) };
  });
}

const starts = await Promise.all((JSON.parse(parts) as Part[]).map(open));
// A process that is killed doesn't save its compiled code for the next one.
flushCompileCache();
process.send?.("ready");
await once(process, "message");
const running = starts.map((start) => start());
const steps = await Promise.all(running.map((one) => one.steps));
await new Promise((sent) => process.send?.(steps, () => sent(signal && process.kill(process.pid, signal))));
thawed.resolve();
await Promise.all(running.map(({ ended }) => ended));
process.exit(0);
