import { describe, expect, it } from "vitest";
import { useApi } from "../../support/api.ts";
import type { QueueSettings } from "../../support/http/shapes.ts";
import { newXid } from "../../support/names.ts";
import { begin, countsOf, expectOk, expectRefused, newQueue, newSession, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { packBody, packXids } from "../../support/steps/packs.ts";
import { acceptWith, failWith, withValues } from "../../support/steps/results.ts";

const service = useApi();
const c = service.client;

const HOUR_MS = 3_600_000;
const [pending, gone] = [{ state: "pending" }, { state: "gone" }];
const done = (value: unknown) => ({ state: "done", value: JSON.stringify(value) });
const failed = (reason: string) => ({ state: "failed", reason });

const send = async (queue: string, key = "k", more: object = {}) =>
  expectOk(await c.enqueue(queue, [{ body: key, key, ...more }]), 201);
const next = async (queue: string) => idsOf(await take(c, queue))[0] as string;
const jobOf = async (queue: string) => expectOk(await c.outcome(queue, "k")).job;
const outcome = async (queue: string, key = "k", job?: string) => {
  const { job: _, ...rest } = expectOk(await c.outcome(queue, key, { job }));
  return rest;
};
const running = async (settings: QueueSettings = {}) => {
  const queue = await newQueue(c, [], settings);
  await send(queue);
  return { queue, id: await next(queue) };
};
const prepared = async (id: string, value: unknown, xid = newXid()) => {
  expectOk(await c.prepare(xid, withValues([id], [value])));
  return xid;
};

describe("the outcome of a job", () => {
  it("is unknown without a job, pending until its accept, and then its result for 24 hours", async () => {
    const { queue, id } = await running();
    expect(expectOk(await c.outcome(queue, "other", { waitSeconds: 20 }))).toEqual({ state: "unknown" });
    expect(await outcome(queue)).toEqual(pending);
    const waiting = c.outcome(queue, "k", { waitSeconds: 20 });
    expectOk(await acceptWith(c, id, { id: "ü" }));
    expect(expectOk(await waiting)).toMatchObject(done({ id: "ü" }));
    service.wait(23 * HOUR_MS);
    expect(await outcome(queue)).toEqual(done({ id: "ü" }));
    service.wait(2 * HOUR_MS);
    expect(await outcome(queue)).toEqual(gone);
  });

  it("is gone if its consumer keeps no result, or if it was removed or purged", async () => {
    const { queue, id } = await running();
    await c.accept([id]);
    for (const key of ["removed", "purged"]) await send(queue, key);
    await c.removeKey(queue, "removed");
    await c.purge(queue);
    for (const key of ["k", "removed", "purged"]) expect(await outcome(queue, key)).toEqual(gone);
  });

  it("is that of the job that was sent last, and a later call keeps the job of the first", async () => {
    const { queue, id } = await running();
    const first = await jobOf(queue);
    await send(queue);
    await acceptWith(c, id, "first");
    expect([await outcome(queue), await outcome(queue, "k", first)]).toEqual([pending, done("first")]);
    await acceptWith(c, await next(queue), "second");
    expect([await outcome(queue), await outcome(queue, "k", first)]).toEqual([done("second"), done("first")]);
    await send(queue);
    await c.removeKey(queue, "k");
    expect(await outcome(queue)).toEqual(gone);
  });

  it("is that of an older job if that has absorbed the last send", async () => {
    const { queue, id } = await running({ priorities: 2 } as QueueSettings);
    await send(queue, "k", { priority: 9 });
    await c.release([id], { countDelivery: false });
    await acceptWith(c, await next(queue), "urgent");
    expect((await send(queue)).messages).toMatchObject([{ duplicate: true }]);
    expect(await outcome(queue)).toEqual(pending);
  });

  it("can't be read through another queue", async () => {
    const [{ queue, id }, other] = [await running(), await newQueue(c)];
    await acceptWith(c, id, "secret");
    expect(await outcome(other, "k", await jobOf(queue))).toEqual(gone);
  });

  it("is not written by a lease that has ended", async () => {
    const { queue, id } = await running();
    await c.release([id]);
    const current = await next(queue);
    expectRefused(await c.prepare(newXid(), withValues([id], ["stale"])), "delivery-lost");
    const { outcomes } = expectOk(await c.accept([id, current], { results: withValues([id], ["stale"]).results }));
    expect(outcomes.map(({ status }) => status)).toEqual(["lease-lost", "accepted"]);
    expect(await outcome(queue)).toEqual(gone);
  });
});

describe("a job that fails", () => {
  it("is pending while it will be retried, and has the reason of its last delivery", async () => {
    const { queue, id } = await running({ maxDeliveries: 2, deadLetterQueue: await newQueue(c) });
    await failWith(c, "release", id, "first");
    expect(await outcome(queue)).toEqual(pending);
    await failWith(c, "release", await next(queue), "second");
    expect(await outcome(queue)).toEqual(failed("second"));
  });

  it("keeps no failure that a later delivery has overcome", async () => {
    const { queue, id } = await running();
    await failWith(c, "release", id, "first");
    await c.accept([await next(queue)]);
    expect(await outcome(queue)).toEqual(gone);
  });

  it("stays failed after its dead letter has left, and a redrive is a new job", async () => {
    const deadLetterQueue = await newQueue(c);
    const { queue, id } = await running({ deadLetterQueue });
    const first = await jobOf(queue);
    await c.reject([id], "no use");
    await c.redrive(deadLetterQueue);
    expect([await outcome(queue), await outcome(queue, "k", first)]).toEqual([pending, failed("no use")]);
    await c.reject([await next(queue)], "still no use");
    await c.purge(deadLetterQueue);
    expect(await outcome(queue)).toEqual(failed("still no use"));
  });

  it("doesn't lend its failure to the next job of its key", async () => {
    const { queue, id } = await running({ deadLetterQueue: await newQueue(c) });
    await send(queue);
    await c.reject([id], "no use");
    await c.removeKey(queue, "k");
    expect(await outcome(queue)).toEqual({ ...gone, earlierJob: expect.any(String) });
  });

  it("ends without a consumer, when its time to live or its last lease is over", async () => {
    const { queue } = await running({ maxDeliveries: 1, deadLetterQueue: await newQueue(c) });
    await send(queue, "brief", { ttlSeconds: 5 });
    service.wait(60_000);
    for (let i = 0; i < 2; i++) {
      expect([await outcome(queue), await outcome(queue, "brief")]).toEqual([
        failed("max-deliveries"),
        failed("expired"),
      ]);
    }
  });

  it.for([true, false])("has the reason of the rollback of its last delivery; found first: %s", async (isFound) => {
    const { queue, id } = await running({ maxDeliveries: 1, deadLetterQueue: await newQueue(c) });
    await c.rollback(await prepared(id, "undone"), { reason: "the commit has failed" });
    if (isFound) await c.acquire(queue);
    expect(await outcome(queue)).toEqual(failed("the commit has failed"));
  });
});

describe("the result of a branch", () => {
  it("counts from its commit, in two phases or one", async () => {
    const { queue, id } = await running();
    const xid = await prepared(id, 1);
    expect(await outcome(queue)).toEqual(pending);
    await c.commit(xid);
    expect(await outcome(queue)).toEqual(done(1));
    await send(queue);
    await c.commit(newXid(), { onePhase: true, ...withValues([await next(queue)], [2]) });
    expect(await outcome(queue)).toEqual(done(2));
  });

  it("never counts after a rollback, even if its xid is used again", async () => {
    const { queue, id } = await running();
    const xid = await prepared(id, "undone");
    await c.rollback(xid);
    await c.accept([await next(queue)]);
    expect(await outcome(queue)).toEqual(gone);
    service.wait(25 * HOUR_MS);
    expectOk(await c.commit(xid, { onePhase: true, enqueue: [{ queue, messages: [{ body: "other" }] }] }));
    expect(await outcome(queue)).toEqual(gone);
  });

  it("doesn't count if an operator has committed it, before and after the forget", async () => {
    const { queue, id } = await running();
    const xid = await prepared(id, "doubtful");
    await c.heuristic(xid, "commit");
    const forced = { state: "gone", reason: expect.stringContaining("an operator") };
    expect(await outcome(queue)).toEqual(forced);
    await c.forget(xid);
    expect(await outcome(queue)).toEqual(forced);
  });

  it.for(["whole", "part by part"])("in a pack that ends %s, follows its own part", async (how) => {
    const queue = await newQueue(c);
    for (const key of ["a", "b"]) await send(queue, key);
    const [a, b] = idsOf(await take(c, queue, 2)) as [string, string];
    const { xid, parts } = packXids(3);
    const pack = packBody([{ send: [[await newQueue(c), { body: "plain" }]] }, { accept: a }, { accept: b }]);
    expectOk(await c.prepare(xid, { ...pack, ...withValues([a, b], ["A", "B"]) }));
    expect(await outcome(queue, "a")).toEqual(pending);
    if (how === "whole") await c.commit(xid);
    else {
      for (const [i, part] of parts.entries()) await (i === 1 ? c.commit(part) : c.rollback(part));
      await c.removeKey(queue, "b");
    }
    expect([await outcome(queue, "a"), await outcome(queue, "b")]).toEqual([
      done("A"),
      how === "whole" ? done("B") : gone,
    ]);
  });

  it("is a record of its transaction, so too many are refused, and change nothing", async () => {
    const queue = await newQueue(c);
    const keys = Array.from({ length: 50 }, (_, i) => `k${i}`);
    for (const key of keys) await send(queue, key);
    const ids = idsOf(await take(c, queue, 50));
    for (const inSteps of [false, true])
      expectRefused(await c.prepare(newXid(), { ...withValues(ids, keys), inSteps }), "invalid-argument");
    expect(await countsOf(c, queue)).toEqual({ available: 0, leased: 50, held: 0 });
    const xid = newXid();
    const enqueue = [{ queue: await newQueue(c), messages: keys.map((group) => ({ body: "next", group })) }];
    expectOk(await c.prepare(xid, { ...withValues(ids.slice(0, 45), keys), enqueue, inSteps: true }));
    expectOk(await c.commit(xid));
    expect(await outcome(queue, "k44")).toEqual(done("k44"));
  });
});

it("refuses bad input with its cause, and the delivery goes on", async () => {
  const { queue, id } = await running();
  const causeOf = async (one: object) =>
    (await c.accept([id], { results: [{ deliveryId: id, ...one }] })).problem?.detail;
  expect(await causeOf({ deliveryId: "other" })).toContain(
    "results[0].deliveryId must be one of the call's delivery ids",
  );
  for (const value of ["{", 7, JSON.stringify("ü".repeat(8_192))])
    expect(await causeOf({ value })).toContain("16384 bytes of JSON");
  const session = await newSession(c);
  expectRefused(await acceptWith(session.later, id, 1), "command-invalid");
  expectRefused(await acceptWith(await begin(session, newXid()), id, 1), "command-invalid");
  for (const query of [{ job: "?" }, { waitSeconds: 21 }])
    expectRefused(await c.outcome(queue, "k", query), "invalid-argument");
  expectRefused(await c.outcome("missing", "k"), "not-found");
  const largest = "x".repeat(16_382);
  await acceptWith(c, id, largest);
  expect(await outcome(queue)).toEqual(done(largest));
});
