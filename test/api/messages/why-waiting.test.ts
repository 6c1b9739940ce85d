/** Each reason is compared with what a consumer really gets. */
import { describe, expect, it } from "vitest";
import type { MessageWait } from "../../../client/src/api.ts";
import { BATCHES_READ_AHEAD } from "../../../shared/domain/limits.ts";
import { useApi } from "../../support/api.ts";
import type { MessageInput } from "../../support/http/shapes.ts";
import { newXid } from "../../support/names.ts";
import { acceptAll, expectOk, expectRefused, newQueue, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { jobsOf, takeAll, withTenants } from "../../support/steps/tenants.ts";

const service = useApi();
const c = service.client;

const queueWith = (settings: object = {}) => newQueue(c, [], settings);
const ask = (queue: string, sequence = "") => c.call<MessageWait>("GET", `/queues/${queue}/waits?sequence=${sequence}`);
const why = async (queue: string, sequence?: string) => expectOk(await ask(queue, sequence));
const offered = async (queue: string) => (await takeAll(c, queue)).map(({ sequence }) => sequence);
/** Returns the sequences. */
const send = async (queue: string, ...all: readonly Partial<MessageInput>[]) =>
  expectOk(
    await c.enqueue(
      queue,
      all.map((fields) => ({ body: "job", ...fields })),
    ),
    201,
  ).messages.map(({ queues }) => queues[0]?.sequence);
const secondsUntil = (time = "") => (Date.parse(time) - service.now()) / 1_000;
const free = { state: "waiting", reasons: [], ahead: 0 };

it("tells waiting, running and missing messages apart, and leases none", async () => {
  const queue = await queueWith();
  const [done, held, leased, expired, next] = await send(queue, {}, {}, {}, { ttlSeconds: 5 }, {});
  await acceptAll(c, await take(c, queue));
  await c.prepare(newXid(), { accept: idsOf(await take(c, queue)) });
  await take(c, queue, 1, 3_600);
  service.wait(6_000);
  for (const one of [held, leased]) expect(await why(queue, one)).toEqual({ state: "running", reasons: [] });
  for (const one of [done, expired, "777", "9".repeat(20)])
    expect(await why(queue, one)).toEqual({ state: "gone", reasons: [] });
  expect(await why(queue, next)).toEqual(free);
  expect(await take(c, queue)).toMatchObject([{ sequence: next, deliveryCount: 1 }]);
});

it("refuses a missing queue, and a text that is no sequence", async () => {
  expectRefused(await ask("missing", "0"), "not-found");
  for (const text of ["", "-1", "01", "job"]) expectRefused(await ask(await queueWith(), text), "invalid-argument");
});

describe("a message waits for", () => {
  it("its delay or its retry, until the time that is named", async () => {
    const queue = await queueWith();
    const [failed, delayed] = await send(queue, {}, { delaySeconds: 7_200 });
    await c.release(idsOf(await take(c, queue)), { delaySeconds: 3_600 });
    for (const [sequence, reason] of [
      [failed, "retry"],
      [delayed, "delay"],
    ]) {
      const { reasons } = await why(queue, sequence);
      expect(reasons).toEqual([{ reason, until: expect.any(String) }]);
      expect(secondsUntil(reasons[0]?.until)).toBeCloseTo(3_600, -3);
      service.wait(3_600_000);
      expect(await why(queue, sequence)).toEqual(free);
      await acceptAll(c, await take(c, queue));
    }
  });

  it("the first message of its group, in its own batch or in an earlier one", async () => {
    const queue = await queueWith();
    const [first, second] = await send(queue, { group: "a" }, { group: "a" });
    const [other, third] = await send(queue, { group: "b" }, { group: "a" });
    const expectBlocked = async () => {
      for (const one of [second, third])
        expect((await why(queue, one)).reasons).toEqual([
          { reason: "group", name: "a", sequence: first, messageId: expect.any(String) },
        ]);
    };
    await expectBlocked();
    for (const one of [first, other]) expect((await why(queue, one)).reasons).toEqual([]);
    const running = await takeAll(c, queue);
    expect(running).toMatchObject([{ sequence: first }, { sequence: other }]);
    await expectBlocked();
    await c.release(idsOf(running), { delaySeconds: 3_600 });
    await expectBlocked();
  });

  it("its group after the queue has grown", async () => {
    const queue = await queueWith();
    const [first] = await send(queue, { group: "a", delaySeconds: 3_600 });
    expectOk(await c.changeQueue(queue, { partitions: 4 }));
    const [second] = await send(queue, { group: "a" });
    expect((await why(queue, second)).reasons).toMatchObject([
      { reason: "group", sequence: first, messageId: expect.any(String) },
    ]);
    expect(await offered(queue)).toEqual([]);
  });

  it("the running or retrying job of its key, even in a lower lane", async () => {
    const queue = await queueWith({ priorities: 2 });
    const [first] = await send(queue, { key: "k" });
    const running = await takeAll(c, queue);
    const [urgent] = await send(queue, { key: "k", priority: 9 });
    const blocked = [{ reason: "key", name: "k", sequence: first, messageId: expect.any(String) }];
    expect((await why(queue, urgent)).reasons).toEqual(blocked);
    await c.release(idsOf(running), { delaySeconds: 3_600 });
    expect((await why(queue, urgent)).reasons).toEqual(blocked);
    service.wait(3_600_000);
    expect((await why(queue, first)).reasons).toEqual([]);
    expect(await offered(queue)).toEqual([first]);
  });

  it("its tenant's limit, and the queue names such tenants", async () => {
    const queue = await queueWith(withTenants({ maxPerTenant: 1 }));
    const [, small] = await send(queue, ...jobsOf("small", 2));
    const [, , large] = await send(queue, ...jobsOf("large", 5).map((job) => ({ ...job, maxPerTenant: 2 })));
    await send(queue, { tenant: "content" });
    expect((await c.stats(queue)).tenantsAtLimit).toBeUndefined();
    const running = await takeAll(c, queue);
    expect((await why(queue, small)).reasons).toEqual([{ reason: "tenant-limit", name: "small", limit: 1 }]);
    expect((await why(queue, large)).reasons).toEqual([{ reason: "tenant-limit", name: "large", limit: 2 }]);
    expect((await c.stats(queue)).tenantsAtLimit).toEqual([
      { tenant: "large", limit: 2, waiting: "3" },
      { tenant: "small", limit: 1, waiting: "1" },
    ]);
    await acceptAll(
      c,
      running.filter(({ tenant }) => tenant === "small"),
    );
    expect(await why(queue, small)).toEqual(free);
    expect(await offered(queue)).toEqual([small]);
  });

  it("no limit that was set after its tenant's running jobs had started", async () => {
    const queue = await queueWith(withTenants());
    const [, second] = await send(queue, ...jobsOf("acme", 2));
    await take(c, queue, 1, 3_600);
    expectOk(await c.call("PATCH", `/queues/${queue}`, { body: { maxPerTenant: 1 } }));
    expect(await why(queue, second)).toEqual(free);
    expect((await c.stats(queue)).tenantsAtLimit).toBeUndefined();
    expect(await offered(queue)).toEqual([second]);
  });

  it("the rate limit, if the current window has no room for it", async () => {
    const queue = await queueWith({ rateLimit: { messages: 2, seconds: 3_600 } });
    service.wait(3_600_000 - (service.now() % 3_600_000));
    const [first, second, third] = await send(queue, {}, {}, {});
    expect((await why(queue, second)).reasons).toEqual([]);
    expect((await why(queue, third)).reasons).toEqual([{ reason: "rate-limit" }]);
    expect(await offered(queue)).toEqual([first, second]);
    expect(secondsUntil((await why(queue, third)).reasons[0]?.until)).toBeCloseTo(3_600, -3);
  });

  it("a pause, besides its other reasons", async () => {
    const queue = await queueWith({ paused: true });
    const [first, second] = await send(queue, { group: "a", delaySeconds: 3_600 }, { group: "a" });
    expect((await why(queue, first)).reasons).toMatchObject([{ reason: "paused" }, { reason: "delay" }]);
    expect((await why(queue, second)).reasons).toMatchObject([{ reason: "paused" }, { reason: "group" }]);
  });
});

describe("the messages ahead", () => {
  it("are those that a consumer gets first, by their priorities and without the delayed ones", async () => {
    const queue = await queueWith({ priorities: 3 });
    await send(queue, { delaySeconds: 3_600 });
    const sent = await send(queue, ...[4, 0, 9, 4, 9, 0].map((priority) => ({ priority })));
    const ahead = await Promise.all(sent.map(async (one) => (await why(queue, one)).ahead));
    const order = await offered(queue);
    expect(ahead).toEqual(sent.map((one) => order.indexOf(String(one))));
  });

  it("include only as many of another tenant's flood as get their turn first", async () => {
    const queue = await queueWith(withTenants());
    await send(queue, ...jobsOf("flood", 300));
    const [first, , third] = await send(queue, ...jobsOf("quiet", 3));
    expect(await why(queue, first)).toEqual(free);
    expect((await why(queue, third)).ahead).toBe(4);
  });

  it("are estimated in a long queue, for a cost that doesn't grow with it", async () => {
    const queue = await queueWith();
    const costs: number[] = [];
    for (const length of [2 * BATCHES_READ_AHEAD, 4 * BATCHES_READ_AHEAD]) {
      // Each group has a batch of its own, and every second one is delayed.
      const some = Array.from({ length: 50 }, (_, i) => ({ group: `g${i}`, delaySeconds: (i % 2) * 3_600 }));
      for (let sent = 0; sent < 2 * BATCHES_READ_AHEAD; sent += some.length) await send(queue, ...some);
      const answer = await ask(queue, (await send(queue, {}))[0]);
      expect(expectOk(answer)).toMatchObject({ ahead: expect.closeTo(length / 2, -1), exact: false });
      costs.push(Number(/wru=0, rru=([\d.]+)/.exec(String(answer.headers.get("consumed-capacity")))?.[1]));
    }
    expect(costs[1]).toBeLessThan(1.1 * Number(costs[0]));
    expect(costs[1]).toBeLessThan(60);
  });
});
