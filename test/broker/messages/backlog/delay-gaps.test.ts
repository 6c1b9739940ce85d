// tags: slow
/** Delayed messages that alternate with consumed ones. Rules: `shared/domain/delay-index.ts`. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { countRecords } from "../../../../bench/delays.ts";
import type { Context } from "../../../../shared/broker/base/context.ts";
import { buildBatches } from "../../../../shared/broker/messages/batches/batches.ts";
import { commitAdded } from "../../../../shared/broker/messages/write-batch.ts";
import { acquire } from "../../../../shared/broker/queues/receive/acquire.ts";
import { createPickList } from "../../../../shared/broker/queues/search/new-list.ts";
import { readFront } from "../../../../shared/broker/queues/search/pick-list.ts";
import { walk } from "../../../../shared/broker/queues/search/walk.ts";
import { endDelays } from "../../../../shared/broker/queues/settle/end-delays.ts";
import { purge } from "../../../../shared/broker/queues/settle/purge.ts";
import type { Properties } from "../../../../shared/domain/message.ts";
import { hasPassedMany, MANY_PASSED } from "../../../../shared/domain/pick-list.ts";
import { GAPS_SETTLE_MS, MAX_QUIET_MS } from "../../../../shared/domain/quiet-list.ts";
import { putNewBatch } from "../../../../shared/records/batch.ts";
import { readValidSpans } from "../../../../shared/records/delay-index.ts";
import { delayIndexKey, delayIndexSk, pickListSk } from "../../../../shared/records/keys.ts";
import { countEnqueued } from "../../../../shared/records/queue.ts";
import { attributes, update } from "../../../../shared/records/write.ts";
import { ProcessWakeUps } from "../../../../shared/transport/wake-ups.ts";
import { answered } from "../../../support/steps/branches.ts";
import { declared, messageOf, put } from "../../../support/steps/messages.ts";
import { isFull } from "../../../support/suite/size.ts";
import { aroundStore } from "../../../support/tables/around-store.ts";
import { useTable } from "../../../support/tables/table.ts";

const table = useTable();
const DAY = 86_400;

const open = async () => {
  const { store, now } = table.call();
  // A service does this before each call.
  const call = () => table.call();
  const queue = await declared(call());
  const partition = { name: queue.name, generation: queue.generation, partition: 0 };
  const q = {
    call,
    partition,
    send: (body: string, more: Partial<Properties> = {}) => put(call(), queue, [messageOf(body, more)]),
    /** Each message has a group of its own name, and a gap follows it. */
    async fill(length: number, prefix = "m", hasGaps = true) {
      for (let i = 0; i < length; i++) {
        await q.send(prefix + i, { delaySeconds: DAY, group: prefix + i });
        if (hasGaps) await store.incrementCounter(countEnqueued(partition, 1));
      }
    },
    /** Messages that no span can have, and for which consumers share a list. */
    async block() {
      for (let i = 0; i < MANY_PASSED + 5; i++) await q.send("blocked", { group: "m0" });
    },
    allocate: async (more: Partial<Properties>) =>
      (await buildBatches(call(), queue, 0, [messageOf("slow", more)])) ?? [],
    async receive(context: Context = call()) {
      const wanted = { queue: queue.name, maxMessages: 1, waitSeconds: 0, session: undefined, xid: undefined };
      const delivered = answered(await acquire(context, { ...wanted, settle: "none" }));
      return delivered.map(({ message }) => Buffer.from(message.body).toString()).join();
    },
    receiveAfter(ms: number) {
      table.wait(ms);
      return q.receive();
    },
    async settle() {
      await q.receive();
      await q.receiveAfter(GAPS_SETTLE_MS);
    },
    front: (limit: number) => readFront(call(), queue, partition, limit),
    list: async () => createPickList(call(), (await q.front(2)).reader, undefined),
    runNow: (...positions: number[]) => endDelays(call(), queue.name, positions.map(String)),
    index: () => store.read(delayIndexKey(partition)),
    spans: async () => readValidSpans(await q.index(), queue.settings, now()),
    indexed: async () => (await q.spans()).reduce((sum, { batches }) => sum + batches, 0),
  };
  return q;
};

