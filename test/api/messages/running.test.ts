/** Cancels, progress, and the start of a delivery. */
import { describe, expect, it } from "vitest";
import { useApi } from "../../support/api.ts";
import type { QueueSettings } from "../../support/http/shapes.ts";
import { newXid } from "../../support/names.ts";
import { begin, bodiesOf, expectOk, expectRefused, newQueue, newSession, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { cancelKey, sendProgress } from "../../support/steps/running.ts";
import { withTenants } from "../../support/steps/tenants.ts";

const service = useApi();
const c = service.client;

const LEASE_SECONDS = 600;
const cancelled = { state: "failed", cancelled: true, reason: "it was cancelled" };
const refused = { outcomes: [{ status: "lease-lost", cancelled: true }] };

const send = async (queue: string, body = "old", more: object = {}) =>
  expectOk(await c.enqueue(queue, [{ body, key: "k", ...more }]), 201);
const next = async (queue: string) => idsOf(await take(c, queue, 1, LEASE_SECONDS))[0] as string;
const delivered = async (queue: string) => (await take(c, queue, 10)).map(({ body }) => body);
const cancel = async (queue: string) => expectOk(await cancelKey(c, queue));
const found = async (queue: string) => expectOk(await c.findKey(queue, "k")).messages;
const outcome = async (queue: string) => expectOk(await c.outcome(queue, "k"));
const endLease = () => service.wait((LEASE_SECONDS + 1) * 1_000);
const running = async (settings: QueueSettings = {}, more: object = {}) => {
  const dead = await newQueue(c);
  const queue = await newQueue(c, [], { deadLetterQueue: dead, ...settings });
  await send(queue, "old", more);
  return { queue, dead, id: await next(queue) };
};

describe("a cancel", () => {
  it("takes the retrying and the delayed job of its key, and no other", async () => {
    const { queue, id } = await running();
    await c.release([id], { delaySeconds: 300 });
    await send(queue, "later", { delaySeconds: 300 });
    await send(queue, "other", { key: "l" });
    expect([await cancel(queue), await cancel(queue)]).toEqual([{ removed: 2 }, { removed: 0 }]);
    expect(await outcome(queue)).toMatchObject(cancelled);
    endLease();
    expect(await delivered(queue)).toEqual(["other"]);
  });

  it("leaves a dead letter", async () => {
    const { queue, dead, id } = await running();
    await c.reject([id]);
    expect([await cancel(queue), await bodiesOf(c, dead)]).toEqual([{ removed: 0 }, ["old"]]);
  });

  it("takes a job whose last lease has ended, which a slower clock could still commit", async () => {
    const { queue } = await running({ maxDeliveries: 1 });
    endLease();
    expect(await cancel(queue)).toEqual({ removed: 1 });
    expect(await outcome(queue)).toMatchObject(cancelled);
  });

  it("is too late for a prepared job, and still takes the one that waits", async () => {
    const [{ queue, id }, xid] = [await running(), newXid()];
    await send(queue, "new");
    expectOk(await c.prepare(xid, { accept: [id] }));
    expect(await cancel(queue)).toEqual({ removed: 1, tooLate: true });
    expectOk(await c.rollback(xid));
    expect(await delivered(queue)).toEqual(["old"]);
  });

  it("that is repeated with its Idempotency-Key leaves a newer job alone", async () => {
    const { queue } = await running();
    const once = async () => expectOk(await cancelKey(c, queue, "k", { "idempotency-key": queue }));
    await once();
    await send(queue, "new");
    expect(await once()).toEqual({ removed: 1 });
    expect(await found(queue)).toMatchObject([{ body: "new" }, { body: "old", state: "running", cancelled: true }]);
  });

  it("with bad input changes nothing", async () => {
    const { queue, id } = await running();
    expectRefused(await c.call("DELETE", `/queues/${queue}/keys?key=k&cancel=yes`), "invalid-argument");
    expectRefused(await cancelKey(c, queue, ""), "invalid-argument");
    expectRefused(await cancelKey(c, "missing"), "not-found");
    expect(expectOk(await c.accept([id])).outcomes).toMatchObject([{ status: "accepted" }]);
  });
});

describe("a job that is cancelled while it runs", () => {
  it("can't be accepted by any kind of branch", async () => {
    const { queue, id } = await running();
    expect(await cancel(queue)).toEqual({ removed: 1 });
    const problem = { code: "delivery-lost", errors: [{ path: "accept[0]", message: "cancelled" }] };
    expect(await c.prepare(newXid(), { accept: [id] })).toMatchObject({ problem });
    expect(await c.commit(newXid(), { onePhase: true, accept: [id] })).toMatchObject({ problem });
    const branch = await begin(await newSession(c), newXid());
    expect((await branch.accept([id])).problem?.errors).toEqual([{ path: "deliveryIds[0]", message: "cancelled" }]);
  });

  it.for(["accept", "release", "reject"] as const)(
    "keeps its key busy in spite of renewals, until its %s",
    async (verb) => {
      const { queue, dead, id } = await running();
      await cancel(queue);
      await send(queue, "new");
      expect(expectOk(await c.extend([id], 3_600))).toMatchObject(refused);
      expect(await delivered(queue)).toEqual([]);
      expect(expectOk(await c[verb]([id]))).toMatchObject(refused);
      expect([await delivered(queue), await bodiesOf(c, dead)]).toEqual([["new"], []]);
    },
  );

  it.for(["an acquire", "a wait", "an operator", "a full ring"])(
    "is no loss when its lease ends, and %s removes it",
    async (by) => {
      const ring = { maxMessages: 1, overflow: "ring", deadLetterQueue: null } as const;
      const { queue, dead } = await running(by === "a full ring" ? ring : {});
      await cancel(queue);
      expect(await outcome(queue)).toMatchObject({ state: "pending" });
      if (by === "an operator")
        await c.endLeases(
          queue,
          (await found(queue)).map(({ sequence }) => sequence),
        );
      else endLease();
      expect(await cancel(queue)).toEqual({ removed: 0 });
      if (by === "an acquire") expect(await delivered(queue)).toEqual([]);
      if (by === "a full ring") await send(queue, "other", { key: "l" });
      expect(await outcome(queue)).toMatchObject(cancelled);
      const { settled, dropped } = await c.stats(queue);
      expect([Number(settled), Number(dropped), await bodiesOf(c, dead)]).toEqual([1, 0, []]);
    },
  );

  it("becomes no dead letter when its queue is deleted", async () => {
    const { queue, dead } = await running();
    await send(queue, "other", { key: "l" });
    await cancel(queue);
    await c.deleteQueue(queue, { force: true });
    expect(await bodiesOf(c, dead)).toEqual(["other"]);
  });

  it("keeps its tenant's slot until its release", async () => {
    const { queue, id } = await running(withTenants({ maxPerTenant: 1 }), { tenant: "t" });
    await send(queue, "other", { key: "l", tenant: "t" });
    await cancel(queue);
    expect(await delivered(queue)).toEqual([]);
    await c.release([id]);
    await expect.poll(() => delivered(queue)).toEqual(["other"]);
  });
});

describe("progress", () => {
  it("is shown with the start of its delivery, which no renewal changes", async () => {
    const beforeMs = service.now();
    const { queue, id } = await running();
    const leasedAt = (await found(queue))[0]?.leasedAt ?? "";
    expect(Date.parse(leasedAt)).toSatisfy((atMs: number) => beforeMs <= atMs && atMs <= service.now());
    service.wait(60_000);
    await sendProgress(c, id, "1");
    await sendProgress(c, id, '{"ü":2}', 1);
    await c.extend([id], 3_600);
    const shown = [{ leasedAt, progress: '{"ü":2}' }];
    expect(await found(queue)).toMatchObject(shown);
    expect(expectOk(await c.browse(queue, { state: "leased" })).messages).toMatchObject(shown);
    expectOk(await c.prepare(newXid(), { accept: [id] }));
    expect(await outcome(queue)).toMatchObject({ state: "pending", progress: '{"ü":2}' });
  });

  it("has the time of its last change, which a repetition of the value keeps", async () => {
    const { queue, id } = await running();
    const timeAfter = async (value: string): Promise<number> => {
      service.wait(60_000);
      expectOk(await sendProgress(c, id, value, 3_600));
      return Date.parse((await found(queue))[0]?.progressAt ?? "");
    };
    const firstMs = await timeAfter("1");
    expect(await timeAfter("1")).toBe(firstMs);
    expect(await timeAfter("2")).toBeGreaterThanOrEqual(firstMs + 120_000);
    await c.release([id]);
    await next(queue);
    expect((await found(queue))[0]).not.toHaveProperty("progressAt");
  });

  it("ends with its delivery, and a stale lease writes none", async () => {
    const { queue, id } = await running();
    const shown = async () => [(await found(queue))[0]?.progress, (await outcome(queue)).progress];
    await sendProgress(c, id, "1");
    await c.release([id]);
    expect(await shown()).toEqual([undefined, undefined]);
    const body = { deliveryIds: [id, await next(queue)], leaseSeconds: 60, progress: [{ deliveryId: id, value: "2" }] };
    expectOk(await c.call("POST", "/deliveries/extend", { body }));
    expect(await shown()).toEqual([undefined, undefined]);
  });

  it("is not kept for a message that shares its batch", async () => {
    const queue = await newQueue(c, ["a", "b"]);
    expectOk(await sendProgress(c, String(idsOf(await take(c, queue, 2, 600))[0]), "1"));
    const { messages } = expectOk(await c.browse(queue, { state: "leased" }));
    expect(messages.map(({ progress }) => progress)).toEqual([undefined, undefined]);
  });

  it("is refused if it is too large, is no JSON, or names another delivery", async () => {
    const { queue, id } = await running();
    const largest = JSON.stringify("ü".repeat(255));
    expectOk(await sendProgress(c, id, largest));
    for (const value of [`${largest} `, "half"]) {
      expect((await sendProgress(c, id, value)).problem?.errors).toMatchObject([{ path: "progress[0].value" }]);
    }
    const body = { deliveryIds: [id], leaseSeconds: 60, progress: [{ deliveryId: "other", value: "1" }] };
    expect((await c.call("POST", "/deliveries/extend", { body })).problem?.errors).toMatchObject([
      { path: "progress[0].deliveryId" },
    ]);
    expect(await found(queue)).toMatchObject([{ progress: largest }]);
  });
});
