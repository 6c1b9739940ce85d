/** By default, and with `backoff`, the service chooses the delay of each message that a release or a rollback returns. */
import { afterEach, beforeAll, describe, expect, it, vi } from "vitest";
import type { Client } from "../../support/http/client.ts";
import { type InProcess, useInProcessService } from "../../support/in-process.ts";
import { newXid } from "../../support/names.ts";
import { declaredQueue, takeAtAttempts } from "../../support/steps/backoff.ts";
import {
  begin,
  bodiesOf,
  countsOf,
  drain,
  enqueueBodies,
  expectOk,
  expectRefused,
  expectXa,
  newQueue,
  newSession,
  take,
} from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { beginRound, packBody, packXids, takeAhead } from "../../support/steps/packs.ts";
import { delayedOn } from "../../support/steps/times.ts";

const service = useInProcessService();
let one: InProcess;
let c: Client;
beforeAll(async () => {
  one = await service.process("one");
  c = one.client;
});
afterEach(() => {
  vi.restoreAllMocks();
  one.onCall = undefined;
});

type Options = { backoff?: boolean; delaySeconds?: number; countDelivery?: boolean; reason?: string };

const rollBack = async (ids: string[], options: Options, more = {}): Promise<void> => {
  const xid = newXid();
  expectXa(await c.prepare(xid, { accept: ids, ...more }), "XA_OK");
  expectXa(await c.rollback(xid, options), "XA_OK");
};

const ways: Record<string, (ids: string[], options: Options) => Promise<unknown>> = {
  "a release": async (ids, options) => expectOk(await c.release(ids, options)),
  "an asynchronous release": async (ids, options) => {
    expectOk(await (await newSession(c)).with({ prefersAsync: true }).release(ids, options), 202);
    await one.runWorker();
  },
  "a rollback": rollBack,
  "the rollback of an open branch": async (ids, options) => {
    const [session, xid] = [await newSession(c), newXid()];
    expectOk(await (await begin(session, xid)).accept(ids));
    expectXa(await session.end(xid), "XA_OK");
    expectXa(await c.rollback(xid, options), "XA_OK");
  },
  "a rollback in steps": async (ids, options) => {
    const messages = Array.from({ length: 100 }, (_, i) => ({ body: "never", group: `g${i}` }));
    await rollBack(ids, options, { enqueue: [{ queue: await newQueue(c), messages }], inSteps: true });
  },
  "the rollbacks of a pack's parts": async (ids, options) => {
    const { xid, parts } = packXids(ids.length);
    expectXa(await c.prepare(xid, packBody(ids.map((accept) => ({ accept })))), "XA_OK");
    for (const part of parts) expectXa(await c.rollback(part, options), "XA_OK");
  },
};

/** The delays that `work` gives, in seconds by body. The clock stands still while it runs, and each random number is `drawn`. */
async function delaysAfter(queues: string[], work: () => Promise<unknown>, drawn = 0) {
  const nowMs = service.now();
  vi.spyOn(Date, "now").mockReturnValue(nowMs);
  vi.spyOn(Math, "random").mockReturnValue(drawn);
  await work();
  const times = await Promise.all(queues.map((queue) => delayedOn(c, queue)));
  vi.restoreAllMocks();
  return times.map((of) => Object.fromEntries(Object.entries(of).map(([body, ms]) => [body, (ms - nowMs) / 1_000])));
}

