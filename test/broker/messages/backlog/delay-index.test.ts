import * as fc from "fast-check";
import { describe, expect, it, vi } from "vitest";
import { sweepQueue } from "../../../../shared/broker/messages/sweep.ts";
import { changeQueue } from "../../../../shared/broker/queues/queues.ts";
import { acquire } from "../../../../shared/broker/queues/receive/acquire.ts";
import { repairCounters } from "../../../../shared/broker/queues/repair-counters.ts";
import { readFront } from "../../../../shared/broker/queues/search/pick-list.ts";
import { endDelays } from "../../../../shared/broker/queues/settle/end-delays.ts";
import { purge } from "../../../../shared/broker/queues/settle/purge.ts";
import { release } from "../../../../shared/broker/queues/settle/settle.ts";
import { submitMessages } from "../../../../shared/broker/send/submit.ts";
import type { Message, Properties } from "../../../../shared/domain/message.ts";
import type { Queue } from "../../../../shared/domain/queue.ts";
import { readSpans } from "../../../../shared/records/delay-index.ts";
import { delayIndexKey, spanGroupsKey } from "../../../../shared/records/keys.ts";
import { remove } from "../../../../shared/records/write.ts";
import { answered } from "../../../support/steps/branches.ts";
import { bodiesOn, declared, messageOf, put, take } from "../../../support/steps/messages.ts";
import { isFull } from "../../../support/suite/size.ts";
import { useTable } from "../../../support/tables/table.ts";

const table = useTable();

const nobody = { session: undefined, xid: undefined };
const DAY = 86_400;

const send = async ({ name }: Queue, ...messages: readonly Message[]): Promise<void> => {
  answered(await submitMessages(table.call(), { request: { kind: "enqueue", queue: name }, messages, ...nobody }));
};

const receive = async ({ name }: Queue, call = table.call()): Promise<readonly string[]> => {
  const delivered = await acquire(call, { queue: name, maxMessages: 1, waitSeconds: 0, settle: "none", ...nobody });
  return answered(delivered).map(({ message }) => Buffer.from(message.body).toString());
};

/** Each has a group, and so a record of its own. */
const reminders = (length: number, prefix = "user", more: Partial<Properties> = {}): readonly Message[] =>
  Array.from({ length }, (_, i) => messageOf(`${prefix}${i}`, { delaySeconds: DAY, group: `${prefix}${i}`, ...more }));

const spansOf = async (queue: Queue) =>
  readSpans(await table.call().store.read(delayIndexKey({ ...queue, partition: 0 })));

/** Two of the reads are those of the settings. */
const expectCheapSearch = async (queue: Queue): Promise<void> => {
  const call = table.call();
  expect(await receive(queue, call)).toEqual([]);
  expect(call.store.receipt.rru).toBeLessThanOrEqual(5);
};

describe("delayed messages are not read", () => {
  it.each([1, 50, 500])("by the first consumer, or by a sweep, if they were sent %i a call", async (perCall) => {
    const queue = await declared(table.call());
    for (let i = 0; i < 1_000; i += perCall) await send(queue, ...reminders(perCall, `${i}-`));
    await expectCheapSearch(queue);
    const call = table.call();
    await sweepQueue(call, queue);
    expect(call.store.receipt.rru).toBeLessThanOrEqual(3);
  });

  it("again if they were stored without an index", async () => {
    const queue = await declared(table.call());
    for (const message of reminders(600)) await put(table.call(), queue, [message]);
    await receive(queue);
    table.wait(11_000);
    await expectCheapSearch(queue);
  });

  it("after one of them was delivered, at its time and before later messages", async () => {
    const queue = await declared(table.call());
    await send(queue, ...reminders(40), messageOf("due", { delaySeconds: 100 }), ...reminders(400, "other"));
    table.wait(99_999);
    await expectCheapSearch(queue);
    await send(queue, messageOf("later"));
    table.wait(1);
    expect([await receive(queue), await receive(queue), await receive(queue)]).toEqual([["due"], ["later"], []]);
    table.wait(11_000);
    await expectCheapSearch(queue);
  });
});

describe("a delayed message that consumers skip", () => {
  it.each(["as it is", "after the queue has grown", "without the record of the groups"])(
    "holds back its group, and no other: %s",
    async (when) => {
      const call = table.call();
      const queue = await declared(call);
      await send(queue, ...reminders(40), ...reminders(1, "due", { delaySeconds: 100 }));
      const [span] = await spansOf(queue);
      expect(span?.batches).toBe(41);
      if (when.endsWith("grown")) answered(await changeQueue(call, queue.name, { partitions: 4 }));
      if (when.startsWith("without")) await call.store.commit([remove(spanGroupsKey(span?.groupsId ?? ""))]);
      await send(queue, messageOf("second", { group: "due0" }), messageOf("free", { group: "other" }));
      expect([await receive(queue), await receive(queue)]).toEqual([["free"], []]);
      table.wait(100_000);
      expect([await receive(queue), await receive(queue)]).toEqual([["due0"], ["second"]]);
    },
  );

  it("stays before its group when it becomes due while consumers share a list", async () => {
    const call = table.call();
    const queue = await declared(call);
    await send(queue, ...reminders(40, "due", { delaySeconds: 10 }));
    for (let i = 0; i < 120; i++) await take(call, await put(call, queue, ["leased"]));
    table.wait(9_990);
    expect(await receive(queue)).toEqual([]);
    await send(queue, messageOf("second", { group: "due30" }));
    table.wait(10);
    expect(await receive(queue)).toEqual([]);
    table.wait(200);
    expect(await receive(queue)).toEqual(["due0"]);
  });

  it.each(["its time to live", "a lower maxDeliveries"])("is dead-lettered during its delay by %s", async (cause) => {
    const call = table.call();
    const dead = await declared(call);
    const queue = await declared(call, { deadLetterQueue: dead.name, messageTtlSeconds: 100 });
    for (let i = 0; i < 20; i++) {
      const deliveries = await take(call, await put(call, queue, ["retried"]));
      await release(call, { deliveries, ...nobody }, 600, undefined);
    }
    await receive(queue);
    expect(await spansOf(queue)).toMatchObject([{ batches: 20 }]);
    if (cause === "its time to live") table.wait(100_000);
    else answered(await changeQueue(call, queue.name, { maxDeliveries: 1 }));
    await receive(queue);
    expect(await bodiesOn(call, dead)).toHaveLength(20);
  });
});

