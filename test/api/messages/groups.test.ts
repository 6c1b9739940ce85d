// tags: needs-time
import { describe, expect, it } from "vitest";
import { useApi } from "../../support/api.ts";
import type { Client } from "../../support/http/client.ts";
import type { Delivery } from "../../support/http/shapes.ts";
import { newXid } from "../../support/names.ts";
import { expectOk, newQueue, newQueues, newSession, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { isLong } from "../../support/suite/size.ts";

const service = useApi();
const c = service.client;

/** Enqueues bodies such as `a1`: the letter is the group. `-1` has none. */
const enqueue = async (by: Client, queue: string, bodies: readonly string[]): Promise<void> => {
  const messages = bodies.map((body) => ({ body, ...(body.startsWith("-") ? {} : { group: body.slice(0, 1) }) }));
  expectOk(await by.enqueue(queue, messages), 201);
};

const bodies = (deliveries: readonly Delivery[]): readonly string[] => deliveries.map(({ body }) => body);

const accept = async (deliveries: readonly Delivery[]): Promise<void> => {
  expectOk(await c.accept(idsOf(deliveries)));
};

const settled = async (
  deliveries: readonly Delivery[],
  settle: (deliveries: readonly Delivery[]) => Promise<void>,
): Promise<readonly Delivery[]> => {
  await settle(deliveries);
  return deliveries;
};

describe("a message with a group", () => {
  it("is delivered when the one before it is settled; other groups and other messages don't wait", async () => {
    const queue = await newQueue(c);
    await enqueue(c, queue, ["a1", "a2", "b1", "-1", "a3", "b2", "-2"]);
    const first = await take(c, queue, 10);
    expect(bodies(first)).toEqual(["a1", "b1", "-1", "-2"]);
    expect(first[0]).toMatchObject({ group: "a" });
    expect(await take(c, queue, 10)).toEqual([]);
    await accept(first.slice(0, 1));
    expect(bodies(await take(c, queue, 10))).toEqual(["a2"]);
    expect(expectOk(await c.getQueue(queue)).stats).toMatchObject({ available: "2", leased: "4" });
  });

  it("keeps its place when it is released or its lease ends", async () => {
    const queue = await newQueue(c);
    await enqueue(c, queue, ["a1", "a2"]);
    await c.release(idsOf(await take(c, queue)));
    expect(bodies(await take(c, queue, 10, 10))).toEqual(["a1"]);
    service.wait(10_100);
    const again = await take(c, queue, 10);
    expect(again).toMatchObject([{ body: "a1", deliveryCount: 3 }]);
    await c.release(idsOf(again), { delaySeconds: 50 });
    expect(await take(c, queue, 10)).toEqual([]);
    service.wait(50_100);
    expect(bodies(await take(c, queue, 10))).toEqual(["a1"]);
  });

  it("blocks its group for maxDeliveries deliveries at most, and belongs to it again when it is redriven", async () => {
    const [queue = "", letters = ""] = await newQueues(c, 2);
    const [limited] = await newQueues(c, 1, { deadLetterQueue: letters, maxDeliveries: 2 });
    await enqueue(c, limited ?? "", ["a1", "a2", "a3"]);
    for (let i = 0; i < 2; i++) {
      const one = await take(c, limited ?? "");
      expect(bodies(one)).toEqual(["a1"]);
      await c.release(idsOf(one));
    }
    const next = await take(c, limited ?? "", 10);
    expect(bodies(next)).toEqual(["a2"]);
    await c.reject(idsOf(next), "broken");
    // Dead letters don't wait for each other.
    expect(bodies(await take(c, letters, 10, 10))).toEqual(["a1", "a2"]);
    service.wait(10_100);
    expectOk(await c.redrive(letters, queue));
    expect(bodies(await take(c, queue, 10))).toEqual(["a1"]);
  });

  it("does not block its group once it has expired", async () => {
    const queue = await newQueue(c);
    for (const message of [{ body: "a1", ttlSeconds: 50 }, { body: "a2", ttlSeconds: 50 }, { body: "a3" }])
      expectOk(await c.enqueue(queue, [{ ...message, group: "a" }]), 201);
    expectOk(
      await c.enqueue(queue, [
        { body: "b1", group: "b", ttlSeconds: 50 },
        { body: "b2", group: "b" },
      ]),
      201,
    );
    service.wait(50_100);
    expect(bodies(await take(c, queue, 10))).toEqual(["a3", "b2"]);
  });

  it("blocks its group while a branch has accepted it", async () => {
    const queue = await newQueue(c);
    await enqueue(c, queue, ["a1", "a2"]);
    const s = await newSession(c);
    for (const [end, next] of [
      ["rollback", "a1"],
      ["commit", "a2"],
    ] as const) {
      const xid = newXid();
      await s.start(xid);
      const taken = await take(s.within(xid), queue);
      expect(bodies(taken)).toEqual(["a1"]);
      expectOk(await s.within(xid).accept(idsOf(taken)));
      await s.end(xid);
      expectOk(await c.prepare(xid));
      service.wait(60_000);
      expect(await take(c, queue, 10)).toEqual([]);
      expectOk(await c[end](xid));
      const after = await take(c, queue, 10);
      expect(bodies(after)).toEqual([next]);
      await c.release(idsOf(after), { delaySeconds: 0 });
    }
  });

  it("is enqueued by a branch in order", async () => {
    const queue = await newQueue(c);
    const s = await newSession(c);
    const xid = newXid();
    await s.start(xid);
    await enqueue(s.within(xid), queue, ["a1", "b1", "a2"]);
    await s.end(xid);
    expectOk(await c.commit(xid, { onePhase: true }));
    const first = await take(c, queue, 10);
    expect(bodies(first)).toEqual(["a1", "b1"]);
    await accept(first);
    expect(bodies(await take(c, queue, 10))).toEqual(["a2"]);
  });

  it("waits for its own group only when the queue has grown", async () => {
    const queue = await newQueue(c);
    expectOk(await c.enqueue(queue, [{ body: "later", delaySeconds: 3_600 }]), 201);
    await enqueue(c, queue, ["a1"]);
    expectOk(await c.changeQueue(queue, { partitions: 2 }));
    await enqueue(c, queue, ["a2", "b1"]);
    expect(bodies(await take(c, queue, 10)).toSorted()).toEqual(["a1", "b1"]);
    expect(await take(c, queue, 10)).toEqual([]);
  });

  it("is found soon behind hundreds of others when a branch has accepted the one before", async () => {
    const queue = await newQueue(c);
    for (let i = 0; i < 120; i++) await enqueue(c, queue, [`a${i}`]);
    const first = await take(c, queue, 10);
    expect(bodies(first)).toEqual(["a0"]);
    expect(await take(c, queue, 10)).toEqual([]);
    expectOk(await c.commit(newXid(), { onePhase: true, accept: idsOf(first) }));
    service.wait(200);
    expect(bodies(await take(c, queue, 10))).toEqual(["a1"]);
  });

  it.each([
    ["an accept", async (queue: string) => settled(await take(c, queue, 10), accept)],
    [
      "a branch",
      async (queue: string) =>
        settled(await take(c, queue, 10), async (deliveries) => {
          expectOk(await c.commit(newXid(), { onePhase: true, accept: idsOf(deliveries) }));
        }),
    ],
    [
      "its delivery",
      async (queue: string) => expectOk(await c.acquire(queue, { maxMessages: 10, settle: "none" })).deliveries,
    ],
  ])("is delivered at once when %s has settled the one before, also behind slow groups", async (_, consume) => {
    const queue = await newQueue(c);
    for (let i = 0; i < 60; i++) await enqueue(c, queue, [`a${i}`, `b${i}`]);
    for (let i = 0; i < 4; i++) await enqueue(c, queue, [`c${i}`, `d${i}`]);
    expect(bodies(await take(c, queue, 2))).toEqual(["a0", "b0"]);
    for (let i = 0; i < 4; i++) expect((await consume(queue)).map(({ body }) => body)).toEqual([`c${i}`, `d${i}`]);
  });

  it("does not hide other groups behind hundreds of messages", async () => {
    const queue = await newQueue(c);
    for (let i = 0; i < 300; i++) await enqueue(c, queue, [`a${i}`]);
    await enqueue(c, queue, ["b0", "b1"]);
    expect(bodies(await take(c, queue, 10))).toEqual(["a0", "b0"]);
    await enqueue(c, queue, ["c0"]);
    expect(bodies(await take(c, queue, 10))).toEqual(["c0"]);
  });
});

it.each([
  ["one partition", { partitions: 1 }, 1],
  ["four partitions", { partitions: 4 }, 4],
  ["a queue that grows", { partitions: 1 }, 8],
])("many consumers have one message of each group at a time, in order: %s", async (_, settings, partitions) => {
  // The consumers advance the clock.
  const queue = await newQueue(c, [], { ...settings, leaseSeconds: 43_200 });
  const groups = ["a", "b", "c", "d", "e", "f", "g"];
  const messages = isLong ? 12 : 6;
  const out = new Set<string>();
  const done = new Map(groups.map((group) => [group, 0]));
  const send = async () => {
    for (let i = 0; i < messages; i++) {
      await enqueue(
        c,
        queue,
        groups.map((group) => `${group}${i}`),
      );
      if (i === messages / 2 && partitions !== settings.partitions)
        expectOk(await c.changeQueue(queue, { partitions }));
    }
  };
  const consume = async () => {
    while ([...done.values()].some((count) => count < messages)) {
      const deliveries = await take(c, queue, 3);
      for (const { body } of deliveries) {
        const group = body.slice(0, 1);
        expect(out.has(group), `another message of the group of ${body} is out`).toBe(false);
        expect(body).toBe(`${group}${done.get(group)}`);
        out.add(group);
      }
      for (const delivery of deliveries) {
        const group = delivery.body.slice(0, 1);
        out.delete(group);
        done.set(group, (done.get(group) ?? 0) + 1);
        await accept([delivery]);
      }
      if (deliveries.length === 0) service.wait(100);
    }
  };
  await Promise.all([send(), ...Array.from({ length: 10 }, consume)]);
});
