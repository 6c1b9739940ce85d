/** Statistics, change, purge and delete of queues, and exchanges. */
import { afterEach, expect, it, vi } from "vitest";
import * as z from "zod";
import { Cairn } from "../../../client/src/index.ts";
import { unique } from "../../support/names.ts";
import { useService } from "../../support/service.ts";
import { bodiesOf, expectRefused, newQueue, take } from "../../support/steps/moves.ts";

const service = useService();
const c = service.client;
const cairn = (): Cairn => new Cairn({ url: service.baseUrl });

const realFetch = fetch;
afterEach(() => vi.restoreAllMocks());

const loseNextAnswer = (): void => {
  vi.spyOn(globalThis, "fetch").mockImplementationOnce(async (...request) => {
    await realFetch(...request);
    throw new Error("the answer was lost");
  });
};

it("stats counts in numbers", async () => {
  const queue = cairn().queue(await newQueue(c, ["a", "b", "c", "d"]));
  const [first] = await take(c, queue.name, 2, 600);
  await c.accept([first?.deliveryId ?? ""]);
  expect(await queue.stats()).toEqual({
    available: 2,
    leased: 1,
    delayed: 0,
    retrying: 0,
    held: 0,
    enqueued: 4,
    settled: 1,
    deadLettered: 0,
    dropped: 0,
    oldestAgeSeconds: expect.any(Number),
    exact: true,
  });
});

it("change keeps the other settings, and null removes one", async () => {
  const queue = cairn().queue(await newQueue(c, [], { leaseSeconds: 7, messageTtlSeconds: 60 }));
  const settings = await queue.change({ maxDeliveries: 3, messageTtlSeconds: null });
  expect(settings).toMatchObject({ leaseSeconds: 7, maxDeliveries: 3, messageTtlSeconds: null });
  expect((await c.getQueue(queue.name)).body).toMatchObject(settings);
});

it("purge deletes none, some or all of the available messages", async () => {
  const queue = cairn().queue(await newQueue(c, ["leased", "a", "b"]));
  await take(c, queue.name, 1, 600);
  const { sequence = "" } = await queue.send("c");
  expect([await queue.purge([]), await queue.purge([sequence])]).toEqual([0, 1]);
  expect(await bodiesOf(c, queue.name)).toEqual(["a", "b"]);
  expect(await queue.purge()).toBe(2);
  expect(await queue.stats()).toMatchObject({ available: 0, leased: 1 });
});

it("purge continues when the service runs out of time", async () => {
  const queue = cairn().queue(await newQueue(c, ["a"]));
  vi.spyOn(globalThis, "fetch").mockResolvedValueOnce(Response.json({ purged: 500, more: true }));
  expect(await queue.purge()).toBe(501);
});

it("delete keeps its conditions, refuses a misspelt one, and survives a lost answer", async () => {
  const queue = cairn().queue(await newQueue(c, ["a"]));
  await expect(queue.delete({ ifEmpty: true })).rejects.toMatchObject({ code: "precondition-failed" });
  const misspelt = { force: false, ifempty: true };
  await expect(queue.delete(misspelt)).rejects.toMatchObject({ code: "invalid-argument" });
  loseNextAnswer();
  await queue.delete();
  await expect(queue.delete()).rejects.toMatchObject({ code: "not-found" });
});

it("an exchange routes once by a key with any characters, until it is unbound", async () => {
  const queue = cairn().queue(await newQueue(c));
  const events = cairn().exchange(unique());
  await events.create();
  await events.bind(queue, "a b+c&ü=%,.#");
  const key = "a b+c&ü=%,.paid";
  loseNextAnswer();
  expect(await events.publish(key, { id: 1 }, { messageId: "m" })).toMatchObject({
    messageId: "m",
    queues: [queue.name],
  });
  await events.unbind(queue, "a b+c&ü=%,.#");
  expect((await events.publish(key, { id: 2 })).queues).toEqual([]);
  await expect(events.publish(key, { id: 3 }, { mandatory: true })).rejects.toMatchObject({ code: "no-route" });
  await events.delete();
  expectRefused(await c.getExchange(events.name), "not-found");
  expect(await bodiesOf(c, queue.name)).toEqual(['{"id":1}']);
});

it("an exchange routes by headers, and checks bodies with its schema", async () => {
  const queue = await newQueue(c);
  const sizes = cairn().exchange(unique(), { schema: z.number().positive() });
  await sizes.create({ type: "headers" });
  await sizes.bind(queue, "", { color: "red" });
  const red = { headers: { color: "red" } };
  await sizes.publish("", 1, red);
  await sizes.publish("", 2, { headers: { color: "blue" } });
  await expect(sizes.publish("", -3, red)).rejects.toThrow("does not fit its schema");
  await sizes.unbind(queue);
  await sizes.publish("", 4, red);
  expect(await bodiesOf(c, queue)).toEqual(["1"]);
});

it.each(["", "..", "a/bindings", "a?force=true"])("%j is no name, because it would lead to another route", (name) => {
  expect(() => cairn().exchange(name)).toThrow("an exchange needs a name");
  expect(() => cairn().queue(name)).toThrow("a queue needs a name");
});