describe.each(Object.entries(ways))("%s with backoff", (_, giveBack) => {
  it("delays each message by its own attempt", async () => {
    const [declared, plain] = [await declaredQueue(c), await newQueue(c)];
    const ids = [...(await takeAtAttempts(c, declared, [4, 1, 10, 14])), ...(await takeAtAttempts(c, plain, [10, 2]))];
    expect(await delaysAfter([declared, plain], () => giveBack(ids, { backoff: true }))).toEqual([
      { 1: 1, 4: 8, 10: 512, 14: 3_600 },
      { 2: 2, 10: 512 },
    ]);
    service.wait(3_601_000);
    expect((await take(c, declared, 4)).map(({ deliveryCount }) => deliveryCount)).toEqual([5, 2, 11, 15]);
  });

  it("has jitter, takes delaySeconds as the shortest delay, and can leave the deliveries uncounted", async () => {
    const queue = await declaredQueue(c);
    const ids = await takeAtAttempts(c, queue, [1, 7, 8]);
    const options = { backoff: true, delaySeconds: 50, countDelivery: false };
    expect(await delaysAfter([queue], () => giveBack(ids, options), 0.999)).toEqual([{ 1: 50, 7: 50, 8: 96 }]);
    service.wait(97_000);
    expect((await take(c, queue, 3)).map(({ deliveryCount }) => deliveryCount)).toEqual([1, 7, 8]);
  });

  it("makes a dead letter of a last attempt at once", async () => {
    const queue = await declaredQueue(c, { maxDeliveries: 2 });
    await giveBack(await takeAtAttempts(c, queue, [1, 2]), { backoff: true, reason: "no milk" });
    expect(await drain(c, `${queue}.dead-letters`)).toMatchObject([{ body: "2", deadLetter: { note: "no milk" } }]);
  });

  it("is off if it is false", async () => {
    const queue = await declaredQueue(c);
    await giveBack(await takeAtAttempts(c, queue, [1, 3]), { backoff: false });
    expect(await bodiesOf(c, queue)).toEqual(["1", "3"]);
  });
});

const inBranch = async (ids: string[], groups = 0, settings = {}) => {
  const [session, xid] = [await newSession(c), newXid()];
  const work = await begin(session, xid);
  expectOk(await work.accept(ids));
  const messages = Array.from({ length: groups }, (_, i) => ({ body: "never", group: `g${i}` }));
  if (groups > 0) expectOk(await work.enqueue(await newQueue(c, [], settings), messages), 201);
  return { session, xid, work };
};

const endAsFailed = (groups: number) => async (ids: string[]) => {
  const { session, xid } = await inBranch(ids, groups);
  expectXa(await session.end(xid, { fail: true }), "XA_RBROLLBACK");
};

const meetFullQueue = (finish: (xid: string) => ReturnType<Client["prepare"]>) => async (ids: string[]) => {
  const { session, xid } = await inBranch(ids, 2, { maxMessages: 1 });
  expectXa(await session.end(xid), "XA_OK");
  expect((await finish(xid)).problem).toMatchObject({ xa: "XA_RBROLLBACK" });
};

/** These can't name a delay. */
const failures: typeof ways = {
  "an end with fail": endAsFailed(0),
  "an end with fail of a large branch": endAsFailed(100),
  "a prepare that meets a full queue": meetFullQueue((xid) => c.prepare(xid)),
  "a one-phase commit that meets a full queue": meetFullQueue((xid) => c.commit(xid, { onePhase: true })),
  "a lost accept": async (ids) => {
    const lost = idsOf(await take(c, await newQueue(c, ["lost"])));
    expectOk(await c.accept(lost));
    expectRefused(await (await inBranch(ids)).work.accept(lost), "delivery-lost");
  },
};

describe("without a delay", () => {
  it.each(Object.entries({ ...ways, ...failures }))("%s pauses after each failure but the first", async (_, fail) => {
    const queue = await declaredQueue(c);
    const ids = await takeAtAttempts(c, queue, [4, 1, 2, 14]);
    expect(await delaysAfter([queue], () => fail(ids, {}))).toEqual([{ 2: 2, 4: 8, 14: 3_600 }]);
    expect(await take(c, queue)).toMatchObject([{ body: "1", deliveryCount: 2 }]);
  });

  describe.each([{ delaySeconds: 0 }, { countDelivery: false }])("but with %j", (options) => {
    it.each(Object.entries(ways))("%s makes no pause", async (_, giveBack) => {
      const queue = await declaredQueue(c);
      await giveBack(await takeAtAttempts(c, queue, [8, 9]), options);
      expect(await bodiesOf(c, queue)).toEqual(["8", "9"]);
    });
  });

  it("the branch of a session that has ended makes no pause, as its leases don't", async () => {
    const queue = await declaredQueue(c);
    const { session } = await inBranch(await takeAtAttempts(c, queue, [8]));
    expectOk(await c.attach(String(session.context.session)));
    expect(await bodiesOf(c, queue)).toEqual(["8"]);
  });

  it("a message that pauses holds up its group, and no other message", async () => {
    const queue = await declaredQueue(c);
    const ids = await takeAtAttempts(c, queue, [9], "g");
    expectOk(await c.enqueue(queue, [{ body: "next", group: "g" }, { body: "other" }]), 201);
    await rollBack(ids, {});
    expect(await drain(c, queue)).toMatchObject([{ body: "other" }]);
    service.wait(257_000);
    expect(await drain(c, queue)).toMatchObject([{ body: "9" }, { body: "next" }]);
  });
});

