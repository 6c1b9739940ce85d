import { describe, expect, it } from "vitest";
import type { Context } from "../../../../shared/broker/base/context.ts";
import { merging } from "../../../../shared/broker/base/merging-store.ts";
import { acquire } from "../../../../shared/broker/queues/receive/acquire.ts";
import { createPickList } from "../../../../shared/broker/queues/search/new-list.ts";
import { readFront } from "../../../../shared/broker/queues/search/pick-list.ts";
import { release } from "../../../../shared/broker/queues/settle/settle.ts";
import { batchSk } from "../../../../shared/records/keys.ts";
import { answered } from "../../../support/steps/branches.ts";
import { declared, messageOf, put, take } from "../../../support/steps/messages.ts";
import { useTable } from "../../../support/tables/table.ts";

const table = useTable();
const nobody = { session: undefined, xid: undefined };

const scene = async () => {
  const slow = table.call();
  const queue = await declared(slow);
  const first = await put(slow, queue, [messageOf("a1", { group: "a", ttlSeconds: 600 })]);
  await put(slow, queue, [messageOf("a2", { group: "a" })]);
  const remove = async (by: Context): Promise<readonly string[]> =>
    answered(await acquire(by, { queue: queue.name, maxMessages: 1, waitSeconds: 0, settle: "none", ...nobody })).map(
      ({ message: { body } }) => Buffer.from(body).toString(),
    );
  const fast = { ...slow, now: () => slow.now() + 601_000, stopAtMs: Number.POSITIVE_INFINITY };
  return { slow, fast, queue, first, remove };
};

describe("the first message of a group has expired only by the faster of two clocks", () => {
  it("is gone when a shared list has passed it", async () => {
    const { slow, fast, queue, first, remove } = await scene();
    await createPickList(fast, (await readFront(fast, queue, first.key, 10)).reader, undefined);
    expect(await remove(slow)).toEqual(["a2"]);
  });

  it("is not overtaken when its removal loses a race", async () => {
    const { slow, fast, first, remove } = await scene();
    const commit: Context["store"]["commit"] = async (writes) => {
      if (writes.some(({ key }) => key.sk === batchSk(0))) {
        await release(slow, { deliveries: await take(slow, first), ...nobody }, 0, undefined);
      }
      return slow.store.commit(writes);
    };
    expect(await remove({ ...fast, store: { ...merging(slow.store), commit } })).toEqual([]);
  });
});
