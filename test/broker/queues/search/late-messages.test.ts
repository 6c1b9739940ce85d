/** A send stores "first" in a position that a search has passed, and is answered. Then "second" is sent to the same group, or by the same session. */
import { describe, expect, it } from "vitest";
import { enqueueApart } from "../../../../bench/load/backlog.ts";
import type { Context } from "../../../../shared/broker/base/context.ts";
import { buildBatches } from "../../../../shared/broker/messages/batches/batches.ts";
import { commitAdded } from "../../../../shared/broker/messages/write-batch.ts";
import { changeQueue } from "../../../../shared/broker/queues/queues.ts";
import { acquire } from "../../../../shared/broker/queues/receive/acquire.ts";
import { createPickList, takeTurns } from "../../../../shared/broker/queues/search/new-list.ts";
import { readFront } from "../../../../shared/broker/queues/search/pick-list.ts";
import { accept } from "../../../../shared/broker/queues/settle/settle.ts";
import type { Delivery } from "../../../../shared/domain/delivery.ts";
import { MANY_PASSED } from "../../../../shared/domain/pick-list.ts";
import { partitionFor } from "../../../../shared/domain/queue.ts";
import { isRefusal } from "../../../../shared/domain/refusal.ts";
import { pickListKey } from "../../../../shared/records/keys.ts";
import { update } from "../../../../shared/records/write.ts";
import { declared, messageOf } from "../../../support/steps/messages.ts";
import { aroundStore } from "../../../support/tables/around-store.ts";
import { useTable } from "../../../support/tables/table.ts";

const table = useTable();
const nobody = { session: undefined, xid: undefined };

type Order = "group" | "session";

const open = async (order: Order) => {
  const queue = await declared(table.call(), { maxPerGroup: 5, leaseSeconds: 3_600 });
  const partition = { name: queue.name, generation: queue.generation, partition: 0 };
  const leased: Delivery[] = [];
  const q = {
    queue,
    partition,
    /** Allocates the position, and returns the rest of the send. The sender's clock is behind. */
    async begin(body: string, session = "s") {
      const call = { ...table.call(), now: () => table.call().now() - 4_000 };
      const message = messageOf(body, order === "group" ? { group: "g" } : {});
      const batches = (await buildBatches(call, queue, 0, [message], order === "session" ? { session } : {})) ?? [];
      return () => commitAdded(call, batches, [], []);
    },
    send: async (body: string, session?: string) => (await q.begin(body, session))(),
    /** Messages that wait for a delayed one. */
    fill: (count = MANY_PASSED, hasGaps = false) =>
      enqueueApart(table.call().store, queue.name, hasGaps ? 2 * count : count, (i) =>
        hasGaps && i % 2 === 1 ? "consumed" : { group: "busy", ...(i === 0 && { delaySeconds: 3_600 }) },
      ),
    async list() {
      const { reader, list } = await readFront(table.call(), queue, partition, 1);
      return createPickList(table.call(), reader, list, false);
    },
    async settleGaps() {
      for (let round = 0; round < 4; round++) {
        table.wait(5_000);
        await q.list();
      }
    },
    async take(maxMessages = 1, call: Context = table.call()) {
      const wanted = { queue: queue.name, maxMessages, maxPerGroup: maxMessages, waitSeconds: 0, ...nobody };
      const delivered = await acquire(call, { ...wanted, settle: "explicit" });
      if (isRefusal(delivered)) throw new Error(delivered.detail);
      leased.push(...delivered.map(({ batch, index, lease }) => ({ batch, index, token: lease?.token ?? "" })));
      return delivered.map(({ message }) => String(Buffer.from(message.body)));
    },
    accept: () => accept(table.call(), { deliveries: leased.splice(0), ...nobody }),
    /** Only the first acquire uses the present list, and the given call. */
    async drain(maxMessages = 1, call?: Context) {
      const bodies: string[] = [];
      for (let round = 0; round < 3; round++) {
        bodies.push(...(await q.take(maxMessages, round === 0 ? call : undefined)));
        await q.accept();
        table.wait(5_000);
      }
      return bodies;
    },
  };
  return q;
};

/** The gap of "first" lies in a backlog. `finish` stores both messages. */
const withGap = async (order: Order, before: number, behind: number, hasGaps = false) => {
  const q = await open(order);
  await q.fill(before, hasGaps);
  const store = await q.begin("first");
  await q.fill(behind, hasGaps);
  return { ...q, finish: () => store().then(() => q.send("second")) };
};

const afterQuery = (work: () => Promise<unknown>, nth = 1): Context => {
  const call = table.call();
  let queries = 0;
  const store = aroundStore(call.store, async ({ method }, next) => {
    const result = await next();
    if (method === "query" && ++queries === nth) await work();
    return result;
  });
  return { ...call, store };
};

