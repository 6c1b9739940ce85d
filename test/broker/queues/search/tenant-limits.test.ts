// tags: nightly-on-postgres-store nightly-on-dynamodb
/** `maxPerTenant`: which deliveries count towards a tenant's limit, and that no race exceeds it. */
import { afterEach, beforeAll, describe, expect, it } from "vitest";
import { RESERVATION_MS } from "../../../../shared/broker/queues/search/tenant-slots.ts";
import { WAITING_BATCHES_PER_STEP } from "../../../../shared/domain/limits.ts";
import type { Client } from "../../../support/http/client.ts";
import type { MessageInput } from "../../../support/http/shapes.ts";
import { type InProcess, type SdkCall, useInProcessService } from "../../../support/in-process.ts";
import { newXid, unique } from "../../../support/names.ts";
import { shareList } from "../../../support/steps/crowd.ts";
import { drain, expectOk, expectRefused, expectXa, newQueue, publishTo, take } from "../../../support/steps/moves.ts";
import { idsOf } from "../../../support/steps/outcomes.ts";
import { jobsOf, takeAll, withTenants } from "../../../support/steps/tenants.ts";
import { timersOn } from "../../../support/steps/timers.ts";

const service = useInProcessService();
const LEASE_SECONDS = 3_600;
let one: InProcess;
let second: InProcess;
let c: Client;
let other: Client;

beforeAll(async () => {
  [one, second] = [await service.process("one"), await service.process("other")];
  [c, other] = [one.client, second.client];
});

afterEach(() => {
  one.onCall = undefined;
  one.aheadMs = 0;
});

const send = async (queue: string, messages: readonly MessageInput[]) => {
  for (let at = 0; at < messages.length; at += 40) expectOk(await c.enqueue(queue, messages.slice(at, at + 40)), 201);
};

const limited = async (maxPerTenant: number | undefined, messages: readonly MessageInput[], more: object = {}) => {
  const queue = await newQueue(c, [], withTenants({ maxPerTenant, leaseSeconds: LEASE_SECONDS, ...more }));
  await send(queue, messages);
  return queue;
};

const change = (queue: string, body: object) => c.call("PATCH", `/queues/${queue}`, { body });
const withKeys = (messages: readonly MessageInput[]) => messages.map((message) => ({ ...message, key: message.body }));
const counts = (deliveries: readonly { readonly tenant?: string | undefined }[]) =>
  Object.fromEntries(
    [...Map.groupBy(deliveries, ({ tenant }) => tenant ?? "-")].map(([name, own]) => [name, own.length]),
  );

const isWriteOfSlot = ({ operation, input }: SdkCall) =>
  /Put|Update/.test(operation) && JSON.stringify(input).includes("SLOTS#");

/** Runs `work` before the nth write of a slot by the first process, counted from 1. */
const beforeSlotWrite = (nth: number, work: () => Promise<unknown>) => {
  let writes = 0;
  one.onCall = async (call, next) => {
    if (isWriteOfSlot(call) && ++writes === nth) await work();
    return next();
  };
};

describe("the setting", () => {
  it.each([
    [{ maxPerTenant: 2 }, "needs a queue that is created with tenants"],
    [withTenants({ maxPerTenant: 0 }), "from 1 to 1000"],
    [withTenants({ maxPerTenant: 1_001 }), "from 1 to 1000"],
  ])("refuses %o, and creates nothing", async (settings, cause) => {
    const queue = unique();
    expect((await c.declare(queue, settings as object)).problem?.detail).toContain(cause);
    expectRefused(await c.call("GET", `/queues/${queue}`), "not-found");
  });

  it("can't be added to a queue without tenants, and a message needs its tenant", async () => {
    const queue = await newQueue(c);
    expect((await change(queue, { maxPerTenant: 1 })).problem?.detail).toContain("created with tenants");
    expect((await c.enqueue(queue, [{ body: "a", maxPerTenant: 1 }])).problem?.detail).toContain("needs a tenant");
    await publishTo(
      c,
      queue,
      jobsOf("a", 3).map((job) => ({ ...job, maxPerTenant: 1 })),
    );
    expect(await take(c, queue, 10)).toHaveLength(3);
  });

  it("can be added, raised, lowered and removed while messages wait", async () => {
    const queue = await limited(undefined, jobsOf("a", 20));
    const takeWith = async (maxPerTenant: number | null) => {
      expectOk(await change(queue, { maxPerTenant }));
      return take(c, queue, 20);
    };
    const running = [...(await takeWith(2)), ...(await takeWith(6))];
    expect(running).toHaveLength(6);
    expect(await takeWith(3)).toEqual([]);
    await c.accept(idsOf(running.slice(0, 3)));
    expect(await take(c, queue, 20)).toEqual([]);
    await c.accept(idsOf(running.slice(3, 4)));
    expect(await take(c, queue, 20)).toHaveLength(1);
    expect(await takeWith(null)).toHaveLength(13);
  });
});

