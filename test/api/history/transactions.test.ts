// tags: nightly-on-postgres-store nightly-on-dynamodb
import { expect, it } from "vitest";
import { useApi } from "../../support/api.ts";
import { newXid } from "../../support/names.ts";
import { linesOf, queueWithHistory, runsOf, takeAs } from "../../support/steps/history.ts";
import { begin, endAndPrepare, expectOk, newSession, untilDone } from "../../support/steps/moves.ts";
import { packBody, packXids } from "../../support/steps/packs.ts";

const service = useApi();
const c = service.client;

const prepared = async (): Promise<{ readonly queue: string; readonly xid: string }> => {
  const [queue, xid] = [await queueWithHistory(c, ["a", "stays"]), newXid()];
  expectOk(await c.prepare(xid, { accept: await takeAs(c, "w", queue, { maxMessages: 1 }) }));
  return { queue, xid };
};

it("a run is done at the commit and not at the prepare, and counts once however often the commit is sent", async () => {
  const { queue, xid } = await prepared();
  expect(await runsOf(c, queue)).toEqual([]);
  await Promise.all([c.commit(xid), c.commit(xid), c.commit(xid)]);
  expectOk(await c.commit(xid));
  expect(await runsOf(c, queue)).toMatchObject([{ messageId: "a", outcome: "done", attempt: 1, consumer: "w" }]);
});

it("a commit in one call ends only its own runs, once", async () => {
  const [queue, xid] = [await queueWithHistory(c, ["a", "b"]), newXid()];
  const work = { onePhase: true, accept: (await takeAs(c, "w", queue)).slice(1) };
  await Promise.all([c.commit(xid, work), c.commit(xid, work)]);
  expect(await linesOf(c, queue)).toEqual(["b 1 done"]);
});

it.each([
  [{}, "failed: the transaction was rolled back"],
  [{ reason: "deadlock" }, "failed: deadlock"],
  [{ reason: "later", countDelivery: false }, "returned: later"],
])("a rollback with %j is %s", async (flags, ending) => {
  const { queue, xid } = await prepared();
  for (const _ of [1, 2]) expectOk(await c.rollback(xid, flags));
  expect(await linesOf(c, queue)).toEqual([`a 1 ${ending}`]);
});

it.each([
  ["commit", "removed: an operator committed the transaction"],
  ["rollback", "failed: an operator rolled the transaction back"],
] as const)("an operator's %s is %s", async (decision, ending) => {
  const { queue, xid } = await prepared();
  expectOk(await c.heuristic(xid, decision));
  await c.commit(xid);
  expect(await linesOf(c, queue)).toEqual([`a 1 ${ending}`]);
});

it("a transaction that times out has lost its runs", async () => {
  const [queue, xid] = [await queueWithHistory(c, ["a"]), newXid()];
  await (await begin(await newSession(c, 3_600), xid, 600)).accept(await takeAs(c, "w", queue));
  service.wait(700_000);
  await takeAs(c, "w", queue);
  expect(await linesOf(c, queue)).toEqual(["a 1 lost: the transaction timed out"]);
});

it.each(["done", "failed"])(
  "each part of a pack keeps its start and its consumer, if the second is %s",
  async (second) => {
    const [queue, pack] = [await queueWithHistory(c, ["a", "b", "c"]), packXids(3)];
    const first = await takeAs(c, "one", queue, { maxMessages: 2 });
    service.wait(1_000);
    const ids = [...first, ...(await takeAs(c, "two", queue))];
    const starts = expectOk(await c.leases(queue)).leases.map(({ leasedAt }) => leasedAt);
    expectOk(await c.prepare(pack.xid, packBody(ids.map((accept) => ({ accept })))));
    if (second === "done") expectOk(await c.commit(pack.xid));
    else for (const [i, part] of pack.parts.entries()) expectOk(await (i === 1 ? c.rollback(part) : c.commit(part)));
    expect((await runsOf(c, queue)).sort((a, b) => a.messageId.localeCompare(b.messageId))).toMatchObject([
      { outcome: "done", consumer: "one", startedAt: starts[0] },
      { outcome: second, consumer: "one", startedAt: starts[1] },
      { outcome: "done", consumer: "two", startedAt: starts[2] },
    ]);
  },
);

it.each(["done", "failed: too much"])("a branch that is applied in steps has each run once, as %s", async (ending) => {
  const names = Array.from({ length: 120 }, (_, i) => `m${i}`);
  const [queue, session, xid] = [await queueWithHistory(c, ["first", "last"]), await newSession(c), newXid()];
  for (const body of names) await c.enqueue(queue, [{ body, messageId: body }]);
  const [first = "", last = "", ...others] = await takeAs(c, "w", queue);
  const inBranch = await begin(session, xid, 600);
  // The first and the last step both name the first batch.
  for (const ids of [[first], others, [last]]) expectOk(await inBranch.accept(ids));
  await endAndPrepare(session, xid);
  const end = () => untilDone(() => (ending === "done" ? c.commit(xid) : c.rollback(xid, { reason: "too much" })));
  await Promise.all([end(), end()]);
  expect(await linesOf(c, queue)).toEqual(["first", "last", ...names].map((name) => `${name} 1 ${ending}`).sort());
});
