import { describe, expect, it } from "vitest";
import { useApi } from "../../support/api.ts";
import { newXid } from "../../support/names.ts";
import {
  acceptAll,
  begin,
  drain,
  expectOk,
  expectRefused,
  newQueue,
  newSession,
  take,
} from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";

const service = useApi();
const c = service.client;

const listed = async (queue: string, state: string) => expectOk(await c.browse(queue, { state })).messages;
const bodiesIn = async (queue: string, state: string) => (await listed(queue, state)).map(({ body }) => body);
const drained = async (queue: string) => (await drain(c, queue)).map(({ body }) => body);

const fail = async (queue: string, reason: string, how: object = { delaySeconds: 600 }) =>
  c.release(idsOf(await take(c, queue)), { reason, ...how });

/** Each body is the state of its message, and they have the sequences 0 to 4. */
async function inEachState(): Promise<string> {
  const queue = await newQueue(c, ["retrying", "leased", "held", "available"]);
  await c.enqueue(queue, [{ body: "delayed", delaySeconds: 600 }]);
  await fail(queue, "the bank is down");
  await take(c, queue);
  await c.prepare(newXid(), { accept: idsOf(await take(c, queue)) });
  return queue;
}

describe("messages by state", () => {
  it("are counted: retrying among delayed, and delayed among leased", async () => {
    const stats = await c.stats(await inEachState());
    expect(stats).toMatchObject({ available: "1", leased: "3", delayed: "2", retrying: "1", held: "1" });
  });

  it("are listed", async () => {
    const queue = await inEachState();
    for (const state of ["available", "leased", "held", "retrying"])
      expect(await bodiesIn(queue, state)).toEqual([state]);
    expect(await listed(queue, "delayed")).toMatchObject([
      { body: "retrying", state: "delayed", deliveryCount: 1, availableAt: expect.any(String) },
      { body: "delayed", state: "delayed", deliveryCount: 0 },
    ]);
    const messageId = (await listed(queue, "held"))[0]?.messageId ?? "";
    expect((await c.browse(queue, { messageId, state: "held" })).body.messages).toHaveLength(1);
    expect((await c.browse(queue, { messageId, state: "retrying" })).body.messages).toEqual([]);
    expectRefused(await c.browse(queue, { state: "settled" }), "invalid-argument");
  });

  it.each([
    [undefined, undefined, ["retrying", "leased", "delayed"]],
    ["delayed", undefined, ["leased", "available"]],
    ["retrying", undefined, ["leased", "available", "delayed"]],
    ["delayed", ["1", "2", "3", "4"], ["retrying", "leased", "available"]],
  ])("are purged: %s, %s", async (state, sequences, left) => {
    const queue = await inEachState();
    expect(expectOk(await c.purge(queue, sequences, state))).toEqual({ purged: 4 - left.length, more: false });
    service.wait(601_000);
    expect(await drained(queue)).toEqual(left);
  });

  it("are not purged while a consumer has them", async () => {
    expectRefused(await c.purge(await inEachState(), undefined, "leased"), "invalid-argument");
  });
});

