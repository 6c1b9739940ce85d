// tags: needs-time
import { describe, expect, it } from "vitest";
import { useApi } from "../../support/api.ts";
import type { Client } from "../../support/http/client.ts";
import type { Delivery, MessageInput, QueueSettings } from "../../support/http/shapes.ts";
import { newXid } from "../../support/names.ts";
import { acceptAll, begin, browseAll, drain, expectOk, newQueue, newSession, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";

const service = useApi();
const c = service.client;

const shown = (deliveries: readonly Delivery[]) =>
  deliveries.map(({ body, alone }) => (alone ? `${body} alone` : body));

const numbers = (length: number) => Array.from({ length }, (_, i) => ({ body: String(i) }));

async function queuesWith(calls: readonly (readonly MessageInput[])[], settings: QueueSettings = {}) {
  const failed = await newQueue(c);
  const queue = await newQueue(c, [], { deadLetterQueue: failed, maxDeliveries: 3, ...settings });
  for (const messages of calls) expectOk(await c.enqueue(queue, messages), 201);
  return { queue, failed };
}

/** A consumer whose process ends at the message "2". Returns the bodies that it has handled. */
async function consumeWithCrashes(queue: string, maxMessages: number) {
  const handled: string[] = [];
  for (let idle = 0; idle < 2;) {
    const deliveries = await take(c, queue, maxMessages);
    idle = deliveries.length === 0 ? idle + 1 : 0;
    if (deliveries.length === 0 || deliveries.some(({ body }) => body === "2")) service.wait(31_000);
    else {
      await acceptAll(c, deliveries);
      handled.push(...deliveries.map(({ body }) => body));
    }
  }
  return handled;
}

describe("a message that ends its consumer's process is the only dead letter", () => {
  const oneByOne = (length: number) => numbers(length).map((message) => [message]);
  it.each([
    ["in one batch", [numbers(40)], {}],
    ["in batches of their own", oneByOne(40), {}],
    ["in several partitions", oneByOne(40), { partitions: 4 }],
    ["with groups", [numbers(40).map((one, i) => ({ ...one, group: `g${i % 8}` }))], {}],
    ["with the fewest deliveries that allow it", [numbers(40)], { maxDeliveries: 2 }],
  ])("%s", async (_, calls, settings) => {
    const { queue, failed } = await queuesWith(calls, settings);
    const handled = await consumeWithCrashes(queue, 100);
    expect(shown(await drain(c, failed))).toEqual(["2"]);
    expect(handled.toSorted()).toEqual(
      numbers(40)
        .flatMap(({ body }) => (body === "2" ? [] : body))
        .toSorted(),
    );
  });

  it("behind so many leased messages that consumers share a list", async () => {
    const slow = Array.from({ length: 120 }, () => [{ body: "slow" }]);
    const { queue, failed } = await queuesWith([...slow, ...oneByOne(30)]);
    for (let leased = 0; leased < 120;) leased += (await take(c, queue, 120 - leased, 43_200)).length;
    expect(await consumeWithCrashes(queue, 30)).toHaveLength(29);
    expect(shown(await drain(c, failed))).toEqual(["2"]);
  });

  it("if the consumer had accepted its messages in a branch", async () => {
    const { queue, failed } = await queuesWith([numbers(5)], { maxDeliveries: 2 });
    const attempt = async (session: Client) => {
      const xid = newXid();
      const branch = await begin(session, xid, 5);
      const deliveries = await take(branch, queue, 10);
      await acceptAll(branch, deliveries);
      if (deliveries.some(({ body }) => body === "2")) service.wait(6_000);
      else {
        await session.end(xid);
        expectOk(await session.commit(xid, { onePhase: true }));
      }
      return shown(deliveries).join();
    };
    const attempts = [];
    for (let i = 0; i < 6; i++) attempts.push(await attempt(await newSession(c)));
    expect(attempts).toEqual(["0,1,2,3,4", "0 alone", "1 alone", "2 alone", "3 alone", "4 alone"]);
    expect(shown(await drain(c, failed))).toEqual(["2"]);
  });
});

describe.each([
  ["in one record", [numbers(5)]],
  ["in records of their own", numbers(5).map((message) => [message])],
])("a message that fails its whole batch, %s, is the only dead letter", (_, calls) => {
  const rollBack = async (caller: Client, accept: string[]) => {
    const xid = newXid();
    expectOk(await caller.prepare(xid, { accept }));
    expectOk(await caller.rollback(xid));
  };
  const release = async (caller: Client, ids: string[]) => void expectOk(await caller.release(ids));

  it.each([
    ["after rollbacks", rollBack, false],
    ["after rollbacks in a session", rollBack, true],
    ["after releases", release, false],
  ])("%s", async (_, fail, hasSession) => {
    const { queue, failed } = await queuesWith(calls);
    const caller = hasSession ? await newSession(c) : c;
    const attempts = [];
    for (let i = 0; i < 7; i++) {
      const deliveries = await take(caller, queue, 10);
      if (deliveries.some(({ body }) => body === "2")) await fail(caller, idsOf(deliveries));
      else await acceptAll(caller, deliveries);
      attempts.push(shown(deliveries).join());
      service.wait(2_100);
    }
    expect(attempts).toEqual(["0,1,2,3,4", "0,1,2,3,4", "0", "1", "2", "3", "4"]);
    expect(shown(await drain(c, failed))).toEqual(["2"]);
  });
});

describe("a delivery is alone", () => {
  it("in its place in the order", async () => {
    const { queue } = await queuesWith([numbers(4)], { maxDeliveries: 2 });
    const [first] = await take(c, queue, 2);
    await c.release(idsOf(first ? [first] : []));
    service.wait(31_000);
    for (const expected of [["0"], ["1 alone"], ["2", "3"]]) expect(shown(await take(c, queue, 10))).toEqual(expected);
  });

  it("after the end of its consumer's session", async () => {
    const { queue } = await queuesWith([numbers(2)], { maxDeliveries: 2 });
    await take(await newSession(c, 5), queue, 2, 600);
    service.wait(6_000);
    expect(shown(await take(c, queue, 10))).toEqual(["0 alone"]);
  });

  it.each([
    ["with deliveries left", { maxDeliveries: 3 }, {}],
    ["without a limit", { maxDeliveries: 0 }, {}],
    ["if it removes the message", { maxDeliveries: 2 }, { settle: "none" as const }],
  ])("never %s", async (_, settings, how) => {
    const { queue } = await queuesWith([numbers(2)], settings);
    await take(c, queue, 2);
    service.wait(31_000);
    expect(shown(expectOk(await c.acquire(queue, { maxMessages: 10, ...how })).deliveries)).toEqual(["0", "1"]);
  });

  it("never if it is the first", async () => {
    const { queue } = await queuesWith([numbers(2)], { maxDeliveries: 1 });
    expect(shown(await take(await begin(await newSession(c), newXid()), queue, 10))).toEqual(["0", "1"]);
  });
});

describe("with isolate", () => {
  const next = async (queue: string, more = {}) =>
    expectOk(await c.acquire(queue, { maxMessages: 10, isolate: true, ...more })).deliveries;

  it.each([
    ["in one record", [numbers(4)]],
    ["in records of their own", numbers(4).map((message) => [message])],
  ])("each message whose lease has run out comes alone, or is skipped: %s", async (_, calls) => {
    const { queue } = await queuesWith(calls, { maxDeliveries: 20 });
    await take(c, queue, 2);
    service.wait(31_000);
    const first = await next(queue);
    expect(shown(first)).toEqual(["0 alone"]);
    await c.release(idsOf(first), { countDelivery: false });
    expect(shown(await next(queue, { skipLastDeliveries: true }))).toEqual(["2", "3"]);
    for (const expected of ["0 alone", "1 alone"]) expect(shown(await next(queue))).toEqual([expected]);
  });

  it.each([
    ["has failed", {}],
    ["has asked to wait", { countDelivery: false, delaySeconds: 1 }],
  ])("a message that %s is no suspect any more", async (_, how) => {
    const { queue } = await queuesWith([numbers(1)], { maxDeliveries: 20 });
    await take(c, queue);
    service.wait(31_000);
    await c.release(idsOf(await next(queue)), how);
    service.wait(5_000);
    expect(shown(await next(queue))).toEqual(["0"]);
  });

  it("a stuck message that has ended its process comes alone each hour, and is not called the last", async () => {
    const { queue } = await queuesWith([numbers(1)], { maxDeliveries: 2, deadLetterQueue: null });
    for (const _ of [1, 2]) {
      await next(queue);
      service.wait(31_000);
    }
    expect(await next(queue)).toEqual([]);
    service.wait(3_601_000);
    const [retry] = await next(queue);
    expect(retry).toMatchObject({ alone: true, stuck: true, stuckCause: "no-dead-letter-queue" });
    expect(retry).not.toHaveProperty("lastDelivery");
  });
});

it("a delivery is not the last if the dead-letter queue is full", async () => {
  const failed = await newQueue(c, ["full"], { maxMessages: 1 });
  const queue = await newQueue(c, ["a"], { deadLetterQueue: failed, maxDeliveries: 1 });
  const [delivery] = await take(c, queue);
  expect(delivery).toMatchObject({ stuckCause: "dead-letters-full" });
  expect(delivery).not.toHaveProperty("lastDelivery");
});

describe("the reason of a rollback", () => {
  it("is the note of a message that has no delivery left, unless it is that of an earlier delivery", async () => {
    const { queue, failed } = await queuesWith([numbers(2)], { maxDeliveries: 2 });
    for (const [i, body] of [{ reason: "first" }, { reason: "first" }, { reason: "last" }, {}].entries()) {
      const xid = newXid();
      expectOk(await c.prepare(xid, { accept: idsOf(await take(c, queue)) }));
      expectOk(await c.rollback(xid, { ...body, delaySeconds: i < 2 ? 5 : 0 }));
      if (i === 1) service.wait(5_000);
    }
    expect(await take(c, queue)).toEqual([]);
    expect((await browseAll(c, failed)).map(({ deadLetter }) => deadLetter?.note)).toEqual(["last", undefined]);
  });
});
