/** A message that is dropped after its last delivery is logged and counted, whichever call drops it. */
import { afterEach, beforeAll, beforeEach, expect, it, vi } from "vitest";
import type { QueuePage } from "../../../client/src/api.ts";
import type { Client } from "../../support/http/client.ts";
import { type InProcess, useInProcessService } from "../../support/in-process.ts";
import { begin, expectOk, newQueue, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";

const service = useInProcessService();
let one: InProcess;
let c: Client;
let lines: Record<string, unknown>[];

beforeAll(async () => {
  one = await service.process("one");
  c = one.client;
});
beforeEach(() => {
  lines = [];
  vi.spyOn(console, "warn").mockImplementation((line) => void lines.push(line));
});
afterEach(() => vi.restoreAllMocks());

const loggedOf = (queue: string) => lines.filter((line) => line.queue === queue);

const dropsOf = async (queue: string) => {
  const { body } = await c.call("GET", `/queues?prefix=${queue}`);
  return (body as QueuePage).queues[0]?.droppedAfterDeliveries;
};

/** Two messages in their last delivery. The large body is stored apart from its batch. */
const inLastDelivery = async (settings: object = {}) => {
  const queue = await newQueue(c, [], { maxDeliveries: 1, ...settings });
  const messages = [
    { messageId: "a", body: "secret" },
    { messageId: "b", body: "secret".repeat(5_000) },
  ];
  expectOk(await c.enqueue(queue, messages), 201);
  const taken = await take(c, queue, 2, 60);
  return { queue, ids: idsOf(taken), sequences: taken.map(({ sequence }) => sequence) };
};

const afterLeases = (find: (queue: string) => Promise<unknown>) => (given: { queue: string }) => {
  service.wait(61_000);
  return find(given.queue);
};

const ways: Record<string, (given: Awaited<ReturnType<typeof inLastDelivery>>) => Promise<unknown>> = {
  "a release": ({ ids }) => c.release(ids, { reason: "can't parse secret" }),
  "a reject at the consumer's limit": ({ ids }) =>
    c.call("POST", "/deliveries/reject", { body: { deliveryIds: ids, reason: "secret", lastDelivery: true } }),
  "the end of its lease by an operator": ({ queue, sequences }) =>
    c.call("POST", `/queues/${queue}/leases/end`, { body: { sequences } }),
  "an acquire": afterLeases((queue) => c.acquire(queue)),
  "one of several acquires": afterLeases((queue) => Promise.all([1, 2, 3].map(() => c.acquire(queue)))),
  "a purge": afterLeases((queue) => c.call("POST", `/queues/${queue}/purge`, { body: {} })),
  "the recovery job": afterLeases(() => one.runSchedule()),
  "an acquire after a rollback": async ({ queue, ids }) => {
    const [session, xid] = [await c.attached("worker"), "1.aa.01"];
    expectOk(await (await begin(session, xid)).accept(ids));
    await session.call("POST", `/dtx/${xid}/end`, { body: {} });
    expectOk(await session.call("POST", `/dtx/${xid}/rollback`, { body: {} }));
    await c.acquire(queue);
  },
};

it("a rolled-back last delivery counts as a dead letter at once, and the recovery job moves it no second time", async () => {
  const deadLetterQueue = await newQueue(c);
  const { queue, ids } = await inLastDelivery({ deadLetterQueue });
  expectOk(await c.prepare("1.bb.01", { accept: ids }));
  expectOk(await c.rollback("1.bb.01"));
  expect(await c.stats(queue)).toMatchObject({ available: "0", leased: "0", held: "0", deadLettered: "2" });
  expect(await c.stats(deadLetterQueue)).toMatchObject({ available: "2" });

  await one.runSchedule();
  expect(await c.stats(deadLetterQueue)).toMatchObject({ available: "2" });
});

it.each(Object.entries(ways))("a drop by %s is logged and counted once", async (_, drop) => {
  const given = await inLastDelivery();
  const { queue } = given;
  const beforeMs = service.now();
  await drop(given);

  const line = { problem: expect.stringContaining("no deadLetterQueue"), reason: "max-deliveries", deliveryCount: 1 };
  expect(loggedOf(queue)).toMatchObject(["a", "b"].map((messageId) => ({ ...line, messageId })));
  expect(JSON.stringify(lines)).not.toContain("secret");
  const drops = await dropsOf(queue);
  expect(drops?.messages).toBe("2");
  expect(Date.parse(drops?.lastAt ?? "")).toBeGreaterThanOrEqual(beforeMs);
});

it.each([
  ["has room", 2, []],
  ["has room for one", 1, ["b"]],
  ["is deleted", 0, ["a", "b"]],
])("if the dead-letter queue %s, only the lost messages count", async (_, room, lost) => {
  const deadLetterQueue = await newQueue(c, [], { maxMessages: room || 1 });
  const { queue, ids } = await inLastDelivery({ deadLetterQueue });
  if (room === 0) await c.deleteQueue(deadLetterQueue, { force: true });
  await c.release(ids);

  const problem = expect.stringContaining(`${deadLetterQueue} is full or deleted`);
  expect(loggedOf(queue)).toMatchObject(lost.map((messageId) => ({ problem, messageId })));
  expect(Number((await dropsOf(queue))?.messages ?? 0)).toBe(lost.length);
});

it("at a consumer's limit, only the messages that a full dead-letter queue doesn't take count", async () => {
  const deadLetterQueue = await newQueue(c, [], { maxMessages: 1 });
  const { queue, ids } = await inLastDelivery({ deadLetterQueue, maxDeliveries: 0 });
  expectOk(await c.call("POST", "/deliveries/reject", { body: { deliveryIds: ids, lastDelivery: true } }));

  expect(loggedOf(queue)).toMatchObject([{ messageId: "b" }]);
  expect(await dropsOf(queue)).toMatchObject({ messages: "1" });
  expect(await take(c, deadLetterQueue)).toMatchObject([{ deadLetter: { reason: "rejected" } }]);
});

it.each([
  ["missing", ["a", "b"]],
  ["full", ["b"]],
])("a reject is logged and counted if the dead-letter queue is %s", async (how, lost) => {
  const deadLetterQueue = how === "full" ? await newQueue(c, [], { maxMessages: 1 }) : undefined;
  const { queue, ids } = await inLastDelivery({ deadLetterQueue, maxDeliveries: 0 });
  expectOk(await c.reject(ids, "secret"));

  expect(loggedOf(queue)).toMatchObject(lost.map((messageId) => ({ messageId, reason: "rejected" })));
  expect(JSON.stringify(lines)).not.toContain("secret");
  expect(await dropsOf(queue)).toMatchObject({ messages: String(lost.length) });
});

it("an accept in the last delivery, and a reject that keeps its message, are no drops", async () => {
  const { queue, ids } = await inLastDelivery();
  expectOk(await c.accept(ids.slice(0, 1)));
  expectOk(await c.call("POST", "/deliveries/reject", { body: { deliveryIds: ids.slice(1), drop: false } }));
  expect([loggedOf(queue), await dropsOf(queue)]).toEqual([[], undefined]);
});
