/** A failed message that can't become a dead letter stays, whichever call finds it, and is retried each hour. */
import { beforeAll, describe, expect, it } from "vitest";
import type { LeasePage, MessageWait, QueuePage, Summary } from "../../../client/src/api.ts";
import type { Client } from "../../support/http/client.ts";
import { type InProcess, useInProcessService } from "../../support/in-process.ts";
import { unique } from "../../support/names.ts";
import { begin, expectOk, newQueue, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";

const service = useInProcessService();
let one: InProcess;
let c: Client;

beforeAll(async () => {
  one = await service.process("one");
  c = one.client;
});

const HOUR_MS = 3_600_000;

const isListedAsStuck = async (queue: string) => {
  const { body } = await c.call("GET", `/queues?prefix=${queue}`);
  return (body as QueuePage).queues[0]?.hasStuckMessages === true;
};

/** Two messages in their last delivery. The large body is stored apart from its batch. */
const inLastDelivery = async (settings: object = {}) => {
  const queue = await newQueue(c, [], { maxDeliveries: 1, ...settings });
  expectOk(await c.enqueue(queue, [{ body: "a" }, { body: "secret".repeat(5_000) }]), 201);
  return { queue, ...(await taken(queue, 2)) };
};

const taken = async (queue: string, count: number) => {
  const deliveries = await take(c, queue, count, 60);
  return { ids: idsOf(deliveries), sequences: deliveries.map(({ sequence }) => sequence) };
};

const next = async (queue: string) => expectOk(await c.acquire(queue, { maxMessages: 10 })).deliveries;

/** A queue with the defaults of `PUT`, and a group whose first message is in its last delivery. */
const groupInLastDelivery = async (calls: readonly (readonly string[])[], settings: object = {}) => {
  const queue = unique();
  expectOk(await c.call("PUT", `/queues/${queue}`, { body: { maxDeliveries: 1, ...settings } }), 201);
  for (const bodies of calls) {
    const messages = bodies.map((body) => ({ body, group: "order" }));
    expectOk(await c.enqueue(queue, messages), 201);
  }
  return { queue, ...(await taken(queue, 1)) };
};

const afterLeases = (find: (queue: string) => Promise<unknown>) => (given: { queue: string }) => {
  service.wait(61_000);
  return find(given.queue);
};

const ways: Record<string, (given: Awaited<ReturnType<typeof inLastDelivery>>) => Promise<unknown>> = {
  "a release": ({ ids }) => c.release(ids, { reason: "can't parse secret" }),
  "a reject at the consumer's limit": ({ ids }) =>
    c.call("POST", "/deliveries/reject", { body: { deliveryIds: ids, reason: "secret", lastDelivery: true } }),
  "a reject of what is unreadable": ({ ids }) =>
    c.call("POST", "/deliveries/reject", { body: { deliveryIds: ids, unreadable: true } }),
  "the end of its lease by an operator": ({ queue, sequences }) =>
    c.call("POST", `/queues/${queue}/leases/end`, { body: { sequences } }),
  "an acquire": afterLeases((queue) => c.acquire(queue)),
  "one of several acquires": afterLeases((queue) => Promise.all([1, 2, 3].map(() => c.acquire(queue)))),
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

describe.each(Object.entries(ways))("after %s", (_, fail) => {
  it.each(["none", "a full one"])("a message stays if its dead-letter queue is %s", async (which) => {
    const deadLetterQueue = which === "none" ? null : await newQueue(c, ["other"], { maxMessages: 1 });
    const given = await inLastDelivery({ deadLetterQueue });
    const { queue } = given;
    await fail(given);

    expect(await next(queue)).toEqual([]);
    expect(await c.stats(queue)).toMatchObject({ retrying: "2", settled: "0", stuck: { messages: "2" } });
    expect(await isListedAsStuck(queue)).toBe(true);
    // The clock also runs during the calls.
    service.wait(HOUR_MS - 60_000);
    expect(await next(queue)).toEqual([]);
    service.wait(61_000);
    const retried = await next(queue);
    expect(retried).toMatchObject([{ body: "a", deliveryCount: 2, stuck: true }]);
    expect(retried[0]).not.toHaveProperty("lastDelivery");
  });

  it.each([[[["pay", "ship"]]], [[["pay"], ["ship"]]]])("a group that was sent as %j waits", async (calls) => {
    const given = await groupInLastDelivery(calls);
    const { queue } = given;
    await fail(given);

    for (const deliveryCount of [2, 3]) {
      expect(await next(queue)).toEqual([]);
      service.wait(HOUR_MS + 1_000);
      const retried = await next(queue);
      expect(retried).toMatchObject([{ body: "pay", deliveryCount }]);
      await (deliveryCount === 2 ? c.release(idsOf(retried), { delaySeconds: 0 }) : c.accept(idsOf(retried)));
    }
    expect(await next(queue)).toMatchObject([{ body: "ship" }]);
    expect(await isListedAsStuck(queue)).toBe(false);
  });

  it("a group goes on if its user has named the dead-letter queue", async () => {
    const given = await groupInLastDelivery([["pay"], ["ship"]]);
    const { queue } = given;
    expectOk(await c.changeQueue(queue, { deadLetterQueue: `${queue}.dead-letters` }));
    await fail(given);

    expect(await c.stats(queue)).toMatchObject({ deadLettered: "1" });
  });
});

it("a queue from PUT keeps a rejected message, and so does its dead-letter queue", async () => {
  const { queue, ids } = await groupInLastDelivery([["pay", "ship"]]);
  const dead = `${queue}.dead-letters`;
  expect(expectOk(await c.reject(ids)).outcomes).toMatchObject([{ status: "rejected" }]);
  expect(await next(queue)).toMatchObject([{ body: "ship" }]);

  const body = { deliveryIds: (await taken(dead, 1)).ids, reason: "still wrong" };
  expect((await c.call("POST", "/deliveries/reject", { body })).body).toMatchObject({ outcomes: [{ status: "kept" }] });
  expect(expectOk(await c.browse(dead, { state: "retrying" })).messages).toMatchObject([
    { body: "pay", lastFailure: { reason: "still wrong" } },
  ]);
});

it("a key alone promises no order, so its failed job becomes a dead letter", async () => {
  const queue = unique();
  expectOk(await c.call("PUT", `/queues/${queue}`, { body: { maxDeliveries: 1 } }), 201);
  expectOk(await c.enqueue(queue, [{ body: "a", key: "k" }]), 201);
  await c.release((await taken(queue, 1)).ids);

  expect(await c.stats(queue)).toMatchObject({ deadLettered: "1" });
});

it("the list finds a stuck message behind others, and a purge lets its group go on", async () => {
  const queue = unique();
  expectOk(await c.call("PUT", `/queues/${queue}`, { body: { maxDeliveries: 1 } }), 201);
  expectOk(await c.enqueue(queue, [{ body: "later", delaySeconds: 600 }]), 201);
  for (const body of ["pay", "ship"]) expectOk(await c.enqueue(queue, [{ body, group: "order" }]), 201);
  const { ids, sequences } = await taken(queue, 1);
  await c.release(ids);
  expect(await isListedAsStuck(queue)).toBe(true);

  expect(expectOk(await c.purge(queue, sequences, "retrying")).purged).toBe(1);
  expect(await isListedAsStuck(queue)).toBe(false);
  expect(await next(queue)).toMatchObject([{ body: "ship" }]);
});

it("a stuck message moves to the dead-letter queue when its queue is deleted", async () => {
  const { queue, ids } = await groupInLastDelivery([["pay", "ship"]]);
  await c.release(ids);
  expectOk(await c.deleteQueue(queue), 204);

  expect(await next(`${queue}.dead-letters`)).toMatchObject([{ body: "pay" }, { body: "ship" }]);
});

const listed = async (queue: string, state: string) => expectOk(await c.browse(queue, { state })).messages;

describe.each([
  ["group", async () => ({})],
  ["no-dead-letter-queue", async () => ({ deadLetterQueue: null })],
  ["dead-letters-full", async () => ({ deadLetterQueue: await newQueue(c, ["other"], { maxMessages: 1 }) })],
  ["dead-letters-full", async () => ({ deadLetterQueue: await newQueue(c, [], { maxBytes: 2 }) })],
  ["dead-letters-deleted", async () => ({ deadLetterQueue: await newQueue(c) })],
  [undefined, async () => ({ deadLetterQueue: await newQueue(c, ["other"], { maxMessages: 1, overflow: "ring" }) })],
  [undefined, async () => ({ deadLetterQueue: await newQueue(c, ["other"], { maxMessages: 2 }) })],
])("with the cause %s", (stuckCause, settingsOf) => {
  it("the lists foretell what the end of a last delivery does, and then name the cause", async () => {
    const settings: { readonly deadLetterQueue?: string | null } = await settingsOf();
    const { queue, ids } = await groupInLastDelivery([["pay"]], settings);
    if (stuckCause === "dead-letters-deleted")
      expectOk(await c.call("DELETE", `/queues/${settings.deadLetterQueue}?force=true`), 204);
    // Processes keep the settings of a queue for so long.
    service.wait(31_000);
    const { leases } = (await c.call("GET", `/queues/${queue}/leases`)).body as LeasePage;
    for (const one of [leases[0], (await listed(queue, "leased"))[0]])
      expect([one?.lastDelivery, one?.stuckCause]).toEqual([true, stuckCause]);

    await c.release(ids);
    const stuck = stuckCause === undefined ? [] : [{ body: "pay", state: "delayed", stuck: true, stuckCause }];
    expect(await listed(queue, "stuck")).toMatchObject(stuck);
    expect(await listed(queue, "retrying")).toMatchObject(stuck);
  });
});

it("a delivery that is not the last, and a job that only retries, have no marks", async () => {
  const { queue, ids } = await groupInLastDelivery([["pay"]], { maxDeliveries: 2 });
  const [running] = await listed(queue, "leased");
  await c.release(ids, { delaySeconds: 600 });
  for (const one of [running, (await listed(queue, "retrying"))[0]])
    expect([one?.body, one?.lastDelivery, one?.stuck, one?.stuckCause]).toEqual([
      "pay",
      undefined,
      undefined,
      undefined,
    ]);
  expect(await listed(queue, "stuck")).toEqual([]);
  expect(expectOk(await c.purge(queue, undefined, "stuck")).purged).toBe(0);
});

it("a stuck message is listed in each state, and is purged unless it runs", async () => {
  const { queue, ids, sequences } = await groupInLastDelivery([["pay", "ship"]]);
  await c.release(ids, { reason: "down" });
  const get = async (path: string) => (await c.call("GET", `/queues/${queue}/${path}`)).body;
  expect(((await get("messages/summary?state=retrying")) as Summary).groups).toMatchObject([{ count: 1, stuck: 1 }]);
  expect(await get("waits?sequence=0")).toMatchObject({ stuck: true, reasons: [{ reason: "retry" }] });
  const [{ messageId } = { messageId: "" }] = await listed(queue, "stuck");
  expect(((await get("waits?sequence=1")) as MessageWait).reasons).toMatchObject([{ messageId, stuck: true }]);

  service.wait(HOUR_MS + 1_000);
  expect(await listed(queue, "stuck")).toMatchObject([{ state: "available", stuck: true }]);
  const retried = await taken(queue, 1);
  expect(await listed(queue, "stuck")).toMatchObject([{ state: "leased", stuck: true, lastDelivery: true }]);
  expect(expectOk(await c.purge(queue, sequences, "stuck")).purged).toBe(0);
  expectOk(await c.prepare("1.cc.01", { accept: retried.ids }));
  expect(expectOk(await c.purge(queue, undefined, "stuck")).purged).toBe(0);
  expectOk(await c.rollback("1.cc.01"));
  expect(expectOk(await c.purge(queue, undefined, "stuck")).purged).toBe(1);
  expect(await next(queue)).toMatchObject([{ body: "ship" }]);
});

it("the end of a lease with purge deletes only that message, whose transaction then can't commit", async () => {
  const queue = await newQueue(c);
  const messages = ["hangs", "works"].map((body) => ({ body, cohort: queue }));
  expectOk(await c.enqueue(queue, messages), 201);
  const { ids, sequences } = await taken(queue, 2);
  const body = { sequences: sequences.slice(0, 1), purge: true };
  expect((await c.call("POST", `/queues/${queue}/leases/end`, { body })).body).toEqual({ ended: 1 });

  expect((await c.prepare("1.dd.01", { accept: ids.slice(0, 1) })).status).toBeGreaterThanOrEqual(400);
  expect(expectOk(await c.accept(ids)).outcomes).toMatchObject([{ status: "not-found" }, { status: "accepted" }]);
  expect((await c.call("GET", `/cohorts?id=${queue}`)).body).toMatchObject({ done: 1, removed: 1, pending: 0 });
  expect(await c.stats(queue)).toMatchObject({ available: "0", leased: "0", deadLettered: "0" });
});