describe.each(["group", "session"] as const)("a %s stays in order", (order) => {
  it("if the search begins at the end of a list", async () => {
    const q = await withGap(order, MANY_PASSED, 1);
    await q.list();
    await q.finish();
    expect(await q.drain()).toEqual(["first", "second"]);
  });

  it("if a stored list lacks its gaps and heads", async () => {
    const q = await withGap(order, MANY_PASSED, 1);
    await q.list();
    await table.call().store.commit([update(pickListKey(q.partition), { remove: [["ga"], ["h"]] })]);
    await q.finish();
    expect(await q.drain()).toEqual(["first", "second"]);
  });

  it("if a new list continues that list", async () => {
    const q = await withGap(order, MANY_PASSED, 1);
    await q.list();
    await q.finish();
    await q.list();
    expect(await q.drain()).toEqual(["first", "second"]);
  });

  it("among many young gaps", async () => {
    const q = await withGap(order, MANY_PASSED, 10, true);
    await q.list();
    table.wait(1_000);
    // It finds nothing, and so reads the partition from its beginning.
    expect(await q.take()).toEqual([]);
    await q.finish();
    expect(await q.drain()).toEqual(["first", "second"]);
  });

  it("if the send is so slow that the list has left out its gap", async () => {
    const q = await withGap(order, MANY_PASSED, 10, true);
    await q.settleGaps();
    expect(await q.drain(1, afterQuery(q.finish))).toEqual(["first", "second"]);
  });

  it("if both arrive between two pages of a search", async () => {
    const q = await withGap(order, 1, 10);
    expect(await q.drain(1, afterQuery(q.finish))).toEqual(["first", "second"]);
  });

  it("if both arrive between two pages, each of which is a snapshot", async () => {
    const q = await withGap(order, 1, 10);
    expect(await q.drain(1, { ...afterQuery(q.finish), hasSnapshots: true })).toEqual(["first", "second"]);
  });

  it("if both arrive between an old partition and a new one", async () => {
    const q = await withGap(order, 1, 0);
    await changeQueue(table.call(), q.partition.name, { partitions: 2 });
    expect(await q.drain(1, afterQuery(q.finish))).toEqual(["first", "second"]);
  });
});

describe("a group stays in order", () => {
  const order = "group";

  it("in a series that begins with another sender's message", async () => {
    const q = await withGap(order, MANY_PASSED, 1);
    await q.send("other");
    await q.list();
    await q.finish();
    expect(await q.drain(5)).toEqual(["other", "first", "second"]);
  });

  it("if the search begins at another sender's message, which was just accepted", async () => {
    const q = await withGap(order, MANY_PASSED, 1);
    await q.send("other");
    expect(await q.take()).toEqual(["other"]);
    await q.finish();
    table.wait(5_000);
    // A slow consumer takes "first" from the list.
    await takeTurns(table.call(), (await q.list()).id, 2);
    await q.accept();
    expect(await q.drain()).toEqual(["first", "second"]);
  });
});

describe("a session's late message", () => {
  it("goes first in one response, without waiting for a new list", async () => {
    const q = await withGap("session", MANY_PASSED, 1);
    await q.list();
    await q.finish();
    await q.send("third");
    expect(await q.take(5)).toEqual(["first", "second", "third"]);
  });

  it("is found behind a leased message of another session", async () => {
    const q = await withGap("session", MANY_PASSED, 1);
    await q.list();
    await q.send("other", "another session");
    expect(await q.take()).toEqual(["other"]);
    await q.finish();
    expect(await q.take(2)).toEqual(["first", "second"]);
  });

  it("is found between two pages, behind a leased message of its own session", async () => {
    const q = await open("session");
    await q.fill();
    await q.list();
    await q.send("leased");
    expect(await q.take()).toEqual(["leased"]);
    const store = await q.begin("first");
    await q.fill(10);
    const call = afterQuery(() => store().then(() => q.send("second")), 2);
    expect(await q.take(2, call)).toEqual(["first", "second"]);
  });

  it.each(["the same list", "a list that continues it"])(
    "is not looked for again among young gaps, with %s",
    async (which) => {
      const costBehind = async (backlog: number) => {
        const q = await open("session");
        await q.fill(backlog, true);
        await q.list();
        await q.send("looks");
        if (which !== "the same list") await q.list();
        await q.take();
        await q.send("does not");
        const call = table.call();
        expect(await q.take(1, call)).toEqual(["does not"]);
        return call.store.receipt.rru;
      };
      expect(await costBehind(3 * MANY_PASSED)).toBe(await costBehind(MANY_PASSED));
    },
  );

  it.each([1, 2, 20])("goes before the picks of a new partition, with %i a call", async (maxMessages) => {
    const q = await open("session");
    await q.fill();
    const store = await q.begin("first");
    await q.fill(1);
    await q.list();
    await changeQueue(table.call(), q.partition.name, { partitions: 2 });
    await store();
    const later = Array.from({ length: 12 }, (_, i) => `later ${i}`);
    for (const body of later) await q.send(body);
    const grown = (await table.call().queues.findCurrent(table.call(), q.queue.name)) ?? expect.unreachable();
    const { reader } = await readFront(table.call(), grown, { ...q.partition, partition: partitionFor(grown, 0) }, 1);
    expect((await createPickList(table.call(), reader, undefined)).picks).toHaveLength(12);

    const bodies: string[] = [];
    for (let left = 13; left > 0; left -= maxMessages) bodies.push(...(await q.take(maxMessages)));
    expect(bodies).toEqual(["first", ...later]);
  });
});

it.each(["group", "session"] as const)(
  "a %s's new message passes a backlog at a cost that does not depend on its settled gaps",
  async (order) => {
    const costBehind = async (backlog: number) => {
      const q = await open(order);
      await q.fill(backlog, true);
      await q.settleGaps();
      await q.send("new");
      const call = table.call();
      expect(await q.take(1, call)).toEqual(["new"]);
      return call.store.receipt.rru;
    };
    expect(await costBehind(3 * MANY_PASSED)).toBe(await costBehind(MANY_PASSED));
  },
);

it("a group stays in order while another consumer replaces an old list", async () => {
  const q = await withGap("group", MANY_PASSED, 1);
  const { id } = await q.list();
  await q.finish();
  table.wait(7_000);
  await takeTurns(table.call(), `${id}#${Math.floor(table.call().now() / 1000)}`, 1);
  expect(await q.drain()).toEqual(["first", "second"]);
});