/** A send has allocated a position behind the first 20 delayed messages, and stalls. */
const withSlow = async (properties: Partial<Properties> = {}, behind = 20) => {
  const q = await open();
  await q.fill(20);
  const slow = await q.allocate(properties);
  await q.fill(behind, "n");
  return {
    ...q,
    finish: (context: Context = q.call()) => commitAdded(context, slow, [], []),
    storeAndDie: () => q.call().store.commit(slow.map(putNewBatch)),
  };
};

const afterFirstQuery = (work: () => Promise<unknown>): Context => {
  const call = table.call();
  let queries = 0;
  const store = aroundStore(call.store, async ({ method }, next) => {
    const result = await next();
    if (method === "query" && queries++ === 0) await work();
    return result;
  });
  return { ...call, store };
};

describe("gaps join a span", () => {
  it("15 s after a search has seen them, however old their neighbours are", async () => {
    const q = await withSlow();
    await q.receiveAfter(60_000);
    expect((await q.front(4)).reader.dueAtMs).toBe(q.call().now() + GAPS_SETTLE_MS);
    await q.receiveAfter(GAPS_SETTLE_MS - 1);
    expect(await q.indexed()).toBe(0);
    await q.receiveAfter(1);
    expect(await q.spans()).toMatchObject([{ batches: 40 }]);
  });

  it("while new ones keep coming", async () => {
    const q = await open();
    for (let round = 0; round < 5; round++) {
      await q.fill(18, `${round}.`);
      await q.receiveAfter(5_000);
    }
    expect(await q.spans()).toMatchObject([{ batches: 2 * 18 + 1 }]);
  });

  it("only if they were settled before the search began", async () => {
    const q = await withSlow();
    await q.receive();
    const call = table.call();
    const store = aroundStore(call.store, async (_, next) => {
      const result = await next();
      table.wait(GAPS_SETTLE_MS);
      return result;
    });
    const { reader } = await readFront({ ...call, store }, (await q.front(1)).reader.queue, q.partition, 100);
    await reader.updateIndex();
    expect(await q.indexed()).toBe(0);
  });

  it("only if the search has read them", async () => {
    const q = await withSlow();
    await q.receive();
    await q.storeAndDie();
    table.wait(GAPS_SETTLE_MS);
    const { reader } = await q.front(20);
    await reader.read(41, 100);
    await reader.updateIndex();
    expect([await q.indexed(), await q.receive()]).toEqual([40, "slow"]);
  });
});

describe("a slow enqueue into a span", () => {
  it("removes that span, and no other", async () => {
    const q = await withSlow({}, 300);
    await q.settle();
    await q.finish();
    expect([await q.indexed(), await q.receive()]).toEqual([320 - 256, "slow"]);
  });

  it("does the same if other calls keep writing the index", async () => {
    const q = await withSlow({}, 300);
    await q.settle();
    const call = q.call();
    const store = aroundStore(call.store, async ({ method, args }, next) => {
      const result = await next();
      if (method === "read" && args[0].sk === delayIndexSk) {
        await call.store.commit([update(args[0], { set: attributes({ id: crypto.randomUUID() }) })]);
      }
      return result;
    });
    await q.finish({ ...call, store });
    expect([await q.indexed(), await q.receive()]).toEqual([320 - 256, "slow"]);
  });

  it("fails the write of a search that has seen its gap", async () => {
    const q = await withSlow();
    await q.receive();
    table.wait(GAPS_SETTLE_MS);
    const { reader } = await q.front(100);
    await q.finish();
    expect(await reader.updateIndex()).toBe(false);
  });

  it.each([
    [GAPS_SETTLE_MS, MAX_QUIET_MS],
    [3_600_000, 3_600_000],
  ])("that dies after %i ms is found within %i ms", async (stallMs, foundMs) => {
    const q = await withSlow();
    await q.receive();
    await q.receiveAfter(stallMs);
    await q.storeAndDie();
    expect([await q.receiveAfter(foundMs / 2), await q.receiveAfter(foundMs / 2)]).toEqual(["", "slow"]);
  });

  it.each(["no list", "a short list", "a long list"])(
    "is not overtaken in its group by a running search with %s",
    async (list) => {
      const q = await withSlow({ group: "g" });
      await q.settle();
      if (list === "a long list") await q.block();
      if (list !== "no list") await q.list();
      const sendBoth = () => q.finish().then(() => q.send("next", { group: "g" }));
      expect(await q.receive(afterFirstQuery(sendBoth))).toBe("");
      expect([await q.receiveAfter(5_000), await q.receiveAfter(5_000)]).toEqual(["slow", "next"]);
    },
  );

  it("is not overtaken if it is delayed, and another search has put it into a span", async () => {
    const q = await withSlow({ group: "g", delaySeconds: 100 });
    await q.settle();
    const sendBoth = async () => {
      await q.finish();
      await q.receive();
      expect(await q.indexed()).toBe(41);
      await q.send("next", { group: "g" });
    };
    expect(await q.receive(afterFirstQuery(sendBoth))).toBe("");
  });
});

