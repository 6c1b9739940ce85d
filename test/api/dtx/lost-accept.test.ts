import { expect, it } from "vitest";
import { useApi } from "../../support/api.ts";
import { newXid } from "../../support/names.ts";
import {
  acceptAll,
  begin,
  bodiesOf,
  consume,
  countsOf,
  endAndPrepare,
  enqueueBodies,
  expectOk,
  expectOther,
  expectRefused,
  expectXa,
  newQueue,
  newSession,
  take,
} from "../../support/steps/moves.ts";

const service = useApi();

/** An active branch, and a queue whose first message is leased for 5 s. */
async function leasedForBranch(bodies = ["a"]) {
  const c = service.client;
  const [s, queue, xid] = [await newSession(c), await newQueue(c, bodies), newXid()];
  const work = await begin(s, xid);
  const ids = (await take(c, queue, 1, 5)).map(({ deliveryId }) => deliveryId);
  return { c, s, queue, xid, work, ids };
}
type Scene = Awaited<ReturnType<typeof leasedForBranch>>;

it.each([
  ["lease-lost", async () => {}],
  ["not-found", ({ c, queue }: Scene) => consume(c, queue)],
  ["locked", async ({ c, queue }: Scene) => consume(await begin(await newSession(c), newXid()), queue)],
])("a delivery that is %s fails the branch", async (message, takeOver) => {
  const scene = await leasedForBranch();
  const { s, xid, work, ids } = scene;
  service.wait(6_000);
  await takeOver(scene);

  const { problem } = await work.accept(ids);

  expect(problem).toMatchObject({ status: 409, code: "delivery-lost", errors: [{ path: "deliveryIds[0]", message }] });
  expectRefused(await work.accept(ids), "illegal-state");
  expectXa(await s.end(xid), "XA_RBROLLBACK");
  expectOther(await s.prepare(xid), "rollback-only", "XA_RBROLLBACK");
  expectOther(await s.commit(xid, { onePhase: true }), "rolled-back", "XA_RBROLLBACK");
});

it("the failed branch gives back what it held at once, sends nothing, and leaves valid leases alone", async () => {
  const { c, s, queue, xid, work, ids } = await leasedForBranch(["lost", "held", "valid"]);
  await consume(work, queue);
  await enqueueBodies(work, queue, ["sent"]);
  const valid = await take(c, queue, 1, 300);
  expectOk(await c.release(ids));

  const { problem } = await work.accept([...valid.map(({ deliveryId }) => deliveryId), ...ids]);

  expect(problem?.errors).toEqual([{ path: "deliveryIds[1]", message: "lease-lost" }]);
  expect(await countsOf(c, queue)).toEqual({ available: 2, leased: 1, held: 0 });
  await acceptAll(c, valid);
  expectXa(await s.end(xid), "XA_RBROLLBACK");
  expectXa(await s.rollback(xid), "XA_OK");
  expect(await bodiesOf(c, queue)).toEqual(["lost", "held"]);
});

it("a lost delivery behind more batches than one transaction holds fails the branch, too", async () => {
  const { c, queue, work, ids } = await leasedForBranch();
  const groups = Array.from({ length: 100 }, (_, n) => ({ body: "", group: `${n}` }));
  expectOk(await c.enqueue(queue, groups), 201);
  const valid = (await take(c, queue, 100, 300)).map(({ deliveryId }) => deliveryId);
  service.wait(6_000);

  const { problem } = await work.accept([...valid, ...ids]);

  expect(problem?.errors).toEqual([{ path: "deliveryIds[100]", message: "lease-lost" }]);
  const { available, held } = await countsOf(c, queue);
  expect({ isPartlyUndone: available > 1, held }).toEqual({ isPartlyUndone: true, held: 0 });
});

it("a valid delivery is accepted, also by a repeated call after the time of its lease", async () => {
  const { c, s, queue, xid, work, ids } = await leasedForBranch();
  for (const _ of [1, 2]) {
    expect(expectOk(await work.accept(ids)).outcomes).toMatchObject([{ status: "accepted" }]);
    service.wait(6_000);
  }
  await endAndPrepare(s, xid);
  expectXa(await s.commit(xid), "XA_OK");
  expect(await bodiesOf(c, queue)).toEqual([]);
});

it("a manager that still sends failIfLost is told to leave it out, and keeps its lease", async () => {
  const { c, queue, work, ids } = await leasedForBranch();
  const { problem } = await work.call("POST", "/deliveries/accept", { body: { deliveryIds: ids, failIfLost: true } });
  expect(problem).toMatchObject({ code: "invalid-argument", detail: expect.stringContaining("leave it out") });
  expect(await countsOf(c, queue)).toEqual({ available: 0, leased: 1, held: 0 });
});
