import { expect, it } from "vitest";
import { commitBranch, rollbackBranch } from "../../../../shared/broker/dtx/verbs.ts";
import { release } from "../../../../shared/broker/queues/settle/settle.ts";
import { executeWork } from "../../../../shared/broker/send/route-work.ts";
import type { Delivery } from "../../../../shared/domain/delivery.ts";
import { leaseMessages, type MessageBatch } from "../../../../shared/domain/message-batch.ts";
import type { Xid } from "../../../../shared/domain/xid.ts";
import { readAllHolds, writeBatch } from "../../../../shared/records/batch.ts";
import { batchKey } from "../../../../shared/records/keys.ts";
import { answered, freshXid } from "../../../support/steps/branches.ts";
import { counts, declared, put, reread, take } from "../../../support/steps/messages.ts";
import { type TestCall, useTable } from "../../../support/tables/table.ts";

const table = useTable();

const stage = async () => {
  const call = table.call();
  const queue = await declared(call);
  return { call, queue, batch: await put(call, queue, new Array<string>(100).fill("x".repeat(100))) };
};

const prepare = async (call: TestCall, deliveries: readonly Delivery[], xid = freshXid()): Promise<Xid> => {
  answered(await executeWork(call, "prepare", xid, undefined, { deliveries, enqueue: [], hash: "h" }));
  return xid;
};

/** The write of an acquire that has read the batch now. */
const leaseOfFirst = async (call: TestCall, batch: MessageBatch) => {
  const read = (await reread(call, batch)) ?? batch;
  return writeBatch(read, leaseMessages(read, [0], { token: "late", expiresAtMs: call.now() + 30_000 }));
};

it("branches that accept different messages of one batch don't conflict, and their holds don't pile up", async () => {
  const { call, queue, batch } = await stage();
  const deliveries = await take(call, batch);
  for (let first = 0; first < 80; first += 20) {
    const xids = await Promise.all(deliveries.slice(first, first + 20).map((one) => prepare(call, [one])));
    expect(await counts(call, queue)).toMatchObject({ settled: first, held: 20, leased: 80 - first });
    expect(readAllHolds((await call.store.read(batchKey(batch.key))) ?? {})).toHaveLength(20);
    await Promise.all(xids.map((xid) => commitBranch(call, xid, undefined, false)));
  }
  expect(call.store.receipt.conflicts).toBe(0);
});

it.each(["0.00.", "7.00ff.01", `2147483647.${"ab".repeat(64)}.${"cd".repeat(64)}`])(
  "a hold names its xid: %#",
  async (xid) => {
    const { call, batch } = await stage();
    await prepare(call, await take(call, batch, { indexes: [3] }), xid as Xid);
    expect(Object.values((await reread(call, batch))?.holds ?? {})).toMatchObject([{ xid }]);
  },
);

it("a slow acquire does not lease a message that was rolled back uncounted, and is held again", async () => {
  const { call, batch } = await stage();
  const xid = await prepare(call, await take(call, batch));
  await rollbackBranch(call, xid, undefined, { countDelivery: false });
  const slow = await leaseOfFirst(call, batch);
  await prepare(call, await take(call, batch));
  expect(await call.store.commit([slow])).toMatchObject({ done: false });
});

it("a late copy of a write does not renew a lease that was released uncounted", async () => {
  const { call, batch } = await stage();
  const deliveries = [{ batch: batch.key, index: 0, token: "late" }];
  for (let round = 0; round < 2; round++) {
    const lease = await leaseOfFirst(call, batch);
    await call.store.commit([lease]);
    expect(await release(call, { deliveries, session: undefined, xid: undefined }, 0, undefined, false)).toEqual([
      "ok",
    ]);
    expect(await call.store.commit([lease])).toMatchObject({ done: false });
  }
});
