import { describe, expect, it } from "vitest";
import type { Client } from "../../support/http/client.ts";
import type { QueueSettings } from "../../support/http/shapes.ts";
import { useInProcessService } from "../../support/in-process.ts";
import { newXid } from "../../support/names.ts";
import { begin, enqueueBodies, expectOk, newQueue, newSession } from "../../support/steps/moves.ts";

const service = useInProcessService();

const client = async (): Promise<Client> => (await service.process("one")).client;

const atOnce = <T>(callers: number, call: () => Promise<T>): Promise<readonly T[]> =>
  Promise.all(Array.from({ length: callers }, call));

const bodies = (count: number): readonly string[] => Array.from({ length: count }, (_, i) => `${i}`);

/** The totals of a queue, and its depth in the list of queues. */
const totalsOf = async (c: Client, queue: string) => {
  const { enqueued, settled, deadLettered, dropped } = await c.stats(queue);
  const [listed] = expectOk(await c.listQueues({ prefix: queue, limit: 1 })).queues;
  return { enqueued, settled, deadLettered, dropped, depth: listed?.depth };
};

const filled = (c: Client, settings?: QueueSettings) => newQueue(c, bodies(100), settings);

const none = { enqueued: "100", settled: "0", deadLettered: "0", dropped: "0", depth: "0" };

describe("callers that race for the same messages leave a queue's totals and depth exact", () => {
  it("when they take and remove", async () => {
    const c = await client();
    const queue = await filled(c);
    await atOnce(10, () => c.acquire(queue, { maxMessages: 5, settle: "none" }));
    expect(await totalsOf(c, queue)).toEqual({ ...none, settled: "50", depth: "50" });
  });

  it("when they accept the same deliveries", async () => {
    const c = await client();
    const queue = await filled(c);
    const { deliveries } = expectOk(await c.acquire(queue, { maxMessages: 40 }));
    const ids = deliveries.map(({ deliveryId }) => deliveryId);
    await atOnce(10, () => c.accept(ids));
    expect(await totalsOf(c, queue)).toEqual({ ...none, settled: "40", depth: "60" });
  });

  it("when they purge", async () => {
    const c = await client();
    const queue = await filled(c);
    await atOnce(5, () => c.purge(queue));
    expect(await totalsOf(c, queue)).toEqual({ ...none, settled: "100" });
  });

  it("when they meet messages whose time is over, with and without a dead-letter queue", async () => {
    const c = await client();
    const deadLetterQueue = await newQueue(c);
    const queues = [
      await filled(c, { messageTtlSeconds: 10 }),
      await filled(c, { messageTtlSeconds: 10, deadLetterQueue }),
    ];
    service.wait(10_100);
    for (const queue of queues) await atOnce(10, () => c.acquire(queue));
    expect(await Promise.all([...queues, deadLetterQueue].map((queue) => totalsOf(c, queue)))).toEqual([
      { ...none, settled: "100", dropped: "100" },
      { ...none, deadLettered: "100" },
      { ...none, depth: "100" },
    ]);
  });

  it("when they fill a queue, and a ring", async () => {
    const c = await client();
    const [full, ring] = [
      await newQueue(c, [], { maxMessages: 7 }),
      await newQueue(c, [], { maxMessages: 7, overflow: "ring" }),
    ];
    await atOnce(10, () => c.enqueue(full, [{ body: "a" }, { body: "b" }]));
    await atOnce(10, () => enqueueBodies(c, ring, ["a", "b"]));
    expect(await totalsOf(c, full)).toEqual({ ...none, enqueued: "6", depth: "6" });
    expect(await totalsOf(c, ring)).toMatchObject({ enqueued: "20", depth: (await c.stats(ring)).available });
  });

  it.each([3, 200])("when they redrive, and when they commit one branch (%d messages)", async (many) => {
    const c = await client();
    const [from, to] = [await filled(c), await newQueue(c)];
    // Past 98 records the decision comes first.
    const messages = Array.from({ length: many }, (_, i) => ({ body: "", deduplicationId: `${i}` }));
    await atOnce(5, () => c.redrive(from, to));
    expect(await totalsOf(c, to)).toEqual({ ...none, depth: "100" });
    expect(await totalsOf(c, from)).toEqual({ ...none, settled: "100" });
    const s = await newSession(c);
    const xid = newXid();
    const b = await begin(s, xid);
    for (let i = 0; i < many; i += 50) expectOk(await b.enqueue(from, messages.slice(i, i + 50)), 201);
    const { deliveries } = expectOk(await b.acquire(to, { maxMessages: 3 }));
    expectOk(await b.accept(deliveries.map(({ deliveryId }) => deliveryId)));
    expectOk(await s.end(xid));
    expectOk(await c.prepare(xid));
    await atOnce(10, () => c.commit(xid));
    expect(await totalsOf(c, to)).toEqual({ ...none, settled: "3", depth: "97" });
    expect(await totalsOf(c, from)).toEqual({
      ...none,
      enqueued: `${100 + many}`,
      settled: "100",
      depth: `${many}`,
    });
  });
});
