/** What a search may skip behind tenants at their limit, and the order of a key's jobs. The tests choose each job's partition. */
import { describe, expect, it } from "vitest";
import { buildBatch } from "../../../../shared/broker/messages/batches/batches.ts";
import { commitAdded } from "../../../../shared/broker/messages/write-batch.ts";
import { nextDue } from "../../../../shared/broker/push/next-due.ts";
import { changeQueue } from "../../../../shared/broker/queues/queues.ts";
import { acquire } from "../../../../shared/broker/queues/receive/acquire.ts";
import { createPickList } from "../../../../shared/broker/queues/search/new-list.ts";
import { readFront } from "../../../../shared/broker/queues/search/pick-list.ts";
import { endDelays } from "../../../../shared/broker/queues/settle/end-delays.ts";
import { accept, release } from "../../../../shared/broker/queues/settle/settle.ts";
import type { Delivered } from "../../../../shared/domain/delivery.ts";
import { PARTITION_NUMBERS_OF_A_LANE } from "../../../../shared/domain/lanes.ts";
import { KEY_RECHECK_MS } from "../../../../shared/domain/limits.ts";
import type { Properties } from "../../../../shared/domain/message.ts";
import { type Queue, type QueueSettings, wireSequence } from "../../../../shared/domain/queue.ts";
import { GAPS_SETTLE_MS, MAX_QUIET_MS } from "../../../../shared/domain/quiet-list.ts";
import { putNewBatch } from "../../../../shared/records/batch.ts";
import { readTenantSpans } from "../../../../shared/records/delay-index.ts";
import { putDelivered } from "../../../../shared/records/group.ts";
import { delayIndexKey, pickListKey } from "../../../../shared/records/keys.ts";
import { countEnqueued, positionFrom } from "../../../../shared/records/queue.ts";
import { answered } from "../../../support/steps/branches.ts";
import { declared, messageOf, put } from "../../../support/steps/messages.ts";
import { useTable } from "../../../support/tables/table.ts";

const table = useTable();
const outside = { session: undefined, xid: undefined };
const push = { target: { function: "f" }, concurrency: 1, batchSize: 1, timeoutSeconds: 30, paused: false };
const URGENT = PARTITION_NUMBERS_OF_A_LANE;

const limited = (more: Partial<QueueSettings> = {}) =>
  declared(table.call(), { tenants: true, partitions: 3, maxPerTenant: 1, leaseSeconds: 3_600, ...more });

const job = (queue: Queue, tenant: string, more: Partial<Properties> = {}, partition = 1) =>
  put(table.call(), queue, [messageOf(tenant, { tenant, ...more })], partition);

/** The tenants take turns. */
const flood = async (queue: Queue, tenants: string, length: number, partition = 1) => {
  for (let i = 0; i < length; i++) await job(queue, tenants.charAt(i % tenants.length), {}, partition);
};

const receive = async ({ name }: Queue, maxMessages = 10, call = table.call()) =>
  answered(await acquire(call, { queue: name, maxMessages, waitSeconds: 0, settle: "explicit", ...outside }));
const bodiesOf = (all: readonly Delivered[]) => all.map(({ message }) => Buffer.from(message.body).toString());
const bodies = async (...given: Parameters<typeof receive>) => bodiesOf(await receive(...given));
const settling = (all: readonly Delivered[]) => ({
  deliveries: all.map(({ batch, index, lease }) => ({ batch, index, token: lease?.token ?? "" })),
  ...outside,
});
const finish = (all: readonly Delivered[]) => accept(table.call(), settling(all));
const fail = (all: readonly Delivered[], seconds: number) => release(table.call(), settling(all), seconds, undefined);

const costOfNothing = async (queue: Queue, call = table.call()) => {
  expect(await bodies(queue, 1, call)).toEqual([]);
  return call.store.receipt.rru;
};

/** Three partitions, the settings, the counters, and the slots of two tenants. */
const CHEAP = 15;

/** Allocates a position, as an enqueue does before it freezes. */
const lateBatch = async (queue: Queue, properties: Partial<Properties>, partition = 1) => {
  const call = table.call();
  const counted = await call.store.incrementCounter(countEnqueued({ ...queue, partition }, 1));
  return buildBatch(
    call,
    queue,
    partition,
    positionFrom(counted ?? {}, 1),
    [messageOf("late", properties)],
    call.now(),
  );
};

