/** A send stores "first" in a position that a search has passed, and is answered. Then "second" is sent to the same group. */
import { describe, expect, it } from "vitest";
import { enqueueApart } from "../../bench/load/backlog.ts";
import { buildBatches } from "../../shared/broker/core/batches.ts";
import type { Context } from "../../shared/broker/core/context.ts";
import { raiseLevel } from "../../shared/broker/core/level.ts";
import { commitAdded } from "../../shared/broker/core/write-batch.ts";
import { changeQueue } from "../../shared/broker/queues/queues.ts";
import { acquire } from "../../shared/broker/queues/receive/acquire.ts";
import { createPickList, takeTurns } from "../../shared/broker/queues/receive/new-list.ts";
import { readFront } from "../../shared/broker/queues/receive/pick-list.ts";
import { accept } from "../../shared/broker/queues/settle/settle.ts";
import type { Delivery } from "../../shared/domain/delivery.ts";
import { MANY_PASSED } from "../../shared/domain/pick-list.ts";
import { isRefusal } from "../../shared/domain/refusal.ts";
import { pickListKey } from "../../shared/records/keys.ts";
import { update } from "../../shared/records/write.ts";
import { declared, messageOf } from "../support/steps/messages.ts";
import { aroundStore } from "../support/tables/around-store.ts";
import { useTable } from "../support/tables/table.ts";

const table = useTable();
const nobody = { session: undefined, xid: undefined };

const open = async () => {
  await raiseLevel(table.call());
  const queue = await declared(table.call(), { maxPerGroup: 5, leaseSeconds: 3_600 });
  const partition = { name: queue.name, generation: queue.generation, partition: 0 };
  const leased: Delivery[] = [];
  const q = {
    partition,
    /** Allocates the position, and returns the rest of the send. The sender's clock is behind. */
    async begin(body: string, group = "g") {
      const call = { ...table.call(), now: () => table.call().now() - 4_000 };
      const batches = (await buildBatches(call, queue, 0, [messageOf(body, { group })])) ?? [];
      return () => commitAdded(call, batches, [], []);
    },
    send: async (body: string, group = "g") => (await q.begin(body, group))(),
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
const withGap = async (before: number, behind: number, hasGaps = false) => {
  const q = await open();
  await q.fill(before, hasGaps);
  const store = await q.begin("first");
  await q.fill(behind, hasGaps);
  return { ...q, finish: () => store().then(() => q.send("second")) };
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

describe("a group stays in order", () => {
  it("if the search begins at the end of a list", async () => {
    const q = await withGap(MANY_PASSED, 1);
    await q.list();
    await q.finish();
    expect(await q.drain()).toEqual(["first", "second"]);
  });

  it("if version 0.6 has made that list", async () => {
    const q = await withGap(MANY_PASSED, 1);
    await q.list();
    await table.call().store.commit([update(pickListKey(q.partition), { remove: [["ga"], ["h"]] })]);
    await q.finish();
    expect(await q.drain()).toEqual(["first", "second"]);
  });

  it("if a new list continues that list", async () => {
    const q = await withGap(MANY_PASSED, 1);
    await q.list();
    await q.finish();
    await q.list();
    expect(await q.drain()).toEqual(["first", "second"]);
  });

  it("among many young gaps", async () => {
    const q = await withGap(MANY_PASSED, 10, true);
    await q.list();
    table.wait(1_000);
    // It finds nothing, and so reads the partition from its beginning.
    expect(await q.take()).toEqual([]);
    await q.finish();
    expect(await q.drain()).toEqual(["first", "second"]);
  });

  it("if the send is so slow that the list has left out its gap", async () => {
    const q = await withGap(MANY_PASSED, 10, true);
    await q.settleGaps();
    expect(await q.drain(1, afterFirstQuery(q.finish))).toEqual(["first", "second"]);
  });

  it("if both arrive between two pages of a search", async () => {
    const q = await withGap(1, 10);
    expect(await q.drain(1, afterFirstQuery(q.finish))).toEqual(["first", "second"]);
  });

  it("if both arrive between an old partition and a new one", async () => {
    const q = await withGap(1, 0);
    await changeQueue(table.call(), q.partition.name, { partitions: 2 });
    expect(await q.drain(1, afterFirstQuery(q.finish))).toEqual(["first", "second"]);
  });

  it("in a series that begins with another sender's message", async () => {
    const q = await withGap(MANY_PASSED, 1);
    await q.send("other");
    await q.list();
    await q.finish();
    expect(await q.drain(5)).toEqual(["other", "first", "second"]);
  });

  it("if the search begins at another sender's message, which was just accepted", async () => {
    const q = await withGap(MANY_PASSED, 1);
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

it("a new message passes a backlog at a cost that does not depend on its settled gaps", async () => {
  const costBehind = async (backlog: number) => {
    const q = await open();
    await q.fill(backlog, true);
    await q.settleGaps();
    await q.send("new");
    const call = table.call();
    expect(await q.take(1, call)).toEqual(["new"]);
    return call.store.receipt.rru;
  };
  expect(await costBehind(3 * MANY_PASSED)).toBe(await costBehind(MANY_PASSED));
});
