// tags: slow needs-chromium nightly-on-dynamodb nightly-on-postgres-store
/** An action takes only what its dialog has shown, and takes effect once. Each test goes through `cairn console`. */

import { expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import {
  begin,
  bodiesOf,
  consume,
  countsOf,
  endAndPrepare,
  enqueueBodies,
  expectOk,
  stateOf,
  take,
} from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { itInRelease } from "../../support/suite/release-only.ts";
import { act, button, card, follow, inspect, open, page, rows, see, useBrowser } from "./page.ts";
import { emptyService } from "./service.ts";
import { getStuck, idsIn, sendJob, xid } from "./support.ts";

useBrowser();

const confirm = (verb: string): Promise<void> => button(verb, page.getByRole("dialog")).click();

async function withOrders(settings: object = {}): ReturnType<typeof emptyService> {
  const service = await emptyService();
  expectOk(await service.c.call("PUT", "/queues/orders", { body: settings }), 201);
  return service;
}

it("ends only the leases that the dialog has shown, and one job's lease alone", async () => {
  const { c, link } = await withOrders();
  await enqueueBodies(c, "orders", ["a", "b", "c"]);
  const restarting = await take(await c.attached("old"), "orders", 2, 3_600);
  await take(await c.attached("stuck"), "orders", 1, 3_600);
  await open(link, "queues/orders");
  await button("End leases").click();
  await see(/old: 2 jobs.*stuck: 1 job/s);
  await inspect("end-leases");
  // A worker that stops gives its jobs back, so their next leases have the same count of deliveries.
  expectOk(await c.release(idsOf(restarting), { countDelivery: false, delaySeconds: 0 }));
  const healthy = await c.attached("new");
  const renewed = [...(await take(healthy, "orders", 1, 3_600)), ...(await take(healthy, "orders", 1, 3_600))];
  await confirm("End leases");
  await see("Ended 1 lease. 2 had already ended.");
  expect(await bodiesOf(c, "orders")).toEqual(["c"]);

  await act(
    "End lease",
    {},
    card("Running jobs").locator("tr", { hasText: new RegExp(`${renewed[0]?.messageId}\\s*new`) }),
  );
  await see(/Ended 1 lease\.(?! 2)/);
  expect(expectOk(await c.accept(idsOf(renewed))).outcomes).toMatchObject([
    { status: "lease-lost" },
    { status: "accepted" },
  ]);
});

itInRelease(
  "shows a session's leases and keep-alive, spares its next epoch, and rolls back an idle branch",
  async () => {
    const { c, link, advanceTime } = await withOrders();
    await enqueueBodies(c, "orders", ["a", "b"]);
    await take(await c.attached("worker", 3_600), "orders", 2, 3_600);
    await advanceTime(150);
    await open(link, "sessions");
    await see(/worker.*2 min ago\s+2 on orders, the longest running for 2 min/s);
    await inspect("session-leases");
    await button("End session").click();
    const restarted = await c.attached("worker", 3_600);
    await consume(await begin(restarted, xid, 600), "orders");
    expectOk(await restarted.end(xid));
    await take(restarted, "orders", 1, 3_600);
    await confirm("End session");
    await see(/1 on orders.*Not ended: a client has attached to worker again/s);
    expect(await countsOf(c, "orders")).toEqual({ available: 0, leased: 1, held: 1 });

    await act("End session");
    await see("Ended the session worker.");
    expect(await countsOf(c, "orders")).toEqual({ available: 2, leased: 0, held: 0 });
    expect(await stateOf(c, xid)).toBe("rollback-only");
  },
);

itInRelease(
  "changes only the edited field, even within one setting, and while another change overtakes it",
  async () => {
    const { c, link } = await withOrders({ maxMessages: 10, maxBytes: 1_000, rateLimit: { messages: 5, seconds: 1 } });
    const change = async (body: object) => expectOk(await c.call("PATCH", "/queues/orders", { body }));
    const edit = async (verb: string, label: string, text: string, otherChange: object): Promise<void> => {
      await button(verb).click();
      await page.getByLabel(label).fill(text);
      await change(otherChange);
      await confirm(verb);
    };
    await open(link, "queues/orders");
    await edit("Change limits", "maxMessages", "20", { maxBytes: 2_000 });
    await edit("Change history", "keep failures", "1", {
      history: { doneSeconds: 60, failedSeconds: 60, bodyBytes: 9 },
    });
    await see("failures for 60 min");
    await page.route(/\/queues\/orders$/, async (route) => {
      if (route.request().method() === "PATCH") await change({ rateLimit: { messages: 5, seconds: 30 } });
      await route.continue();
    });
    await edit("Change delivery", "Rate limit: jobs", "7", { maxPerGroup: 3 });
    await see("the rateLimit of queue orders has just changed");
    await confirm("Change delivery");
    await see("7 in 30 s");
    expect(expectOk(await c.getQueue("orders"))).toMatchObject({
      maxMessages: 20,
      maxBytes: 2_000,
      maxPerGroup: 3,
      history: { doneSeconds: 60, failedSeconds: 3_600, bodyBytes: 9 },
    });
  },
);

itInRelease(
  "sends one job if Send or Run now is repeated after a lost answer, and another one after an answer",
  async () => {
    const { c, url, link } = await withOrders();
    await new Cairn({ url }).queue("orders").schedule("yearly", 2, { cron: "0 9 29 2 *" });
    const loseAnswer = (): Promise<unknown> =>
      page.route(/\/orders\/messages$/, (route) => route.fetch().then(() => route.abort()), { times: 1 });
    await open(link, "queues/orders");
    await loseAnswer();
    await act("Send a job", { Body: "1" });
    await see("No answer from");
    await confirm("Send a job");
    await see("Sent the job");

    await loseAnswer();
    await act("Run now");
    await see("No answer from");
    await confirm("Cancel");
    await act("Run now");
    await see("The schedule is unchanged");
    expect(await bodiesOf(c, "orders")).toEqual(["1", "2"]);

    await act("Send a job", { Body: "1" });
    await expect.poll(() => bodiesOf(c, "orders")).toEqual(["1", "2", "1"]);
  },
);

itInRelease("closes a dialog at Back", async () => {
  const { link } = await withOrders();
  await open(link);
  await follow("orders");
  await button("Pause queue").click();
  await page.goBack();
  await rows().first().waitFor();
  expect(await page.getByRole("dialog").count()).toBe(0);
});

it("retries only the dead letters that were there when its dialog opened", async () => {
  const { c, link } = await withOrders({ maxDeliveries: 1 });
  for (const id of ["a", "b"]) await getStuck(c, id);
  await open(link, "queues/orders.dead-letters");
  await button("Retry all").click();
  await see(/Until.*It has 2 failed jobs/s);
  await inspect("retry-all");
  await getStuck(c, "later");
  await confirm("Retry all");
  await see("Moved 2 jobs back.");
  expect(await idsIn(c, "orders.dead-letters", "available")).toEqual(["later"]);
});

const dialog = () => page.getByRole("dialog");

it("says what the end of a lease does with a job in its last attempt", async () => {
  const { c, link } = await withOrders({ maxDeliveries: 2 });
  await sendJob(c, "dies");
  await sendJob(c, "sticks", "order-1");
  expectOk(await c.release(idsOf(await take(c, "orders", 2)), { delaySeconds: 0 }));
  await sendJob(c, "returns");
  for (let i = 0; i < 3; i++) await take(c, "orders", 1, 3_600);
  await open(link, "queues/orders");
  await button("End leases").click();
  await see(
    /gives 1 job to other consumers, moves 1 job with no attempt left to the dead-letter queue, and leaves 1 job/,
  );
  await inspect("end-last-leases");
  await button("Cancel").click();
  for (const [id, effect] of Object.entries({
    dies: "moves 1 job with no attempt left to the dead-letter queue.",
    sticks: "leaves 1 job stuck (no attempt is left, and a group waits for its failed job).",
    returns: "gives 1 job to other consumers. This uses up an attempt",
  })) {
    await button("End lease", card("Running jobs").locator("tr", { hasText: id })).click();
    expect(await dialog().innerText()).toContain(`Ending the lease ${effect}`);
    await confirm("End lease");
    await dialog().waitFor({ state: "detached" });
  }
  expect(await idsIn(c, "orders.dead-letters", "available")).toEqual(["dies"]);
  expect(await idsIn(c, "orders", "stuck")).toEqual(["sticks"]);
  expect(await idsIn(c, "orders", "available")).toEqual(["returns"]);
});

itInRelease("says what a rollback does with a job in its last attempt", async () => {
  const { c, link } = await withOrders({ maxDeliveries: 1 });
  expectOk(await c.declare("bills"), 201);
  await sendJob(c, "dies");
  await sendJob(c, "returns", undefined, "bills");
  const session = await c.attached("billing", 3_600);
  const branch = await begin(session, xid);
  for (const queue of ["orders", "bills"]) await consume(branch, queue);
  await endAndPrepare(session, xid);
  await open(link, `transactions/${xid}`);
  await button("Roll back").click();
  await see(`${xid} returns 1 to bills, moves 1 job with no attempt left to the dead-letter queue.`);
  await page.getByLabel("Reason").fill("lost");
  await confirm("Roll back");
  await see("Decided.");
  expect(await idsIn(c, "orders.dead-letters", "available")).toEqual(["dies"]);
});

itInRelease("ends a detached session with an idle branch, and says what that does with its job", async () => {
  const { c, link } = await withOrders({ maxDeliveries: 1 });
  await sendJob(c, "sticks", "order-1");
  const session = await c.attached("gone", 3_600);
  await consume(await begin(session, xid, 600), "orders");
  expectOk(await session.end(xid));
  expectOk(await session.call("DELETE", "/sessions/gone"), 204);
  await begin(await c.attached("other", 3_600), "1.aa.01", 600);
  await open(link, "sessions");
  const row = rows().filter({ hasText: "detached" });
  await row.getByRole("link", { name: "1", exact: true }).click();
  await see(new RegExp(`Transactions that gone has started.*${xid}\\s+idle`, "s"));
  expect(await rows().count()).toBe(1);
  await inspect("branches-of-session");
  await page.goBack();
  await button("End session", row).click();
  await see("This rolls back 1 open transaction, and leaves 1 job stuck (no attempt is left");
  await inspect("end-detached-session");
  await confirm("End session");
  await see("Ended the session gone.");
  expect(await stateOf(c, xid)).toBe("rollback-only");
  expect(await idsIn(c, "orders", "stuck")).toEqual(["sticks"]);
  await expect.poll(() => button("End session", row).count()).toBe(0);
});

itInRelease("deletes a running job without a key in one action, even if it was delivered again", async () => {
  const { c, link, url } = await withOrders();
  await enqueueBodies(c, "orders", ["hangs", "works"]);
  const [first] = await take(c, "orders", 2, 3_600);
  await open(link, "queues/orders");
  await button("Delete", card("Running jobs").locator("tr", { hasText: String(first?.messageId) })).click();
  await see("its transaction can't commit");
  await inspect("delete-running");
  expectOk(await c.release([String(first?.deliveryId)], { delaySeconds: 0 }));
  const [started, aborted] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const consumer = new Cairn({ url }).queue("orders").consume(
    ({ signal }) => {
      signal.addEventListener("abort", () => aborted.resolve());
      started.resolve();
      return aborted.promise;
    },
    { leaseSeconds: 10, onError: () => {} },
  );
  await started.promise;
  await confirm("Delete");
  await see("Deleted 1 job.");
  await aborted.promise;
  await consumer.stop();
  expect(await countsOf(c, "orders")).toEqual({ available: 0, leased: 1, held: 0 });
  expect(await c.stats("orders")).toMatchObject({ deadLettered: "0" });
});

itInRelease.each([
  ["Change delivery", { "Rate limit: seconds": "60" }, "Rate limit: jobs"],
  ["Change history", { "keep successes": "" }, "Hours to keep successes"],
  ["Change history", { "keep failures": "" }, "Hours to keep failures"],
  ["Change history", { "keep successes": "", "keep failures": "", "Bytes to keep": "100" }, "Hours to keep successes"],
])("%s with %j names the missing field, and changes nothing", async (verb, fields, missing) => {
  const { c, link } = await withOrders();
  const before = expectOk(await c.getQueue("orders"));
  await open(link, "queues/orders");
  await act(verb, fields);
  await see(/is empty|Changed the settings/);
  expect(await dialog().getByRole("alert").innerText()).toContain(`"${missing}" is empty`);
  expect(expectOk(await c.getQueue("orders"))).toEqual(before);
});
