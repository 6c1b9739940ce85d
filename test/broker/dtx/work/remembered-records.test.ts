/** A process remembers the batches and branches that it has written, while another one may change them. */
import { expect, it } from "vitest";
import { keyOf } from "../../../../shared/records/keys.ts";
import { batchKeyAt } from "../../../../shared/records/queue-changes.ts";
import { put } from "../../../../shared/records/write.ts";
import type { Client } from "../../../support/http/client.ts";
import { useInProcessService } from "../../../support/in-process.ts";
import { newXid } from "../../../support/names.ts";
import {
  countsOf,
  expectOk,
  expectOther,
  expectRefused,
  expectXa,
  newQueue,
  take,
} from "../../../support/steps/moves.ts";
import { allRecords } from "../../../support/tables/all-records.ts";

const service = useInProcessService();

async function withJob() {
  const [one, other] = [await service.process("one"), await service.process("other")];
  const queue = await newQueue(one.client);
  expectOk(await one.client.enqueue(queue, [{ body: "job", key: "k" }]), 201);
  const lease = async (c: Client) => ({ accept: (await take(c, queue, 1, 300)).map(({ deliveryId }) => deliveryId) });
  return { one, c: one.client, other: other.client, queue, lease };
}

it("a prepare and a commit read neither the batch nor the branch that their process has written", async () => {
  const { one, c, queue, lease } = await withJob();
  const [xid, work] = [newXid(), await lease(c)];
  const reads: string[] = [];
  one.onCall = ({ operation, input }, next) => {
    if (operation.includes("GetItem")) reads.push(JSON.stringify(input));
    return next();
  };
  expectXa(await c.prepare(xid, work), "XA_OK");
  expectXa(await c.commit(xid), "XA_OK");
  one.onCall = undefined;
  expect(reads).not.toEqual([]);
  expect(reads.filter((read) => /"M#|XID#/.test(read))).toEqual([]);
  expect(await countsOf(c, queue)).toEqual({ available: 0, leased: 0, held: 0 });
});

it("a prepare notices that another process has cancelled its job", async () => {
  const { c, other, queue, lease } = await withJob();
  const work = await lease(c);
  expectOk(await other.call("DELETE", `/queues/${queue}/keys?key=k&cancel=true`));
  expectRefused(await c.prepare(newXid(), work), "delivery-lost");
  expectRefused(await c.commit(newXid(), { onePhase: true, ...work }), "delivery-lost");
});

it("a prepare succeeds if another process has renewed its lease", async () => {
  const { c, other, lease } = await withJob();
  const work = await lease(c);
  expectOk(await other.extend(work.accept, 600));
  expectXa(await c.prepare(newXid(), work), "XA_OK");
});

it("a commit notices that another process has rolled its branch back, and counts nothing", async () => {
  const { c, other, queue, lease } = await withJob();
  const xid = newXid();
  expectXa(await c.prepare(xid, await lease(c)), "XA_OK");
  expectXa(await other.rollback(xid), "XA_OK");
  expectOther(await c.commit(xid), "rolled-back", "XA_RBROLLBACK");
  expect(await countsOf(c, queue)).toEqual({ available: 1, leased: 0, held: 0 });
});

it("after a failover has lost a lease, its prepare leaves the next lease alone, which has the same version", async () => {
  const { c, other, queue, lease } = await withJob();
  const batches = (await allRecords(service.store())).filter((item) => batchKeyAt(keyOf(item))?.name === queue);
  const lost = await lease(c);
  await service.store().commit(batches.map((item) => put(keyOf(item), item)));
  const next = await lease(other);
  expectRefused(await c.prepare(newXid(), lost), "delivery-lost");
  expectXa(await other.prepare(newXid(), next), "XA_OK");
});