describe("an early end of a delay", () => {
  it.each([
    ["voids only its span", [2], 600 - 256],
    ["in each of two spans voids both", [2, 600], 600 - 512],
    ["voids all spans if its mark replaces another", [20, 20 + 2 * 251], 0],
  ])("%s", async (_, positions, left) => {
    const q = await open();
    await q.fill(600);
    await q.settle();
    await q.runNow(...positions);
    expect(await q.indexed()).toBe(left);
    for (const position of positions) expect(await q.receive()).toBe(`m${position / 2}`);
  });

  it("stays in effect when a slow enqueue removes another span", async () => {
    const q = await withSlow({}, 300);
    await q.settle();
    expect(await q.runNow(601)).toBe(1);
    await q.finish();
    expect(await q.indexed()).toBe(0);
  });
});

it.each(["the list", "a list that continues it"])(
  "a message whose span has ended holds back its group behind %s",
  async (list) => {
    const q = await open();
    await q.fill(20);
    await q.send("first", { group: "g", delaySeconds: 60 });
    await q.fill(20, "n");
    await q.settle();
    await q.block();
    await q.send("blocked", { group: "m0" });
    table.wait(60_000 - GAPS_SETTLE_MS - 1);
    const first = await q.list();
    expect(hasPassedMany(first)).toBe(true);
    table.wait(1);
    if (list !== "the list") await createPickList(q.call(), (await q.front(2)).reader, first);
    await q.send("second", { group: "g" });
    await q.send("free", { group: "other" });
    expect([await q.receive(), await q.receiveAfter(5_000), await q.receiveAfter(5_000)]).toEqual([
      "free",
      "first",
      "second",
    ]);
  },
);

describe("a long search", () => {
  /** It has read the first 1,000 of 2,100 messages, and ends without an update of the index. */
  const interruptedBy = async (other: (q: Awaited<ReturnType<typeof open>>) => Promise<unknown>) => {
    const q = await open();
    await q.fill(2_100);
    await (await q.front(100)).reader.updateIndex();
    table.wait(GAPS_SETTLE_MS);
    const pages = walk((await q.front(1)).reader, { start: 0, most: 1_000 });
    await pages.next();
    await other(q);
    await Array.fromAsync(pages);
    return q;
  };

  it("saves its progress, even if another search writes the index", async () => {
    const q = await interruptedBy(async ({ front }) => (await front(100)).reader.updateIndex());
    expect(await q.indexed()).toBe(2_000);
  });

  it("discards only its last pages if a delay ends early", async () => {
    const q = await interruptedBy(({ runNow }) => runNow(2));
    expect([await q.indexed(), await q.receive()]).toEqual([1_000, "m1"]);
  });

  it("makes no second list if the first took long, and is of no use", async () => {
    const q = await open();
    await q.fill(20, "m", false);
    await q.block();
    const call = { ...q.call(), stopAtMs: Number.POSITIVE_INFINITY };
    let lists = 0;
    const store = aroundStore(call.store, ({ method, args }, next) => {
      if (method === "query") table.wait(1_000);
      if (method === "commit" && args[0][0]?.key.sk === pickListSk) lists++;
      return next();
    });
    expect([await q.receive({ ...call, store }), lists]).toEqual(["", 1]);
  });

  it("leaves the event loop a turn between its pages and those of others", async () => {
    const q = await open();
    await q.fill(100);
    const { reader } = await q.front(1);
    const events: string[] = [];
    const read = async () => {
      await reader.read(0, 100);
      events.push("page");
      setImmediate(() => events.push("turn"));
    };
    await Promise.all([read(), read(), read(), read()]);
    expect(events.join()).not.toContain("page,page,page");
  });
});

