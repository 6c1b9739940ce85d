// tags: slow needs-chromium nightly-on-dynamodb nightly-on-postgres-store
/** A stuck job is a visible state, with its cause and its own actions. Each test goes through `cairn console`. */

import { expect, it } from "vitest";
import { expectOk, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { itInRelease } from "../../support/suite/release-only.ts";
import { act, button, card, follow, inspect, open, page, see, useBrowser } from "./page.ts";
import { emptyService, getStuck, idsIn, withStuckJobs } from "./support.ts";

useBrowser();

const rowOf = (id: string) =>
  card("Stuck jobs of orders").locator("tr", { has: page.getByRole("link", { name: id, exact: true }) });

it("gives each stuck job a row, whose Retry and Delete take only that job", async () => {
  const { c, link } = await withStuckJobs();
  await open(link);
  await see(
    /orders\s+3 jobs are stuck, and retried each hour. One of them: the group order-1 waits for it.*1 failed job/s,
  );
  await inspect("stuck-in-queues");
  await follow("orders");
  await see(/crash.*stuck \(the group order-3 waits for it\).*its lease ran out/s);
  await see(/Retrying \(3\)\s+Stuck \(3\)/);
  await inspect("stuck-in-queue");
  await follow("Failures");
  await see(/Stuck jobs of orders.*pay.*refund.*crash.*Failed and retrying jobs.*orders\s+stuck.*orders\s+failed/s);
  await inspect("stuck-in-failures");

  await button("Delete", rowOf("pay")).click();
  await see(/Delete the job pay of orders\?\s+The later jobs of order-1 then run without/);
  await button("Delete", page.getByRole("dialog")).click();
  await see("Deleted 1 job.");
  await act("Retry now", {}, rowOf("crash"));
  await see("Ended 1 delay.");
  expect(await idsIn(c, "orders", "available")).toEqual(["ship", "crash"]);
  expect(await idsIn(c, "orders", "retrying")).toEqual(["refund"]);
  expect(await idsIn(c, "orders.dead-letters", "available")).toEqual(["junk"]);

  // It stays stuck until an attempt succeeds.
  await act("Delete", {}, rowOf("crash"));
  await rowOf("crash").waitFor({ state: "detached" });
  expect(await idsIn(c, "orders", "stuck")).toEqual(["refund"]);
});

itInRelease("says on the pages of a stuck job and of its follower that it is stuck", async () => {
  const { link } = await withStuckJobs();
  await open(link, "queues/orders");
  await follow("ship");
  await see("which has the same group, order-1, and is stuck.");
  await follow("See the job before it");
  await see(
    /Job pay.*Retry now\s+Delete.*It is stuck, and retried each hour: the group order-1 waits for it.*Now\s+stuck/s,
  );
  await inspect("stuck-job");
});

itInRelease.each([
  ["queues", /1 job is stuck/],
  ["queues/orders", /1 job is stuck.*Stuck jobs of orders/s],
  ["failures", /Stuck jobs of orders/],
])("an open tab at %s shows that a job gets stuck, and that it recovers", async (view, text) => {
  const { c, link, advanceTime } = await emptyService();
  expectOk(await c.call("PUT", "/queues/orders", { body: { maxDeliveries: 1 } }), 201);
  // The queue is old enough to have been counted already.
  expectOk(await c.enqueue("orders", [{ body: "later", delaySeconds: 9_000 }]), 201);
  await advanceTime(600);
  await open(link, view);
  await see(/were counted|No failed or retrying job found/);
  await page.waitForLoadState("networkidle");
  await getStuck(c, "pay", "order-1");
  await see(text);
  if (view !== "queues") {
    await getStuck(c, "refund", "order-2");
    await rowOf("refund").waitFor();
  }
  await advanceTime(3_601);
  while ((await idsIn(c, "orders", "stuck")).length > 0) expectOk(await c.accept(idsOf(await take(c, "orders"))));
  await see(/^(?!.*(is stuck|are stuck|Stuck jobs))/s);
});

itInRelease("names a dead-letter queue that is missing, full or deleted as the cause", async () => {
  const { c, link } = await emptyService();
  expectOk(await c.declare("letters", { maxMessages: 1 }), 201);
  expectOk(await c.declare("orders", { deadLetterQueue: "letters", maxDeliveries: 1 }), 201);
  await getStuck(c, "dead");
  await getStuck(c, "pay", "order-1");
  await open(link, "failures");
  await see("stuck (the dead-letter queue is full, and the group order-1 waits for it)");
  expectOk(await c.purge("letters"));
  await see("stuck (its next failure moves it to the dead-letter queue");
  expectOk(await c.call("DELETE", "/queues/letters?force=true"), 204);
  await see("stuck (the dead-letter queue was deleted");
  expectOk(await c.changeQueue("orders", { deadLetterQueue: null }));
  await see("stuck (the queue has no dead-letter queue");
});