describe("a flood at its limit", () => {
  it("hides no job, and costs as much at any length", async () => {
    const costs = [];
    for (const length of [50, 1_500]) {
      const queue = await limited();
      await flood(queue, "ab", length);
      expect(await bodies(queue, 2)).toEqual(["a", "b"]);
      await job(queue, "quiet");
      const quiet = await receive(queue);
      expect(bodiesOf(quiet)).toEqual(["quiet"]);
      await finish(quiet);
      costs.push(await costOfNothing(queue));
    }
    expect(Math.max(...costs)).toBeLessThanOrEqual(CHEAP);
  });

  it("is read again as soon as one of its tenants has a free slot", async () => {
    const queue = await limited();
    await flood(queue, "a", 40);
    await flood(queue, "ba", 40);
    const running = await receive(queue);
    await receive(queue);
    await finish(running.slice(1));
    expect(await bodies(queue)).toEqual(["b"]);
  });

  it("is read only once after one of its tenants has finished", async () => {
    const queue = await limited();
    await flood(queue, "abb", 3);
    await flood(queue, "a", 400);
    await finish((await receive(queue)).slice(1));
    await finish(await receive(queue));
    await receive(queue);
    expect(await costOfNothing(queue)).toBeLessThanOrEqual(CHEAP);
  });

  it("follows a change of the queue's limit, and the limits of its own jobs", async () => {
    const queue = await limited();
    for (let i = 0; i < 40; i++) await job(queue, "a", { maxPerTenant: 1 });
    await flood(queue, "a", 40);
    expect(await bodies(queue)).toEqual(["a"]);
    answered(await changeQueue(table.call(), queue.name, { maxPerTenant: 3 }));
    expect(await bodies(queue)).toEqual(["a", "a"]);
  });

  it.each([1, 5])("keeps no pick list alive for a lone consumer, with a limit of %i", async (maxPerTenant) => {
    const queue = await limited({ maxPerTenant });
    await flood(queue, "ab", 300);
    expect(await bodies(queue, 20)).toHaveLength(2 * maxPerTenant);
    const { reader } = await readFront(table.call(), queue, { ...queue, partition: 1 }, 4);
    expect((await createPickList(table.call(), reader, undefined)).picks).not.toEqual([]);
    const costs = [];
    for (let polls = 0; polls < 15; polls++) {
      table.wait(500);
      costs.push(await costOfNothing(queue));
    }
    expect(Math.max(...costs.slice(-4))).toBeLessThanOrEqual(CHEAP + 2 * (maxPerTenant - 1));
  });

  it("gets no pick list because of the delayed jobs in it", async () => {
    const queue = await limited();
    for (let i = 0; i < 110; i++) {
      await flood(queue, "ab", 2);
      await job(queue, "c", { delaySeconds: 900 });
    }
    expect(await bodies(queue)).toEqual(["a", "b"]);
    expect(await table.call().store.read(pickListKey({ ...queue, partition: 1 }))).toBeUndefined();
  });

  it("leaves no span when it is over", async () => {
    const queue = await limited();
    const spans = async () => readTenantSpans(await table.call().store.read(delayIndexKey({ ...queue, partition: 1 })));
    await job(queue, "later", { delaySeconds: 4 });
    await flood(queue, "a", 30);
    await finish(await receive(queue));
    expect(await spans()).toHaveLength(1);
    for (let i = 0; i < 30; i++) await finish(await receive(queue));
    expect(await spans()).toEqual([]);
  });

  it("is due for push when the lease of a skipped job ends", async () => {
    const queue = await limited({ push, leaseSeconds: 50 });
    for (let i = 0; i < 40; i++) await job(queue, "other", { delaySeconds: 3_600 });
    await flood(queue, "a", 400);
    const [running] = await receive(queue, 1);
    await receive(queue);
    const call = table.call();
    expect(await nextDue(call, queue.name)).toBe(running?.lease?.expiresAtMs);
    expect(call.store.receipt.rru).toBeLessThanOrEqual(CHEAP);
  });
});

describe("a delayed job amid a flood", () => {
  const amidFlood = async () => {
    const queue = await limited({ push });
    await flood(queue, "a", 400);
    await receive(queue);
    await flood(queue, "a", 10);
    const { key } = await job(queue, "later", { delaySeconds: 50 });
    await flood(queue, "a", 10);
    expect(await bodies(queue)).toEqual([]);
    return { queue, sequence: wireSequence(queue, key) };
  };

  it("starts at its time", async () => {
    const { queue } = await amidFlood();
    expect(await nextDue(table.call(), queue.name)).toBe(table.call().now() + 50_000);
    table.wait(50_000);
    expect(await bodies(queue)).toEqual(["later"]);
  });

  it("starts when its delay is ended, and the rest of the flood is not read again", async () => {
    const { queue, sequence } = await amidFlood();
    const operator = table.call();
    expect(await endDelays(operator, queue.name, [sequence])).toBe(1);
    const call = table.call();
    expect(await bodies(queue, 1, call)).toEqual(["later"]);
    expect(call.store.receipt.rru).toBeLessThanOrEqual(CHEAP);
  });
});