it("the repair of a backup or a replica deletes the index", async () => {
  const queue = await declared(table.call());
  await send(queue, ...reminders(40));
  expect(await spansOf(queue)).toHaveLength(1);
  await repairCounters(table.call().store);
  expect(await spansOf(queue)).toEqual([]);
});

it("a consumer gets the oldest message that is due and first in its group, whatever the index skips", async () => {
  const step = fc.record({
    messages: fc.constantFrom(1, 3, 20),
    delaySeconds: fc.constantFrom(0, 30, 200, 500, DAY),
    firstGroup: fc.option(fc.nat(60), { freq: 3 }),
    waitSeconds: fc.constantFrom(0, 20, 70),
    receives: fc.nat(25),
  });
  let indexed = 0;
  const property = fc.property(fc.array(step, { minLength: 12, maxLength: 12 }), async (steps) => {
    const { now } = table.call();
    const queue = await declared(table.call());
    let waiting: { body: string; group: string | undefined; dueAtMs: number }[] = [];
    for (const [number, { messages, delaySeconds, firstGroup, waitSeconds, receives }] of steps.entries()) {
      // Behind 100 batches consumers share a list, which may lag.
      for (let i = 0; i < messages && waiting.length < 99; i++) {
        const [body, group] = [`${number}.${i}`, firstGroup === null ? undefined : `g${firstGroup + i}`];
        await send(queue, messageOf(body, { delaySeconds, ...(group !== undefined && { group }) }));
        waiting.push({ body, group, dueAtMs: now() + delaySeconds * 1000 });
      }
      table.wait(waitSeconds * 1000);
      for (let i = 0; i < receives; i++) {
        const next = waiting.find(
          (one) =>
            one.dueAtMs <= now() &&
            (one.group === undefined || one === waiting.find(({ group }) => group === one.group)),
        );
        expect(await receive(queue)).toEqual(next === undefined ? [] : [next.body]);
        if (next === undefined) break;
        waiting = waiting.filter((one) => one !== next);
      }
      indexed += (await spansOf(queue)).length;
    }
  });
  await fc.assert(property, { numRuns: isFull ? 20 : 8 });
  expect(indexed).toBeGreaterThan(0);
});

describe.each([
  [
    "ends",
    (queue: Queue, sequences: string[], call = table.call()) => endDelays(call, queue.name, sequences),
    ["user0"],
  ],
  [
    "is purged",
    (queue: Queue, sequences: string[], call = table.call()) => purge(call, queue.name, sequences, ["delayed"]),
    [],
  ],
])("a delay that %s early", (_, change, first) => {
  const drained = async (queue: Queue) => [...(await receive(queue)), ...(await receive(queue))];

  it("does not hold back its group, and the others are skipped again", async () => {
    const queue = await declared(table.call());
    await send(queue, ...reminders(400), messageOf("next", { group: "user0" }));
    expect(await drained(queue)).toEqual([]);
    await change(queue, ["0"]);
    expect(await drained(queue)).toEqual([...first, "next"]);
    table.wait(11_000);
    await receive(queue);
    table.wait(11_000);
    await expectCheapSearch(queue);
  });

  it.each(["no index", "an empty index"])("is not indexed by a search that had read it, and %s", async (before) => {
    const call = table.call();
    const queue = await declared(call);
    for (const message of [...reminders(20), messageOf("next", { group: "user0" })]) await put(call, queue, [message]);
    if (before !== "no index") await purge(call, queue.name, ["19"], ["delayed"]);
    const { reader } = await readFront(call, queue, { ...queue, partition: 0 }, 100);
    await change(queue, ["0"]);
    expect(await reader.updateIndex()).toBe(false);
    expect(await drained(queue)).toEqual([...first, "next"]);
  });

  it("shares its transaction with others, which would cancel each other at the index", async () => {
    const queue = await declared(table.call());
    await send(queue, ...reminders(40));
    const call = table.call();
    const commit = vi.spyOn(call.store, "commit");
    await change(queue, [...Array(40).keys()].map(String), call);
    expect(commit).toHaveBeenCalledTimes(5);
  });
});
