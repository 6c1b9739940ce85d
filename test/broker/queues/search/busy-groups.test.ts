import { expect, it } from "vitest";
import { enqueueApart } from "../../../../bench/load/backlog.ts";
import { changeQueue } from "../../../../shared/broker/queues/queues.ts";
import { acquire } from "../../../../shared/broker/queues/receive/acquire.ts";
import { accept } from "../../../../shared/broker/queues/settle/settle.ts";
import type { Delivered } from "../../../../shared/domain/delivery.ts";
import { partitionAfterGrowth, type Queue } from "../../../../shared/domain/queue.ts";
import { isRefusal } from "../../../../shared/domain/refusal.ts";
import { pickListKey, spanGroupsKey } from "../../../../shared/records/keys.ts";
import { remove } from "../../../../shared/records/write.ts";
import { declared, messageOf, put } from "../../../support/steps/messages.ts";
import { useTable } from "../../../support/tables/table.ts";

const table = useTable();

const GROUPS = 30;
const nobody = { session: undefined, xid: undefined };
const groupOf = (i: number) => String(i % GROUPS).padStart(36, "0");
const bodiesOf = (delivered: readonly Delivered[]) => delivered.map(({ message }) => String(Buffer.from(message.body)));

const take = async (queue: Queue, maxMessages: number, call = table.call()) => {
  const delivered = await acquire(call, {
    queue: queue.name,
    maxMessages,
    waitSeconds: 0,
    settle: "explicit",
    ...nobody,
  });
  if (isRefusal(delivered)) throw new Error(delivered.detail);
  return delivered;
};

const acceptAll = (delivered: readonly Delivered[]) => {
  const deliveries = delivered.map(({ batch, index, lease }) => ({ batch, index, token: lease?.token ?? "" }));
  return accept(table.call(), { deliveries, ...nobody });
};

const send = (queue: Queue, group: string, partition = 0) =>
  put(table.call(), queue, [messageOf(group, { group })], partition);

/** Consumers have the first message of each group, and share a list that ends behind the backlog. */
const behindBusyGroups = async (backlog: number) => {
  const queue = await declared(table.call());
  await enqueueApart(table.call().store, queue.name, backlog, (i) => ({ group: groupOf(i) }));
  const heads = await take(queue, GROUPS);
  expect(await take(queue, 1)).toEqual([]);
  return { queue, heads };
};

const listOf = (queue: Queue) => table.call().store.read(pickListKey({ ...queue, partition: 0 }));

it("messages of other groups pass busy groups at a cost that does not depend on their backlog", async () => {
  const costBehind = async (backlog: number) => {
    const { queue } = await behindBusyGroups(backlog);
    const call = table.call();
    for (const group of ["a", "b", "c"]) {
      await send(queue, group);
      const delivered = await take(queue, 1, call);
      expect(bodiesOf(delivered)).toEqual([group]);
      await acceptAll(delivered);
    }
    return call.store.receipt.rru;
  };
  expect(await costBehind(600)).toBe(await costBehind(150));
});

it("the list names no group then, because the last release would take some for all", async () => {
  const { queue } = await behindBusyGroups(150);
  const list = await listOf(queue);
  expect(list).toHaveProperty("gi");
  expect(list).not.toHaveProperty("g");
});

it("the next messages of the groups are found at once after an accept", async () => {
  const { queue, heads } = await behindBusyGroups(150);
  await acceptAll(heads);
  const next = await take(queue, 2 * GROUPS);
  expect(next.map(({ sequence }) => Number(sequence))).toEqual(heads.map((_, i) => GROUPS + i));
});

it.each(["the same partition", "a partition of a growth", "the same partition, if the digests are lost"])(
  "a message waits for a delayed one of its group before the list's end: in %s",
  async (where) => {
    const queue = await declared(table.call());
    await enqueueApart(table.call().store, queue.name, 150, (i) => ({ group: groupOf(i) }));
    await put(table.call(), queue, [messageOf("first", { group: "late", delaySeconds: 3 })]);
    await take(queue, GROUPS);
    expect(await take(queue, 1)).toEqual([]);
    const id = (await listOf(queue))?.gi;
    expect(id).toBeDefined();
    if (where.includes("lost")) await table.call().store.commit([remove(spanGroupsKey(String(id)))]);
    const hasGrown = where.includes("growth");
    if (hasGrown) await changeQueue(table.call(), queue.name, { partitions: 2 });
    for (const group of ["late", "free"]) await send(queue, group, hasGrown ? partitionAfterGrowth(2, 0) : 0);
    expect(bodiesOf(await take(queue, 5))).toEqual(["free"]);
    table.wait(5_000);
    expect(bodiesOf(await take(queue, 5))).toEqual(["first"]);
  },
);

it("the end of a message marks a crowd's list only if another message may wait behind it", async () => {
  const queue = await declared(table.call());
  await enqueueApart(table.call().store, queue.name, 40, (i) => ({ group: i < 2 ? "followed" : `alone-${i}` }));
  const taken = (await Promise.all(Array.from({ length: 8 }, () => take(queue, 1)))).flat();
  const { head = [], alone = [] } = Object.groupBy(taken, ({ batch }) => (batch.position === 0 ? "head" : "alone"));
  const list = await listOf(queue);
  expect([head.length, alone.length, list?.he]).toEqual([1, 7, 1]);

  await acceptAll(alone);
  expect(await listOf(queue)).toEqual(list);
  await acceptAll(head);
  expect(await listOf(queue)).toMatchObject({ r: [0] });
});
