import { expect, it } from "vitest";
import { useInProcessService } from "../../../support/in-process.ts";
import { newXid, unique } from "../../../support/names.ts";
import { expectOk, expectRefused, expectXa, newQueue, take } from "../../../support/steps/moves.ts";
import { allRecords } from "../../../support/tables/all-records.ts";
import { changesButCounters } from "../../../support/tables/table-changes.ts";

const service = useInProcessService();

/** Such bodies are stored before the branch. */
const LARGE = "x".repeat(3_000);

it("leaves nothing in the table when it is refused, not even a body", async () => {
  const { client: c } = await service.process("one");
  const [free, full] = [await newQueue(c), await newQueue(c, ["1"], { maxMessages: 1 })];
  const source = await newQueue(c, ["1", "2"]);
  const [lost = "", kept = ""] = (await take(c, source, 2, 300)).map(({ deliveryId }) => deliveryId);
  expectOk(await c.accept([lost]));
  const [known, ended] = [newXid(), newXid()];
  const to = (queue: string, body = LARGE) => ({ queue, messages: [{ body }] });
  expectXa(await c.prepare(known, { enqueue: [to(free)] }), "XA_OK");
  expectXa(await c.prepare(ended, { enqueue: [to(free)] }), "XA_OK");
  expectXa(await c.rollback(ended), "XA_OK");
  const manyIds = Array.from({ length: 90 }, (_, i) => ({ body: LARGE, deduplicationId: `d${i}` }));
  const before = await allRecords(service.store());

  for (const send of [c.prepare, (xid: string, work: object) => c.commit(xid, { onePhase: true, ...work })]) {
    expectRefused(await send(newXid(), { accept: [kept], enqueue: [to(free), to(full)] }), "resource-limit-exceeded");
    expectRefused(await send(newXid(), { accept: [kept], enqueue: [to(free), to(unique())] }), "not-found");
    expectRefused(await send(newXid(), { accept: [kept, lost], enqueue: [to(free)] }), "delivery-lost");
    expectRefused(await send(newXid(), { enqueue: [{ queue: free, messages: manyIds }] }), "invalid-argument");
    expectRefused(await send(known, { accept: [kept], enqueue: [to(free, `${LARGE}2`)] }), "not-allowed");
    expectRefused(await send(ended, { accept: [kept], enqueue: [to(free, `${LARGE}2`)] }), "not-allowed");
  }
  expectRefused(await c.prepare(ended, { enqueue: [to(free)] }), "other-outcome");
  expectXa(await c.prepare(known, { enqueue: [to(free)] }), "XA_OK");
  expect(changesButCounters(before, await allRecords(service.store()))).toEqual([]);
});