it.each([
  ["a due job", "keys"],
  ["a due job that fails", "plain"],
  ["runNow", "tenants"],
] as const)("%s among waiting jobs (%s) costs about one span", async (work, kind) => {
  expect(await countRecords({ work, kind, waiting: 1_500 })).toBeLessThan(500);
});

it("a consumer gets the oldest message that is due and first in its group, whatever gaps the index skips", async () => {
  const step = fc.record({
    delays: fc.array(fc.constantFrom(0, 0, 40, 300, DAY, DAY, DAY), { minLength: 8, maxLength: 16 }),
    firstGroup: fc.option(fc.nat(200)),
    waitSeconds: fc.constantFrom(0, 16, 37),
    early: fc.array(fc.tuple(fc.nat(60), fc.boolean()), { maxLength: 2 }),
  });
  let withGaps = 0;
  const property = fc.property(fc.array(step, { minLength: 14, maxLength: 14 }), async (steps) => {
    const q = await open();
    const { now } = q.call();
    const waiting: { body: string; group: string | undefined; dueAtMs: number; position: number }[] = [];
    for (const [number, { delays, firstGroup, waitSeconds, early }] of steps.entries()) {
      // Behind 100 batches consumers share a list, which may lag.
      for (const [i, delaySeconds] of delays.slice(0, 99 - waiting.length).entries()) {
        const [body, group] = [`${number}.${i}`, firstGroup === null ? undefined : `g${firstGroup + i}`];
        const { key } = await q.send(body, { delaySeconds, ...(group && { group }) });
        waiting.push({ body, group, dueAtMs: now() + delaySeconds * 1000, position: key.position });
      }
      for (const [at, isPurged] of early) {
        const one = waiting[at];
        if (one === undefined || one.dueAtMs <= now()) continue;
        one.dueAtMs = 0;
        if (isPurged) waiting.splice(at, 1);
        await (isPurged
          ? purge(q.call(), q.partition.name, [String(one.position)], ["delayed"])
          : q.runNow(one.position));
      }
      table.wait(waitSeconds * 1000);
      for (let at = 0; at >= 0;) {
        at = waiting.findIndex(
          (one) => one.dueAtMs <= now() && (!one.group || one === waiting.find(({ group }) => group === one.group)),
        );
        expect(await q.receive()).toBe(at < 0 ? "" : waiting.splice(at, 1)[0]?.body);
      }
      withGaps += (await q.spans()).filter(({ from, to, batches }) => to - from > batches).length;
    }
  });
  await fc.assert(property, { numRuns: isFull ? 40 : 8, endOnFailure: true });
  expect(withGaps).toBeGreaterThan(0);
});

it("a server reads the backlogs of many queues two pages at a time, and only in searches", async () => {
  const queues = [await open(), await open(), await open(), await open()];
  for (const q of queues) await q.fill(70);
  const call = table.call();
  const pages = { running: 0, most: 0 };
  const store = aroundStore(call.store, async (_, next) => {
    pages.most = Math.max(pages.most, ++pages.running);
    await Promise.resolve();
    return next().finally(() => pages.running--);
  });
  const server = { ...call, store, wakeUps: new ProcessWakeUps() };
  const readers = [];
  for (const { front, partition } of queues) {
    readers.push((await readFront(server, (await front(4)).reader.queue, partition, 4)).reader);
  }

  await Promise.all(readers.map((reader) => reader.read(0, 500)));
  expect(await Promise.all(readers.map((reader) => reader.isIdle()))).toEqual([false, false, false, false]);
  expect(pages.most).toBe(2);
});
