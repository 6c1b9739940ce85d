/** One process changes a queue, and another one, which has cached the old settings, is about to drop a message. */
import { beforeAll, describe, expect, it } from "vitest";
import { changeQueue } from "../../../shared/broker/queues/queues.ts";
import type { Client } from "../../support/http/client.ts";
import { type InProcess, useInProcessService } from "../../support/in-process.ts";
import { newXid } from "../../support/names.ts";
import { declared } from "../../support/steps/messages.ts";
import { begin, bodiesOf, expectOk, expectRefused, newQueue, newSession, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { useTable } from "../../support/tables/table.ts";

const service = useInProcessService();
const table = useTable();
let stale: InProcess;
let c: Client;
let operator: Client;

beforeAll(async () => {
  stale = await service.process("stale");
  c = stale.client;
  operator = (await service.process("operator")).client;
});

const change = async (queue: string, settings: object) => expectOk(await operator.changeQueue(queue, settings));

interface Given {
  readonly queue: string;
  readonly ids: readonly string[];
}

/** The message `a` is in its last delivery, for 5 s. */
const inLastDelivery = async (settings: object = {}, fields: object = {}): Promise<Given> => {
  const queue = await newQueue(c, [], { maxDeliveries: 1, ...settings });
  expectOk(await c.enqueue(queue, [{ body: "a", ...fields }]), 201);
  return { queue, ids: idsOf(await take(c, queue, 1, 5)) };
};

const afterLease = (find: (queue: string) => Promise<unknown>) => (given: Given) => {
  service.wait(6_000);
  return find(given.queue);
};

const acquireAndReturn = async (queue: string): Promise<void> => {
  const { deliveries } = expectOk(await c.acquire(queue));
  if (deliveries.length > 0) expectOk(await c.release(idsOf(deliveries), { countDelivery: false }));
};

const ways: Readonly<Record<string, (given: Given) => Promise<unknown>>> = {
  "a release": ({ ids }) => c.release(ids),
  "an acquire": afterLease(acquireAndReturn),
  "the recovery job": afterLease(() => stale.runSchedule()),
};

describe.each(Object.entries(ways))("after the last delivery, %s", (_, drop) => {
  it("uses a dead-letter queue that was added", async () => {
    const [given, dead] = [await inLastDelivery(), await newQueue(operator)];
    await change(given.queue, { deadLetterQueue: dead });
    await drop(given);
    expect(await bodiesOf(operator, dead)).toEqual(["a"]);
  });

  it.each([{}, { group: "g" }])("keeps a message with %j that has got more deliveries", async (fields) => {
    const given = await inLastDelivery({}, fields);
    await change(given.queue, { maxDeliveries: 5 });
    await drop(given);
    expect(await take(operator, given.queue)).toMatchObject([{ body: "a", deliveryCount: 2 }]);
  });

  it("keeps a message whose queue has given up both its limit and its dead-letter queue", async () => {
    const dead = await newQueue(c, ["cached"]);
    const given = await inLastDelivery({ deadLetterQueue: dead });
    await change(given.queue, { maxDeliveries: 0, deadLetterQueue: null });
    await operator.deleteQueue(dead);
    await drop(given);
    expect(await bodiesOf(operator, given.queue)).toEqual(["a"]);
  });
});

it("an acquire delivers a message that has got more deliveries, before later ones", async () => {
  const { queue } = await inLastDelivery();
  await c.enqueue(queue, [{ body: "b" }]);
  await change(queue, { maxDeliveries: 5 });
  service.wait(6_000);
  expect(await take(c, queue)).toMatchObject([{ body: "a" }]);
});

it("an expired message reaches a dead-letter queue that was added", async () => {
  const [queue, dead] = [await newQueue(c, ["a"], { messageTtlSeconds: 5 }), await newQueue(operator)];
  await change(queue, { deadLetterQueue: dead });
  await afterLease(acquireAndReturn)({ queue, ids: [] });
  expect(await bodiesOf(operator, dead)).toEqual(["a"]);
});

describe("a reject", () => {
  it("uses a dead-letter queue that was added", async () => {
    const [{ queue, ids }, dead] = [await inLastDelivery(), await newQueue(operator)];
    await change(queue, { deadLetterQueue: dead });
    expectOk(await c.reject(ids));
    expect(await bodiesOf(operator, dead)).toEqual(["a"]);
  });

  it.each(["reject", "ring"] as const)(
    "uses the successor of a full dead-letter queue with overflow %s",
    async (overflow) => {
      const [full, dead] = [await newQueue(c, ["old"], { maxMessages: 1, overflow }), await newQueue(operator)];
      const { queue, ids } = await inLastDelivery({ deadLetterQueue: full });
      await change(queue, { deadLetterQueue: dead });
      expectOk(await c.reject(ids));
      expect([await bodiesOf(operator, full), await bodiesOf(operator, dead)]).toEqual([["old"], ["a"]]);
    },
  );

  it("drops nothing from a dead-letter queue that is no longer a ring", async () => {
    const dead = await newQueue(c, ["old"], { maxMessages: 1, overflow: "ring" });
    const { ids } = await inLastDelivery({ deadLetterQueue: dead });
    await change(dead, { overflow: "reject" });
    await c.reject(ids);
    expect(await bodiesOf(operator, dead)).toEqual(["old"]);
  });
});

const workFor = (queue: string) => ({ enqueue: [{ queue, messages: [{ body: "new" }] }] });

describe.each([
  ["a send", (queue: string) => c.enqueue(queue, [{ body: "new" }])],
  ["a prepare", (queue: string) => c.prepare(newXid(), workFor(queue))],
  ["a commit in one phase", (queue: string) => c.commit(newXid(), { onePhase: true, ...workFor(queue) })],
] as const)("%s to a full queue", (_, send) => {
  it("drops nothing if that is no longer a ring", async () => {
    const queue = await newQueue(c, ["old"], { maxMessages: 1, overflow: "ring" });
    await change(queue, { overflow: "reject" });
    expectRefused(await send(queue), "resource-limit-exceeded");
    expect(await bodiesOf(operator, queue)).toEqual(["old"]);
  });

  it("moves the expired message of a ring to a dead-letter queue that was added", async () => {
    const queue = await newQueue(c, ["old"], { maxMessages: 1, overflow: "ring", messageTtlSeconds: 5 });
    const dead = await newQueue(operator);
    await change(queue, { deadLetterQueue: dead });
    service.wait(6_000);
    await send(queue);
    expect(await bodiesOf(operator, dead)).toEqual(["old"]);
  });
});

it("a prepare drops nothing from a queue that has stopped being a ring since its branch sent to it", async () => {
  const queue = await newQueue(c, ["old"], { maxMessages: 1, overflow: "ring" });
  const [session, xid] = [await newSession(c), newXid()];
  await (await begin(session, xid)).enqueue(queue, [{ body: "new" }]);
  expectOk(await session.end(xid));
  await change(queue, { overflow: "reject" });
  expectRefused(await c.prepare(xid), "other-outcome");
  expect(await bodiesOf(operator, queue)).toEqual(["old"]);
});

it("settings that were read while a change was announced are not cached", async () => {
  const call = table.call();
  const { name } = await declared(table.call());
  table.around(async (_, send) => {
    table.around((_, later) => later());
    const old = await send();
    await changeQueue(table.call(), name, { leaseSeconds: 99 });
    call.queues.outdate(name);
    return old;
  });
  expect((await call.queues.find(call, name))?.settings.leaseSeconds).toBe(30);
  expect((await call.queues.find(call, name))?.settings.leaseSeconds).toBe(99);
});