it("a rollback gives 99 messages of a batch another delay than its first, and they can be settled later", async () => {
  const queue = await declaredQueue(c);
  const ids = await takeAtAttempts(c, queue, [1, ...Array(99).fill(7)]);
  expect(await delaysAfter([queue], () => rollBack(ids, { backoff: true }))).toEqual([{ 1: 1, 7: 64 }]);
  service.wait(65_000);
  for (const count of [1, 5, 94]) expectOk(await c.accept(idsOf(await take(c, queue, count))));
  expect(await countsOf(c, queue)).toEqual({ available: 0, leased: 0, held: 0 });
});

it("a rollback releases a hold that its read has not shown yet", async () => {
  const [queue, xid] = [await newQueue(c, ["a"]), newXid()];
  const accept = idsOf(await take(c, queue));
  // The process would otherwise remember the batch, and not read it.
  await one.restart();
  let beforeHold: object | undefined;
  one.onCall = async (call, next) => {
    if (!/Get/.test(call.operation) || !JSON.stringify(call.input).includes(`QUEUE#${queue}#`)) return next();
    beforeHold ??= await next();
    return beforeHold;
  };
  expectXa(await c.prepare(xid, { accept }), "XA_OK");
  expect(beforeHold).toBeDefined();
  const { onCall } = one;
  await one.restart();
  one.onCall = onCall;
  expectXa(await c.rollback(xid, { backoff: true }), "XA_OK");
  one.onCall = undefined;
  service.wait(1_100);
  expect(await bodiesOf(c, queue)).toEqual(["a"]);
});

it("a delivery that is ahead gets the delay of its deliveryCount", async () => {
  const queue = await declaredQueue(c);
  expectOk(await c.release(await takeAtAttempts(c, queue, [2, 3]), { delaySeconds: 0 }));
  const taken = await takeAhead(c, queue);
  expect(taken.at(-1)).toMatchObject({ ahead: true, deliveryCount: 4 });
  expect(await delaysAfter([queue], () => c.release(idsOf(taken), { backoff: true }))).toEqual([{ 2: 4, 3: 8 }]);
});

it("the part of an early pack gets its lease back, and a delay only if it is uncounted", async () => {
  const queue = await declaredQueue(c);
  await enqueueBodies(c, queue, ["a", "b"]);
  const round = await beginRound(c, queue);
  const delays = await delaysAfter([queue], async () => {
    expectXa(await c.rollback(round.job(0).xid, { backoff: true }), "XA_OK");
    expectXa(await c.rollback(round.job(1).xid, { backoff: true, countDelivery: false }), "XA_OK");
  });
  expect(delays).toEqual([{ b: 1 }]);
  expect(expectOk(await c.accept([round.job(0).id])).outcomes).toMatchObject([{ status: "accepted" }]);
});

it("costs a rollback one more read, and a release nothing", async () => {
  const calls = async (way: string, options: Options): Promise<number> => {
    const ids = idsOf(await take(c, await newQueue(c, ["a"])));
    let count = 0;
    one.onCall = (_, next) => {
      count++;
      return next();
    };
    await ways[way]?.(ids, options);
    return count;
  };
  expect(await calls("a release", { backoff: true })).toBe(await calls("a release", { delaySeconds: 1 }));
  expect(await calls("a rollback", { backoff: true })).toBe((await calls("a rollback", { delaySeconds: 1 })) + 1);
});

it("is named as a feature, and must be true or false", async () => {
  const answer = await c.call("POST", `/dtx/${newXid()}/rollback`, { body: { backoff: 5 } });
  expectRefused(answer, "invalid-argument");
  expect(answer.headers.get("cairn-features")?.split(", ")).toContain("backoff");
});

it("each delivery tells the handler's time limit", async () => {
  const queue = await declaredQueue(c);
  await enqueueBodies(c, queue, ["a"]);
  expect((await take(c, queue))[0]?.declared).toEqual({ maxDeliveries: 20, handlerTimeoutSeconds: 900 });
  expect((await take(c, await newQueue(c, ["a"])))[0]?.declared).toEqual({
    maxDeliveries: 0,
    handlerTimeoutSeconds: 900,
  });
});
