// tags: slow nightly-on-dynamodb nightly-on-postgres-store
/** What the commands say about stuck jobs, and about jobs in their last attempt. */
import { expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { begin, consume, endAndPrepare, expectOk, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { emptyService, idsIn, sendJob, withStuckJobs, xid } from "../console/support.ts";
import { callCairn } from "./cairn.ts";

const commandOn =
  (url: string) =>
  async (line: string): Promise<string> => {
    const { out, err } = await callCairn([...line.split(" "), "--url", url]);
    return err + out;
  };

async function withOneAttempt() {
  const { c, url } = await emptyService();
  expectOk(await c.call("PUT", "/queues/orders", { body: { maxDeliveries: 1 } }), 201);
  return { c, url, cairn: commandOn(url) };
}

it("each command marks a stuck job, and names its cause", async () => {
  const cairn = commandOn((await withStuckJobs()).url);
  for (const line of ["queues", "queue orders"])
    expect(await cairn(line)).toContain("3 messages are stuck, and retried each hour. One of them: the group order-1");
  for (const line of ["messages orders --state stuck", "messages orders --state retrying", "failures"]) {
    expect(await cairn(line), line).toMatch(/pay .*stuck \(the group order-1 waits for it\).*the bank is down/);
    expect(await cairn(line), line).toMatch(/crash .*stuck \(the group order-3 waits for it\).*its lease ran out/);
  }
  expect(await cairn("failures")).toMatch(/Found 4 failed messages.*2 +orders +stuck /s);
  expect(await cairn("failures --id refund")).not.toContain("order-1");
  expect(await cairn("why orders 1")).toContain("It is stuck, and retried each hour: the group order-1 waits for it.");
  expect(await cairn("why orders 2")).toContain("message 1, which has the same group, order-1, and is stuck.");
});

it("the suggested commands take only the stuck job, and a retry of all takes the others, too", async () => {
  const { c, url } = await withStuckJobs();
  const cairn = commandOn(url);
  const shown = await cairn("queue orders");
  expect(shown).toMatch(/cairn run-now orders 1 .*cairn purge orders 1 --state stuck .*order-1 goes on without it/s);
  expect(await cairn("run-now orders 1")).toContain("Ended 1 delay");
  expect(await cairn("failures")).toMatch(/Found 4 failed messages.*pay .*stuck \(.*\), available/s);
  expect(await cairn("purge orders 1 2 --state stuck")).toMatch(/Deleted 1 message.*1 message is not stuck/s);
  expect(await idsIn(c, "orders", "stuck")).toEqual(["refund", "crash"]);
  expect(await cairn("retry --all")).toContain("moved 1 dead letter back, and ended 2 delays");
  expect(await idsIn(c, "orders", "available")).toEqual(["ship", "refund", "crash", "junk"]);
});

it("a stuck job with a key keeps the state retrying, for the command and for programs", async () => {
  const { c, url, cairn } = await withOneAttempt();
  const orders = new Cairn({ url }).queue("orders");
  await orders.send("pay", { key: "pay:1", group: "order-1" });
  expectOk(await c.release(idsOf(await take(c, "orders"))));
  expect(await cairn("messages orders --message-key pay:1")).toContain("stuck (the group order-1 waits for it)");
  expect(await orders.job("pay:1")).toMatchObject({ state: "retrying", stuck: true });
  expect(await Array.fromAsync(orders.jobs({ state: "retrying" }))).toMatchObject([{ key: "pay:1", stuck: true }]);
  expect(await orders.counts()).toMatchObject({ retrying: 1 });
  expect(JSON.parse(await cairn("messages orders --message-key pay:1 --json")).messages[0].state).toBe("retrying");
});

const DIES = "moves 1 message with no attempt left to the dead-letter queue";

it("the end of a lease says that a job has no attempt left, before and afterwards", async () => {
  const { c, cairn } = await withOneAttempt();
  await sendJob(c, "dies");
  await take(await c.attached("worker", 3_600), "orders", 1, 3_600);
  for (const line of [
    "queue orders",
    "messages orders --state leased",
    "session worker",
    "queue orders --end-leases",
  ]) {
    const text = await cairn(line);
    expect(text, line).toContain(DIES);
    expect(text, line).not.toMatch(/other consumers/i);
  }
  expect(await idsIn(c, "orders.dead-letters", "available")).toEqual(["dies"]);
});

it("a rollback says so, too", async () => {
  const { c, cairn } = await withOneAttempt();
  await sendJob(c, "dies");
  const session = await c.attached("billing", 3_600);
  await consume(await begin(session, xid), "orders");
  await endAndPrepare(session, xid);
  for (const line of ["in-doubt", `in-doubt ${xid}`, `decide ${xid} rollback --reason lost`]) {
    const text = await cairn(line);
    expect(text, line).toContain(DIES);
    expect(text, line).not.toContain("returns");
  }
  expect(await idsIn(c, "orders.dead-letters", "available")).toEqual(["dies"]);
});

it("a detached session with an idle branch can be ended", async () => {
  const { c, cairn } = await withOneAttempt();
  await sendJob(c, "dies");
  const session = await c.attached("gone", 3_600);
  await consume(await begin(session, xid, 600), "orders");
  expectOk(await session.end(xid));
  expectOk(await session.call("DELETE", "/sessions/gone"), 204);
  expect(await cairn("session gone")).toMatch(/cairn session gone --end .*rolls back 1 open transaction/);
  expect(await cairn("session gone --end")).toContain(`That rolls back 1 open transaction, and ${DIES}.`);
  expect(await idsIn(c, "orders.dead-letters", "available")).toEqual(["dies"]);
  expect(await cairn("session gone")).not.toContain("--end");
});

it("one command deletes a running job without a key, and needs its sequence", async () => {
  const { c, cairn } = await withOneAttempt();
  for (const id of ["hangs", "works"]) await sendJob(c, id);
  await take(c, "orders", 2, 3_600);
  for (const which of ["--all", "--text hangs"])
    expect(await cairn(`purge orders --state leased ${which}`)).toContain("--state leased needs sequences");
  expect(await cairn("messages orders --state leased")).toContain("cairn purge orders 0 --state leased");
  expect(await cairn("purge orders 0 --state leased")).toContain("Deleted 1 message");
  expect(await idsIn(c, "orders", "leased")).toEqual(["works"]);
  expect(await idsIn(c, "orders.dead-letters", "available")).toEqual([]);
});