describe("the last failure", () => {
  const lastOf = async (queue: string, state = "retrying") =>
    (await listed(queue, state)).map((one) => one.lastFailure);

  it("is that of the last release with a reason, in each state, for a week", async () => {
    const queue = await newQueue(c, ["a", "b"]);
    await fail(queue, "first", {});
    const beforeMs = service.now();
    await fail(queue, "second", { delaySeconds: 0 });
    await c.release(idsOf(await take(c, queue)), { delaySeconds: 0 });
    const expected = { reason: "second", deliveryCount: 2, failedAt: expect.any(String) };
    const [first, second] = (await c.browse(queue)).body.messages;
    expect([first?.lastFailure, second?.lastFailure]).toEqual([expected, undefined]);
    expect(Date.parse(first?.lastFailure?.failedAt ?? "")).toBeGreaterThanOrEqual(beforeMs);
    await take(c, queue);
    expect(await lastOf(queue, "leased")).toEqual([expected]);
    service.wait(7 * 86_400_000);
    expect(await lastOf(queue, "available")).toEqual([undefined, undefined]);
  });

  it("is not changed by a delivery that doesn't count, or that the caller has lost", async () => {
    const queue = await newQueue(c, ["a"]);
    const ids = idsOf(await take(c, queue));
    await c.release(ids, { reason: "real" });
    await c.release(ids, { reason: "lost" });
    await fail(queue, "uncounted", { countDelivery: false });
    const xid = newXid();
    await c.prepare(xid, { accept: idsOf(await take(c, queue)) });
    expectOk(await c.rollback(xid, { reason: "uncounted", countDelivery: false }));
    expect(await lastOf(queue, "available")).toMatchObject([{ reason: "real" }]);
  });

  it("comes from a rollback, for each message that the branch has accepted", async () => {
    const [queue, session, xid] = [await newQueue(c, ["a", "b", "c"]), await newSession(c), newXid()];
    await fail(queue, "earlier", {});
    await acceptAll(await begin(session, xid), await take(c, queue, 2));
    await session.end(xid);
    expectOk(await c.rollback(xid, { reason: "a deferred constraint", delaySeconds: 60 }));
    expect(await lastOf(queue)).toMatchObject(
      [2, 1].map((deliveryCount) => ({ reason: "a deferred constraint", deliveryCount })),
    );
  });

  it("is cut between two characters", async () => {
    const queue = await newQueue(c, ["a"]);
    await fail(queue, "😀".repeat(512));
    expect((await lastOf(queue))[0]?.reason).toMatch(/^(😀){200,}…$/u);
  });
});

describe("the end of delays", () => {
  it("makes delayed messages available in their places, and leaves the others alone", async () => {
    const queue = await inEachState();
    expect(expectOk(await c.endDelays(queue, ["4", "3", "2", "1", "0", "0", "99"]))).toEqual({ ended: 2 });
    expect(expectOk(await c.endDelays(queue, ["0"]))).toEqual({ ended: 0 });
    const all = (await drain(c, queue)).map(({ body, deliveryCount }) => `${body} ${deliveryCount}`);
    expect(all).toEqual(["retrying 2", "available 1", "delayed 1"]);
  });

  it("works after a rollback", async () => {
    const [queue, xid] = [await newQueue(c, ["a", "b"]), newXid()];
    await c.prepare(xid, { accept: idsOf(await take(c, queue, 2)) });
    await c.rollback(xid, { delaySeconds: 600 });
    await c.endDelays(queue, ["1"]);
    expect([await drained(queue), await bodiesIn(queue, "retrying")]).toEqual([["b"], ["a"]]);
  });

  it("lets no message pass the head of its group", async () => {
    const queue = await newQueue(c);
    for (const body of ["head", "next"]) await c.enqueue(queue, [{ body, group: "g", delaySeconds: 600 }]);
    await c.endDelays(queue, ["1"]);
    expect(await drained(queue)).toEqual([]);
    await c.endDelays(queue, ["0"]);
    expect(await drained(queue)).toEqual(["head", "next"]);
  });

  it("refuses an unknown queue, and a call without sequences", async () => {
    expectRefused(await c.endDelays("no-such-queue", ["0"]), "not-found");
    expectRefused(await c.endDelays(await newQueue(c), []), "invalid-argument");
  });
});

it("the list of queues says how often one of the oldest messages was delivered", async () => {
  const queue = await newQueue(c, ["a", "b"]);
  const most = [];
  for (let i = 0; i < 3; i++) {
    await fail(queue, "again", { delaySeconds: 0 });
    most.push((await c.listQueues({ prefix: queue })).body.queues[0]?.mostDeliveries);
  }
  expect(most).toEqual([undefined, 2, 3]);
});