describe("an empty position amid a flood", () => {
  const overtaken = async (ms: number, properties: Partial<Properties> = { tenant: "b" }, partition = 1) => {
    const queue = await limited();
    await flood(queue, "a", 40, partition);
    const late = await lateBatch(queue, properties, partition);
    await flood(queue, "a", 40, partition);
    // An old batch behind the gap proves nothing, because its enqueue may have stalled before the gap was allocated.
    table.wait(GAPS_SETTLE_MS);
    expect(await bodies(queue)).toEqual(["a"]);
    table.wait(ms);
    expect(await bodies(queue)).toEqual([]);
    return { queue, late };
  };

  it("is read until 15 s after a search has first seen it", async () => {
    const { queue, late } = await overtaken(GAPS_SETTLE_MS - 1);
    await table.call().store.commit([putNewBatch(late)]);
    expect(await bodies(queue)).toEqual(["late"]);
  });

  it("is read again after a slow enqueue", async () => {
    const { queue, late } = await overtaken(GAPS_SETTLE_MS);
    await commitAdded(table.call(), [late], [], []);
    expect(await bodies(queue)).toEqual(["late"]);
  });

  it("is skipped only for a while if that enqueue dies", async () => {
    const { queue, late } = await overtaken(GAPS_SETTLE_MS);
    await table.call().store.commit([putNewBatch(late)]);
    expect(await bodies(queue)).toEqual([]);
    table.wait(MAX_QUIET_MS);
    expect(await bodies(queue)).toEqual(["late"]);
  });

  it("is never skipped in the partition of the groups", async () => {
    const { queue, late } = await overtaken(GAPS_SETTLE_MS, { group: "g" }, 0);
    await table.call().store.commit([putNewBatch(late)]);
    await put(table.call(), queue, [messageOf("next", { group: "g" })]);
    expect(await bodies(queue)).toEqual(["late"]);
  });
});

const keyed = (queue: Queue, body: string, partition: number, key = "k") =>
  put(table.call(), queue, [messageOf(body, { key, group: key, tenant: key })], partition);

describe.each([
  ["another tenant's partition", { tenants: true, partitions: 3 }, 1, 2],
  ["a higher lane", { priorities: 2 }, 0, URGENT],
  ["a lower lane", { priorities: 2 }, URGENT, 0],
  ["a higher lane with tenants", { priorities: 2, tenants: true, partitions: 3, maxPerTenant: 2 }, 1, URGENT + 2],
] as const)("a key's next job in %s", (_, settings, first, second) => {
  const behindRetries = async (length: number) => {
    const queue = await declared(table.call(), { ...settings, push });
    for (let i = 0; i < length; i++) await keyed(queue, "old", first, `k${i}`);
    const failed = await receive(queue, length);
    await fail(failed, 50);
    for (let i = 0; i < length; i++) await keyed(queue, "new", second, `k${i}`);
    return { queue, sequences: failed.map(({ sequence }) => sequence) };
  };

  it("waits for the retry, also for push", async () => {
    const { queue } = await behindRetries(1);
    expect(await bodies(queue)).toEqual([]);
    expect(await nextDue(table.call(), queue.name)).toBe(table.call().now() + 50_000);
    table.wait(50_000);
    expect(await nextDue(table.call(), queue.name)).toBe(table.call().now());
    const retried = await receive(queue);
    expect(bodiesOf(retried)).toEqual(["old"]);
    await finish(retried);
    expect(await bodies(queue)).toEqual(["new"]);
  });

  it("is not checked by each search if there are many, but soon after its retry was ended early", async () => {
    const { queue, sequences } = await behindRetries(90);
    const { queues, memory } = table.call();
    const inProcess = () => ({ ...table.call(), queues, memory });
    const atFirst = await costOfNothing(queue, inProcess());
    expect(await costOfNothing(queue, inProcess())).toBeLessThan(atFirst / 3);
    await endDelays(table.call(), queue.name, sequences.slice(-1));
    await finish(await receive(queue));
    table.wait(KEY_RECHECK_MS);
    expect(await bodies(queue, 10, inProcess())).toEqual(["new"]);
  });

  it("gives its turn to the retry, so that a search need not pass all such jobs", async () => {
    const { queue } = await behindRetries(90);
    table.wait(50_000);
    const call = table.call();
    expect(await bodies(queue, 1, call)).toEqual(["old"]);
    expect(call.store.receipt.rru).toBeLessThan(25);
  });
});

describe("a key is not held back", () => {
  it("by a job that lies behind it, and waits for it", async () => {
    const queue = await declared(table.call());
    const late = await lateBatch(queue, { key: "k", group: "k" }, 0);
    await keyed(queue, "overtaking", 0);
    await fail(await receive(queue), 50);
    await table.call().store.commit([putNewBatch(late)]);
    expect(await bodies(queue)).toEqual(["late"]);
  });

  it("by another key's job that has the same position after a restore", async () => {
    const queue = await limited();
    const other = await job(queue, "other", { key: "other", group: "other", delaySeconds: 50 });
    await table
      .call()
      .store.commit([putDelivered(queue, "k", undefined, [{ batch: other.key, index: 0 }], Date.now())]);
    await keyed(queue, "own", 2);
    expect(await bodies(queue)).toEqual(["own"]);
  });
});
