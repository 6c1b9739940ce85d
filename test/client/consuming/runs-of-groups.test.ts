// tags: slow needs-time
import { describe, expect, it } from "vitest";
import { type Message, Reject, RetryLater } from "../../../client/src/index.ts";
import { type Bench, onlyOnce, useBenches } from "../support/benches.ts";
import { intercept } from "../support/shop.ts";
import { insertAll } from "../support/sql/statements.ts";

const { newBench } = useBenches();

/** The letter of a body is its group. */
const withRuns = async (kind: string, bodies: string, maxDeliveries = 1) => {
  const bench = await newBench(kind, { maxDeliveries });
  await bench.queue.change({ maxPerGroup: 10 });
  await bench.queue.sendAll(bodies.split(" ").map((body) => ({ body, group: body.charAt(0) })));
  return bench;
};

const sorted = (bodies: string) => bodies.split(" ").sort();
const text = (batch: readonly Message<string>[]) => batch.map(({ body }) => body).join(" ");

/** Notes each batch, and then lets `work` handle it. */
const consume = ({ queue, shop }: Bench, work: (batch: readonly Message<string>[]) => unknown, options = {}) => {
  const batches: string[] = [];
  const handler = (batch: readonly Message<string>[]) => {
    batches.push(text(batch));
    return work(batch);
  };
  const consumer = queue.consumeBatch(handler, { ...shop.quick, leaseSeconds: 600, retryDelaySeconds: 0, ...options });
  return { batches, consumer, [Symbol.asyncDispose]: () => consumer.stop({ withinMs: 0 }) };
};

describe.each(["SQL: consumeBatch", ...onlyOnce("queue: consumeBatch", "DynamoDB: consumeBatch")])("%s", (kind) => {
  it.each([
    ["an error", () => new Error("no stock"), 2],
    ["Reject", () => new Reject("no stock"), 1],
  ])("after %s, nothing later of the group is handled until the message is gone", async (_, error, deliveries) => {
    const bench = await withRuns(kind, "a1 a2 b1 a3 b2 a4 a5 b3", 2);
    const early: string[] = [];
    const counts: Record<string, number> = {};
    bench.start(
      async ({ body, deliveryCount }, { write }) => {
        counts[body] = deliveryCount;
        if (body === "a2") throw error();
        if (/a[345]/.test(body) && (await bench.messagesOn("dead")).length === 0) early.push(body);
        await write();
      },
      { retryDelaySeconds: 0 },
    );

    await bench.expectEnd(sorted("a1 a3 a4 a5 b1 b2 b3"), ["a2"]);
    expect(early).toEqual([]);
    expect(counts).toEqual({ a1: 1, a2: deliveries, a3: 1, a4: 1, a5: 1, b1: 1, b2: 1, b3: 1 });
  });
});

it("a run commits in one transaction, in order", async () => {
  const { db, queue, shop, expectEnd } = await withRuns("SQL: consumeBatch", "a1 a2 b1 a3");
  const batches: string[] = [];
  await using _ = (db as Awaited<ReturnType<typeof shop.open>>).consumeBatch(
    queue,
    async (batch, tx) => {
      batches.push(text(batch));
      await insertAll(tx, batch);
    },
    shop.quick,
  );

  await expectEnd(sorted("a1 a2 a3 b1"));
  expect(batches).toEqual(["a1 a2 b1 a3"]);
});

it("no run is divided among handlers, and no more handlers run than concurrency allows", async () => {
  const bench = await withRuns("queue: consumeBatch", "a1 b1 c1 a2 b2 c2");
  const running = { now: 0, most: 0 };
  const work = async () => {
    running.most = Math.max(running.most, ++running.now);
    await bench.queue.stats();
    running.now--;
  };
  await using consuming = consume(bench, work, { batchSize: 3, concurrency: 2 });

  await bench.expectEnd([]);
  expect([consuming.batches, running.most]).toEqual([["a1 a2", "b1 b2", "c1 c2"], 2]);
});

it("a stop releases the runs that wait for a handler", async () => {
  const bench = await withRuns("queue: consumeBatch", "a1 b1 c1 a2 b2 c2");
  const gate = Promise.withResolvers<void>();
  await using consuming = consume(bench, () => gate.promise, { batchSize: 3, concurrency: 2 });
  await expect.poll(() => consuming.batches).toHaveLength(2);
  const stopped = consuming.consumer.stop({ withinMs: 600_000 });

  await expect.poll(() => bench.messagesOn("work")).toMatchObject([{ group: "c" }, { group: "c" }]);
  gate.resolve();
  await stopped;
  // With a counted delivery, they would be dead letters.
  expect(await bench.queue.counts()).toMatchObject({ available: 2, leased: 0 });
});