describe("a limit", () => {
  it.each([
    ["share records", (messages: readonly MessageInput[]) => messages],
    ["have keys", withKeys],
  ])("holds for each tenant across lanes and processes, for messages that %s", async (_, shape) => {
    const jobs = [...jobsOf("a", 12), ...jobsOf("b", 12), ...jobsOf("c", 2)];
    const messages = [...shape(jobs.map((job, i) => ({ ...job, priority: i % 10 }))), ...Array(5).fill({ body: "-" })];
    const queue = await limited(3, messages, { partitions: 3, priorities: 3 });

    const got = (await Promise.all([c, other, c, other].map((by) => take(by, queue, 4)))).flat();
    got.push(...(await take(other, queue, 50)));

    expect(counts(got)).toEqual({ a: 3, b: 3, c: 2, "-": 5 });
    expect((await c.stats(queue)).leased).toBe("13");
  });

  const rejectInto = async (deadLetterQueue: string, messages: readonly MessageInput[], settings: object) => {
    const from = await newQueue(c, [], { ...settings, deadLetterQueue });
    await publishTo(c, from, messages);
    while ((await c.stats(from)).available !== "0") expectOk(await c.reject(idsOf(await take(c, from, 100))));
  };

  it("of one tenant doesn't hold back the dead letters of others that share its record", async () => {
    const queue = await limited(1, []);
    await rejectInto(queue, Array.from({ length: 100 }, (_, i) => jobsOf(`t${i}`, 1)).flat(), {});

    expect(await take(c, queue, 100)).toHaveLength(100);
  });

  const ways: Readonly<Record<string, (queue: string, messages: readonly MessageInput[]) => Promise<unknown>>> = {
    "a send": send,
    "a prepared branch": async (queue, messages) => {
      const xid = newXid();
      expectXa(await c.prepare(xid, { enqueue: [{ queue, messages }] }), "XA_OK");
      expectXa(await other.commit(xid), "XA_OK");
    },
    timers: async (queue, messages) => {
      for (const message of messages) expectOk(await timersOn(c, queue).set(message.body, { inSeconds: 1, message }));
      service.wait(2_000);
      await one.runSchedule();
    },
    "dead letters of a queue with tenants": (queue, messages) => rejectInto(queue, messages, withTenants()),
    "dead letters of a plain queue": (queue, messages) => rejectInto(queue, messages, {}),
    "a redrive": async (queue, messages) => {
      const from = await newQueue(c);
      await publishTo(c, from, messages);
      expectOk(await c.call("POST", `/queues/${from}/redrive`, { body: { to: queue } }));
    },
  };

  it.each(Object.entries(ways))("of a message replaces the queue's, by %s", async (_, way) => {
    const queue = await limited(2, []);
    const named = (tenant: string, maxPerTenant: number) => jobsOf(tenant, 5).map((job) => ({ ...job, maxPerTenant }));
    await way(queue, [...named("free", 1), ...named("paid", 4), ...jobsOf("usual", 5)]);

    expect(counts(await take(other, queue, 50))).toEqual({ free: 1, paid: 4, usual: 2 });
  });

  it("of a message needs none of the queue, and a tenant without one costs no slot", async () => {
    const queue = await limited(undefined, jobsOf("b", 3));
    const calls: string[] = [];
    one.onCall = (call, next) => {
      calls.push(JSON.stringify(call.input));
      return next();
    };
    expect(await take(c, queue, 10)).toHaveLength(3);
    expect(calls.join()).not.toContain("SLOTS#");
    await send(
      queue,
      jobsOf("a", 3).map((job) => ({ ...job, maxPerTenant: 2 })),
    );
    expect(await take(c, queue, 10)).toHaveLength(2);
  });

  it("doesn't keep a consumer that settles nothing from taking all messages", async () => {
    expect(await drain(c, await limited(2, jobsOf("a", 7)))).toHaveLength(7);
  });
});

