/**
 * A program that works, stops in one way, and then has nothing left to do. It never calls `process.exit`. Shortly before it stops,
 * it lets the test begin an outage.
 */
import { once } from "node:events";
import { Cairn, type Message } from "../../client/src/index.ts";
import { type PostgresOptions, type Transactions, withPostgres } from "../../client/src/postgres.ts";
import { meetingOf, PARTS } from "./support/crowd.ts";
import { driver } from "./support/sql/database.ts";

/** No timer that the client may leave is as long. */
const GRACE_MS = 2_000;

const [way = "", url = "", name = "", settings = "{}"] = process.argv.slice(2);
const cairn = new Cairn({ url });
const queue = cairn.queue<string>(name);
const ignore = (): void => {};
const options = { waitSeconds: 1, handlerTimeoutSeconds: 600, onError: ignore };
const soon = { withinMs: 200 };
const never = (): Promise<never> => new Promise(ignore);

const ask = async (what: string): Promise<void> => {
  process.send?.(what);
  await once(process, "message");
};
const outage = (): Promise<void> => ask("outage");
/** Resolves once a request has left this process during the outage. */
const nextCall = (): Promise<void> => ask("call");

/** A handler, and a promise that it has been called so often. */
const handlerOf = (count: number, work: (message: Message<string>) => unknown = ignore) => {
  const called = Promise.withResolvers<void>();
  const handle = (message: Message<string>): unknown => {
    if (--count === 0) called.resolve();
    return work(message);
  };
  return { handle, called: called.promise };
};

const withDatabase = async (more: PostgresOptions, work: (db: Transactions<unknown>) => Promise<unknown>) => {
  const pool = driver.newPool(JSON.parse(settings));
  const db = await withPostgres<unknown>(cairn, pool as never, { schema: name, onError: ignore, ...more });
  await work(db);
  await db.stop(soon);
  await pool.end();
};

/** Transactions whose functions return together, so that they share a pack. */
const sendTogether = (db: Transactions<unknown>, signal?: AbortSignal, before = async (): Promise<void> => {}) => {
  const meet = meetingOf(PARTS.length);
  const met = meetingOf(PARTS.length);
  return Promise.allSettled(
    PARTS.map((item, i) =>
      db.transaction(async (tx) => {
        await tx.query("insert into orders (item) values ($1)", [item]);
        await tx.send(name, item);
        await meet();
        if (i === 0) await before();
        await met();
      }, signal && { signal }),
    ),
  );
};

const ways = {
  async "consumer.stop() while it polls"() {
    const consumer = cairn.queue(`${name}-empty`).consume(ignore, options);
    await outage();
    await nextCall();
    await consumer.stop(soon);
  },
  async "consumer.stop() between rare polls"() {
    const consumer = cairn.queue(`${name}-empty`).consume(ignore, { onError: ignore, maxPollIntervalSeconds: 600 });
    await outage();
    await nextCall();
    await consumer.stop(soon);
  },
  async "consumer.stop() with handlers that hang, fail and return"() {
    const { handle, called } = handlerOf(3, async ({ body }) => {
      await begun;
      if (body === "hangs") await never();
      if (body === "fails") throw new Error("no stock");
    });
    const begun: Promise<void> = called.then(outage);
    const consumer = queue.consume(handle, { ...options, concurrency: 3 });
    await begun;
    await consumer.stop(soon);
  },
  async "the signal of a consumer"() {
    const stopping = new AbortController();
    const consumer = cairn.queue(`${name}-empty`).consume(ignore, { ...options, signal: stopping.signal });
    await outage();
    await nextCall();
    stopping.abort();
    await consumer.done;
  },
  async "the failure of a consumer"() {
    // Cairn refuses such a lease.
    const refused = { ...options, leaseSeconds: 1_000_000 };
    await cairn.queue(`${name}-empty`).consume(ignore, refused).done.catch(ignore);
    await outage();
  },
  async "leaving deliveries() while a lease is renewed"() {
    for await (const _ of queue.deliveries({ leaseSeconds: 3, onError: ignore })) {
      await outage();
      await nextCall();
      break;
    }
  },
  async "the signal of deliveries()"() {
    const stopping = new AbortController();
    void outage()
      .then(nextCall)
      .then(() => stopping.abort());
    await Array.fromAsync(
      cairn.queue(`${name}-empty`).deliveries({ waitSeconds: 1, signal: stopping.signal, onError: ignore }),
    );
  },
  "db.stop() after packs": () =>
    withDatabase({}, async (db) => {
      await sendTogether(db);
      await outage();
    }),
  "db.stop() with a commit that is not confirmed": () =>
    withDatabase({}, async (db) => {
      await ask("outage at commit");
      await sendTogether(db);
    }),
  "the signal of transactions during their prepare": () =>
    withDatabase({}, async (db) => {
      const stopping = new AbortController();
      await sendTogether(db, stopping.signal, async () => {
        await outage();
        void nextCall().then(() => stopping.abort());
      });
    }),
  "db.stop() with rows in the outbox": () =>
    withDatabase({ outbox: true }, async (db) => {
      await sendTogether(db);
      await db.flush();
      await outage();
      await sendTogether(db);
    }),
  "db.stop() after a consumer whose handlers hang and send": () =>
    withDatabase({}, async (db) => {
      const { handle, called } = handlerOf(3, ({ body }) => (body === "hangs" ? never() : begun));
      const begun: Promise<void> = called.then(outage);
      const consumer = db.consume<string>(
        name,
        async (message, tx) => {
          await tx.send(`${name}-empty`, message.body);
          await handle(message);
        },
        { ...options, concurrency: 3 },
      );
      await begun;
      await consumer.stop(soon);
    }),
  async "cairn.stop() with consumers, a loop, transactions and rows in the outbox"() {
    const pool = driver.newPool({ ...JSON.parse(settings), max: 20 });
    const open = (outbox: boolean) =>
      withPostgres<unknown>(cairn, pool as never, { schema: name, onError: ignore, outbox });
    const [direct, outbox] = [await open(false), await open(true)];
    await queue.deliveries({ leaseSeconds: 3, onError: ignore }).next();
    const { handle, called } = handlerOf(2, never);
    queue.consume(handle, options);
    direct.consume<string>(name, handle, options);
    await called;
    const empty = cairn.queue(`${name}-empty`);
    empty.consume(ignore, options);
    const loop = Array.fromAsync(empty.deliveries({ onError: ignore }));
    await outage();
    await sendTogether(outbox);
    const sending = sendTogether(direct);
    await nextCall();
    await cairn.stop(soon);
    await Promise.all([loop, sending, pool.end()]);
  },
  async "cairn.stop() with a send, and a wait for a job"() {
    await queue.send("never handled", { key: "job" });
    await outage();
    void queue.outcome("job", { waitSeconds: 600 }).catch(ignore);
    void queue.send("last").catch(ignore);
    await nextCall();
    await cairn.stop(soon);
  },
  "the last send, without a stop": async () => {
    await Promise.all(PARTS.map((item) => queue.send(item)));
    await outage();
  },
} satisfies Record<string, () => Promise<unknown>>;

export type Way = keyof typeof ways;

await ways[way as Way]();
process.disconnect?.();
console.log("stopped");
// A process with a leaked timer would end too, only later. A leaked connection makes the test time out.
setTimeout(
  () => process.getActiveResourcesInfo().includes("Timeout") && console.log("a timer is left"),
  GRACE_MS,
).unref();