it("a run is no longer than a batch, and consume takes one message of a group", async () => {
  const bench = await withRuns("queue: consumeBatch", "a1 a2 a3 a4 a5");
  {
    await using consuming = consume(bench, () => {}, { batchSize: 2, concurrency: 4 });
    await bench.expectEnd([]);
    expect(consuming.batches).toEqual(["a1 a2", "a3 a4", "a5"]);
  }
  await bench.queue.sendAll(["b1", "b2"].map((body) => ({ body, group: "b" })));
  const leased: number[] = [];
  const note = async () => void leased.push((await bench.queue.stats()).leased);
  await using _ = bench.queue.consume(note, { ...bench.shop.quick, concurrency: 4 });
  await expect.poll(() => leased).toEqual([1, 1]);
});

it("a suspect of an earlier batch does not overtake its run", async () => {
  const bench = await withRuns("queue: consumeBatch", "a1 a2 a3");
  const errors = [new Error("a bug"), undefined, new RetryLater(0)];
  const work = () => Promise.resolve(errors.shift()).then((error) => error && Promise.reject(error));
  await using consuming = consume(bench, work);
  await bench.expectEnd([]);
  expect(consuming.batches).toEqual(["a1 a2 a3", "a1 a2", "a3", "a3"]);

  // Another consumer has failed with the second message only.
  intercept(
    ({ path, pass }) =>
      path.endsWith("/deliveries") &&
      pass().then(async (response) => {
        const { deliveries } = (await response.json()) as { deliveries: { body: string }[] };
        const counted = deliveries.map((one) => ({ ...one, deliveryCount: one.body.includes("b2") ? 2 : 1 }));
        return Response.json({ deliveries: counted });
      }),
  );
  await consuming.consumer.stop();
  await bench.queue.sendAll(["b1", "b2", "b3", "b4"].map((body) => ({ body, group: "b" })));
  await using second = consume(bench, () => {});
  await bench.expectEnd([]);
  expect(second.batches).toEqual(["b1", "b2", "b3 b4"]);
});

it("a message that can't be read, and stays, holds back the rest of its run", async () => {
  const bench = await withRuns("queue: consumeBatch", "a1");
  await bench.queue.change({ deadLetterQueue: null, maxDeliveries: 0 });
  const messages = ["{", '"a3"'].map((body) => ({ body, contentType: "application/json", group: "a" }));
  await bench.cairn.connection.call("POST", "/queues/work/messages", { body: { messages } });
  await using consuming = consume(bench, () => {});

  await expect.poll(() => bench.queue.stats()).toMatchObject({ retrying: 1, available: 1, settled: 1 });
  expect(consuming.batches).toEqual(["a1"]);
});

it("the rest of a run is not handled if the accept of an earlier part has failed", async () => {
  const bench = await withRuns("queue: consumeBatch", "a1 a2", 5);
  const endFirstLease = () =>
    bench.cairn.connection.call("POST", "/queues/work/leases/end", { body: { sequences: ["0"] } });
  const steps = [() => Promise.reject(new Error("a bug")), endFirstLease];
  await using consuming = consume(bench, () => steps.shift()?.());

  await bench.expectEnd([]);
  expect(consuming.batches).toEqual(["a1 a2", "a1", "a1", "a2"]);
});

it("dead letters of one group are no run", async () => {
  const bench = await withRuns("queue: consumeBatch", "a1 a2 a3");
  {
    await using _ = bench.queue.consume(() => Promise.reject(new Reject("no")), bench.shop.quick);
    await bench.expectEnd([], ["a1", "a2", "a3"]);
  }
  const queue = bench.cairn.queue<string>("dead");
  await using consuming = consume({ ...bench, queue }, () => {}, { batchSize: 2, concurrency: 2 });
  await expect.poll(() => consuming.batches).toEqual(["a1 a2", "a3"]);
});

it("a pushed event has one message of a group", async () => {
  const bench = await withRuns("SQL: batchHandler", "a1 a2 a3");
  const leased: number[] = [];
  bench.start(async (_, { write }) => {
    leased.push((await bench.queue.stats()).leased);
    await write();
  });
  await bench.expectEnd(["a1", "a2", "a3"]);
  expect(leased).toEqual([1, 1, 1]);
});