describe("a slot", () => {
  it.each<[string, (ids: readonly string[]) => Promise<unknown>]>([
    ["an accept", (ids) => c.accept(ids)],
    ["a reject", (ids) => c.reject(ids)],
    ["a retry's delay", (ids) => c.release(ids, { delaySeconds: 600 })],
    ["the end of its lease", async () => service.wait(LEASE_SECONDS * 1000)],
  ])("is free after %s", async (_, end) => {
    const queue = await limited(1, jobsOf("a", 3));
    const running = await take(c, queue, 3);
    expect([running.length, await take(other, queue)]).toEqual([1, []]);

    await end(idsOf(running));

    expect(await take(other, queue, 3)).toHaveLength(1);
  });

  it.each(["commit", "rollback"] as const)(
    "stays in use while a branch holds its message, until the %s",
    async (end) => {
      const [queue, xid] = [await limited(1, jobsOf("a", 3)), newXid()];
      expectXa(await c.prepare(xid, { accept: idsOf(await take(c, queue)) }), "XA_OK");
      service.wait(2 * LEASE_SECONDS * 1000);
      expect(await take(other, queue)).toEqual([]);

      expectXa(await c[end](xid), "XA_OK");

      expect(await take(other, queue, 3)).toHaveLength(1);
    },
  );

  it("is counted once for a message that is delivered again", async () => {
    const queue = await limited(20, jobsOf("a", 30));
    await c.release(idsOf(await take(c, queue, 5)));
    expect(await take(c, queue, 5)).toHaveLength(5);

    expect(await take(c, queue, 30)).toHaveLength(15);
  });

  it("stays in use behind many messages that wait", async () => {
    const between = withKeys(jobsOf("a", 20)).map((job) => ({ ...job, delaySeconds: 600 }));
    const queue = await limited(2, [{ body: "first", tenant: "a" }, ...between, ...jobsOf("a", 3)]);

    expect([(await take(c, queue, 5)).length, await take(other, queue)]).toEqual([2, []]);
  });

  it("is not kept for a message whose key is running", async () => {
    const job = { body: "sync", tenant: "a", key: "k" };
    const queue = await limited(2, [job], { priorities: 2 });
    await take(c, queue);
    await send(queue, [{ ...job, priority: 9 }]);
    expect(await take(c, queue)).toEqual([]);
    await send(queue, jobsOf("a", 1));

    expect(await take(other, queue)).toMatchObject([{ body: "a 0" }]);
  });

  describe("whose lease has run out by a fast clock", () => {
    /** The urgent message goes first, so the other one keeps its lease. */
    const lapsed = async () => {
      const queue = await limited(1, jobsOf("a", 1), { priorities: 2 });
      const ids = idsOf(await take(other, queue));
      await send(queue, [{ body: "urgent", tenant: "a", priority: 9 }]);
      one.aheadMs = LEASE_SECONDS * 1000;
      const extend = async () => expectOk(await other.extend(ids, 3 * LEASE_SECONDS)).outcomes[0]?.status;
      return { queue, extend };
    };

    it("is taken, and then the lease can't be extended", async () => {
      const { queue, extend } = await lapsed();
      expect(await take(c, queue)).toMatchObject([{ body: "urgent" }]);
      expect(await extend()).toBe("lease-lost");
    });

    it("is not taken if the lease is extended first, and no delivery is counted", async () => {
      const { queue, extend } = await lapsed();
      beforeSlotWrite(1, async () => expect(await extend()).toBe("extended"));
      expect(await take(c, queue)).toEqual([]);
      expectOk(await change(queue, { maxPerTenant: null }));
      expect(await take(c, queue)).toMatchObject([{ body: "urgent", deliveryCount: 1 }]);
    });
  });

  it.each([
    ["before its reservation", 1, 0],
    ["before it is taken, for longer than its reservation", 2, RESERVATION_MS],
  ])("goes to one consumer if another freezes %s", async (_, nth, frozenMs) => {
    const queue = await limited(1, withKeys(jobsOf("a", 3)));
    const got: unknown[] = [];
    beforeSlotWrite(nth, async () => {
      service.wait(frozenMs);
      got.push(...(await take(other, queue)));
    });

    expect([await take(c, queue), got.length]).toEqual([[], 1]);
    expect((await c.stats(queue)).leased).toBe("1");
  });

  it("stays with a consumer that takes it just before another reserves it", async () => {
    const queue = await limited(1, withKeys(jobsOf("a", 3)));
    const [atReservation, taken] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    let late: ReturnType<typeof take> | undefined;
    second.onCall = async (call, next) => {
      if (isWriteOfSlot(call)) atReservation.resolve();
      if (isWriteOfSlot(call)) await taken.promise;
      return next();
    };
    beforeSlotWrite(2, () => {
      service.wait(RESERVATION_MS);
      late = take(other, queue);
      return atReservation.promise;
    });

    const first = await take(c, queue).finally(taken.resolve);

    expect([first.length, await late]).toEqual([1, []]);
    second.onCall = undefined;
  });
});

