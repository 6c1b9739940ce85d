// tags: on-postgres-store
import { expect, it } from "vitest";
import { useApi } from "../../support/api.ts";
import { newXid } from "../../support/names.ts";
import { countsOf, expectOk, newQueue, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";

const service = useApi();

/** A prepared branch has accepted the first of four messages. */
async function prepared() {
  const c = service.client;
  const [queue, xid] = [await newQueue(c, ["a", "b", "c", "d"]), newXid()];
  expectOk(await c.prepare(xid, { accept: idsOf(await take(c, queue, 1)) }));
  const commit = (more = {}, from = queue) => c.call("POST", `/consumers/${from}/commit`, { body: { xid, ...more } });
  return { c, xid, commit, counts: () => countsOf(c, queue) };
}

it("commits the branch once, and leases further messages with each call", async () => {
  const { commit, counts } = await prepared();

  expect(expectOk(await commit({ maxMessages: 2 }))).toMatchObject({
    xa: "XA_OK",
    deliveries: [{ body: "b" }, { body: "c" }],
  });
  expect(expectOk(await commit())).toMatchObject({ remembered: true, deliveries: [{ body: "d" }] });
  expect(await counts()).toEqual({ available: 0, leased: 3, held: 0 });
});

it("leases nothing if the commit is refused", async () => {
  const { c, xid, commit, counts } = await prepared();
  expectOk(await c.rollback(xid));

  expect((await commit()).problem?.code).toBe("other-outcome");
  expect((await commit({ xid: newXid() })).problem?.code).toBe("not-found");
  expect(await counts()).toEqual({ available: 4, leased: 0, held: 0 });
});

it("reports the commit even if the queue is missing", async () => {
  const { commit, counts } = await prepared();

  expect(expectOk(await commit({}, "missing"))).toMatchObject({ xa: "XA_OK", deliveries: [] });
  expect(await counts()).toEqual({ available: 3, leased: 0, held: 0 });
});

it("changes nothing if a field is wrong", async () => {
  const { commit, counts } = await prepared();

  for (const wrong of [{ xid: undefined }, { xid: "x" }, { maxMessages: 0 }, { waitSeconds: 1 }, { onePhase: true }])
    expect((await commit(wrong)).problem?.errors).toMatchObject([{ path: Object.keys(wrong)[0] }]);
  expect(await counts()).toEqual({ available: 3, leased: 0, held: 1 });
});