describe("a tenant at its limit", () => {
  /** Each of the two partitions for tenants gets a backlog, so that the quiet tenant's job is behind one. */
  const behindBacklogs = async (batches: number) => {
    const queue = await limited(1, withKeys([...jobsOf("a", batches), ...jobsOf("b", batches)]), { partitions: 3 });
    expect(counts(await take(c, queue, 5))).toEqual({ a: 1, b: 1 });
    await send(queue, jobsOf("quiet", 1));
    return queue;
  };

  it("doesn't delay the jobs behind its backlog", async () => {
    expect(counts(await take(c, await behindBacklogs(WAITING_BATCHES_PER_STEP + 200)))).toEqual({ quiet: 1 });
  });

  it("doesn't make a search read all of its flood", async () => {
    const queue = await limited(1, withKeys(jobsOf("a", 400)));
    await take(other, queue);
    const readBy = async () => {
      let batches = 0;
      one.onCall = async (_, next) => {
        const answer = await next();
        // The SDK's answer also has the HTTP response, which is circular.
        batches += JSON.stringify(Object(answer).output ?? answer ?? "").match(/"M#\d/g)?.length ?? 0;
        return answer;
      };
      expect(await take(c, queue)).toEqual([]);
      return batches;
    };
    await readBy();

    expect(await readBy()).toBeLessThan(20);
  });
});

describe("a receive delivers a job that it has leased, and then meets on a page that it has read before", () => {
  it("if the next job of its key has led to it", async () => {
    const queue = await limited(2, [{ body: "first", key: "k", tenant: "a" }], { partitions: 3 });
    let running = await take(c, queue);
    await send(queue, [{ body: "next", key: "k", tenant: "b" }]);
    // One receive in twelve reads both partitions at once, and begins with that of the next job.
    for (let round = 0; round < 100; round++) {
      expectOk(await c.release(idsOf(running), { delaySeconds: 0 }));
      running = await take(c, queue, 2);
      expect(running).toMatchObject([{ body: "first", deliveryCount: round + 2 }]);
    }
  });

  it.each([1, 2])("if a pick list has led to it, with %i in its record", async (count) => {
    // The first tenant fills one partition, so that the others share the second.
    const queue = await limited(3, jobsOf("apart", 40), { partitions: 3 });
    await takeAll(c, queue);
    await send(queue, jobsOf("a", count));
    await send(queue, jobsOf("flood", 30));
    for (const partition of [1, 2]) await shareList(service.store(), queue, service.now, 0, partition);
    expect(counts(await take(c, queue, 10))).toEqual({ a: count, flood: 3 });
  });
});
