// tags: nightly needs-chromium nightly-on-dynamodb nightly-on-postgres-store
/** What a view says stays true while things change, expire or share a name. Each test goes through `cairn console`. */

import { expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { startCairn } from "../../../local/index.ts";
import { changeHold, endHold } from "../../../shared/broker/restore/hold.ts";
import { setRestore } from "../../../shared/records/store.ts";
import type { Client } from "../../support/http/client.ts";
import { countsOf, enqueueBodies, expectOk, take } from "../../support/steps/moves.ts";
import { neglect } from "../../support/steps/outboxes.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { tokenFileWith, tokenOf } from "../../support/token-file.ts";
import { button, card, find, follow, inspect, open, page, rows, see, useBrowser } from "./page.ts";
import { emptyService, type TestService } from "./service.ts";
import { sendJob, stuckService, xid } from "./support.ts";

useBrowser();

async function withQueues(...names: readonly string[]): Promise<TestService & { readonly cairn: Cairn }> {
  const service = await emptyService();
  const cairn = new Cairn({ url: service.url });
  for (const name of names) await cairn.queue(name).declare();
  return { ...service, cairn };
}

const reject = async (c: Client, queue: string, reason: string, count = 1) =>
  expectOk(await c.reject(idsOf(await take(c, queue, count)), reason));

const accept = async (c: Client, queue: string) => expectOk(await c.accept(idsOf(await take(c, queue))));

const redrive = async (c: Client) => expectOk(await c.call("POST", "/queues/mails.dead-letters/redrive", { body: {} }));

async function search(wanted: string): Promise<void> {
  await page.getByLabel("Find a job").fill(wanted);
  await page.keyboard.press("Enter");
}

it("shows a silent relay", async () => {
  const { c, link, advanceTime } = await withQueues("mails");
  await neglect(c, advanceTime);
  await open(link);
  await see(/The relay of database "shop" has been silent/);
});

it("counts jobs that fail while a page is open, and shows the pause of an empty queue", async () => {
  const { c, link } = await withQueues("idle");
  expectOk(await c.declare("letters"), 201);
  for (const queue of ["bills", "mails"]) expectOk(await c.declare(queue, { deadLetterQueue: "letters" }), 201);
  const fail = async (queue: string, count: number): Promise<void> => {
    await enqueueBodies(c, queue, Array(count).fill("x"));
    await reject(c, queue, "no address", count);
  };
  await fail("bills", 1);
  expectOk(await c.call("PATCH", "/queues/idle", { body: { paused: true } }));
  await open(link);
  await see(/idle\s+note: is paused.*mails\s+no problem.*were counted/s);
  await fail("mails", 40);
  await see(/mails\s+40 failed jobs/);
  await follow("mails");
  await see(/Failed\s+40\s/);
  await fail("mails", 2);
  await see(/42 failed jobs.*Failed\s+42\s/s);
});

it("doesn't let a failure pass for the end of a job whose success has expired", async () => {
  const { c, link, advanceTime } = await withQueues("mails");
  await enqueueBodies(c, "mails", ["x"]);
  await reject(c, "mails", "no address");
  await redrive(c);
  await accept(c, "mails");
  await open(link, "runs?outcome=dead");
  await rows().locator("a.id").click();
  await see(/Attempt 1\s+failed.*Sent back to mails.*Attempt 1\s+done/s);
  expect(await card("Timeline").innerText()).not.toContain("may have succeeded");
  await advanceTime(90_000);
  await page.reload();
  await see(/Attempt 1\s+failed.*It may have succeeded since: successes are kept for only 24 h/s);
  await follow("Runs");
  await see("their jobs may have succeeded since");
});

it("gives each job with one id its own timeline, also at its address after it has ended", async () => {
  const { c, link, advanceTime } = await withQueues("mails");
  const send = async (body: string) => expectOk(await c.enqueue("mails", [{ body, messageId: "same" }]), 201);
  await send("first");
  await reject(c, "mails", "error of the first");
  expectOk(await c.call("POST", "/queues/mails.dead-letters/purge", { body: {} }));
  await advanceTime(1);
  await send("second");
  await reject(c, "mails", "error of the second");
  await redrive(c);
  await open(link, "queues/mails");
  await follow("same");
  await see(/Timeline.*error of the second.*Now\s+waiting/s);
  expect(await card("Timeline").innerText()).not.toContain("of the first");
  await accept(c, "mails");
  await page.reload();
  await see(/no longer at this place.*error of the second.*Attempt 1\s+done/s);
  expect(await card("Timeline").innerText()).not.toContain("of the first");
  await inspect("ended-job");
  await open(link, "queues/mails?id=same");
  await see(/error of the first.*Another job was sent to mails.*error of the second/s);
});

it("names the hold of a store instead of a missing consumer, and then the losses that were accepted", async () => {
  const { c, link, store, advanceTime } = await withQueues("mails");
  expectOk(await c.enqueue("mails", [{ body: "x", messageId: "late" }]), 201);
  await store().commit([setRestore({ backupAtMs: 1_000, isExact: true, restoredAtMs: Date.now() })]);
  await changeHold(store(), { sinceMs: 1_000, unsureUntilMs: 0, isNew: false }, Date.now());
  await advanceTime(600);
  const advice = /start one|for a (free )?consumer|check that one is running/;
  await open(link);
  await see(/mails\s+the store is held.*were counted/s);
  expect(await page.locator("main").innerText()).not.toMatch(advice);
  await follow("mails");
  await see(/This store is held.*the store is held: no consumer/s);
  expect(await page.locator("main").innerText()).not.toMatch(advice);
  await follow("late");
  await see(/Why this job waits\s+The store is held/);
  expect(await page.locator("main").innerText()).not.toMatch(advice);
  await endHold(store(), Date.now(), true);
  await follow("Store");
  await see("some may be lost: cairn reconcile has ended with --accept-losses");
});

it("shows the next time of a cron that has fired since the page was read", async () => {
  const { c, cairn, link, advanceTime } = await withQueues("mails");
  await cairn.queue("mails").schedule("digest", 1, { cron: "0 0 1 1 *" });
  const dueAt = async (): Promise<string> => {
    const [timer] = await Array.fromAsync(cairn.queue("mails").timers());
    return String(timer?.dueAt.toISOString());
  };
  const first = await dueAt();
  await open(link, "timers");
  await see("due in");
  await advanceTime(Math.ceil((Date.parse(first) - Date.now()) / 1_000) + 118);
  await expect.poll(() => countsOf(c, "mails")).toMatchObject({ available: 1 });
  const next = await dueAt();
  await button("Run now").click();
  expect(await page.getByRole("dialog").locator("time").getAttribute("datetime")).toBe(next);
  await rows().locator(`time[datetime="${next}"]`).waitFor();
  await see(/digest.*due in 36\d d/s);
});

it("follows a final job with a key of its own to its end, without a refresh", async () => {
  const { c, cairn, link, advanceTime } = await withQueues("rows", "reports");
  expectOk(await c.enqueue("rows", [{ body: "row", cohort: "june" }]), 201);
  const body = { afterCohort: "june", message: { body: "mail the report" } };
  await cairn.connection.call("PUT", "/queues/reports/timers/monthly-report", { body });
  await page.clock.install();
  await open(link, "cohort?id=june");
  const stateBecomes = (state: RegExp): Promise<void> =>
    expect
      .poll(() => page.clock.fastForward(10_000).then(() => card("Final job").innerText()), { interval: 500 })
      .toMatch(state);
  await see(/Final job.*reports\s+waits for its cohort/s);
  await accept(c, "rows");
  await expect.poll(() => advanceTime(61).then(() => countsOf(c, "reports"))).toMatchObject({ available: 1 });
  await stateBecomes(/reports\s+waiting\s+mail the report/);
  await accept(c, "reports");
  await stateBecomes(/reports\s+done/);
  // Recovery has then folded the timer's tally.
  await advanceTime(600);
  await page.reload();
  await see(/Final job.*reports\s+done/s);
});

it("finds a value with a trailing space, a failed job's text, and an id that is also a key", async () => {
  const { c, link } = await withQueues("mails");
  expectOk(await c.enqueue("mails", [{ body: "to the baker" }]), 201);
  await reject(c, "mails", "no address");
  const jobs = [
    { body: "has the id", messageId: "order-7" },
    { body: "has the key", key: "order-7" },
  ];
  expectOk(await c.enqueue("mails", jobs), 201);
  await open(link);
  await search("order-7 ");
  await see(/Jobs with this key or id.*has the key.*has the id/s);
  await search("the baker");
  await see(/Jobs that contain this text.*to the baker.*failed.*no address/s);
  await open(link, "queues/mails");
  await find("Id", "order-7 ");
  await see(/1 found.*has the id/s);
  await find("Text", "the baker");
  await follow("See 1 failed job");
  await see(/1 found.*to the baker/s);
});

it("finds a transaction by its xid, and shows the ids and bodies of its jobs", async () => {
  const { c, link } = await stuckService();
  const [held] = expectOk(await c.browse("payments", { state: "held" })).messages;
  await open(link);
  await search(xid);
  await see(/Transaction with this xid.*in doubt for/s);
  await follow(xid);
  await see(
    new RegExp(`${held?.messageId}\\s+takes it from\\s+payments\\s+paid\\s+\\S+\\s+puts it on\\s+bills\\s+bill`),
  );
  await inspect("transaction-jobs");
});

it("keeps a token without the scope operate outside, and says why", async () => {
  const { url, stop } = await startCairn({ tokenFile: tokenFileWith(`${tokenOf("shop")} scopes=send,receive`) });
  onTestFinished(stop);
  await open(url);
  await page.getByLabel("Token").fill(tokenOf("shop"));
  await button("Sign in").click();
  await see(/Sign in\s+This token lacks the scope operate/);
  expect(await page.getByRole("alert").count()).toBe(1);
});

it("keeps the table of failures readable beside a queue's name of 40 characters", async () => {
  const name = "customer_notifications_by_email_eu_west1";
  const { c, link } = await withQueues(name);
  await enqueueBodies(c, name, ["x"]);
  await reject(c, name, "Error: the mail server has refused the address, because its mailbox is full");
  await open(link, "failures");
  await see(/Retry 1.*Failed attempts.*mailbox is full/s);
  await inspect("long-name");
  for (const table of await page.locator(".rows").all()) {
    const box = await table.getByRole("link", { name }).boundingBox();
    expect(box?.height, "at most two lines").toBeLessThan(50);
    expect(await table.evaluate((rows) => rows.scrollWidth - rows.clientWidth)).toBe(0);
  }
});

it("shows the timeline of a job that has ended since its follower's page was read", async () => {
  const { c, link } = await withQueues("orders");
  for (const id of ["pay", "ship"]) await sendJob(c, id, "order-1");
  await open(link, "queues/orders/1?id=ship");
  await see("which has the same group");
  await accept(c, "orders");
  await follow("See the job before it");
  await see(/Job pay.*no longer at this place.*Timeline.*Attempt 1\s+done/s);
});

it("shows the year and the zone of a timer, and hides nothing behind a long key", async () => {
  const { cairn, link } = await withQueues("mails");
  const schedule = { cron: "0 0 1 1 *", timeZone: "America/Los_Angeles" };
  for (const key of ["digest-for-customer-0123456789abcdef", "x".repeat(255)])
    await cairn.queue("mails").schedule(key, { kind: "weekly digest" }, schedule);
  for (const view of ["timers", "queues/mails"]) {
    await open(link, view);
    await see(/Jan 1, 20\d\d, \d\d:\d\d [A-Z]{3}.*America\/Los_Angeles/s);
    if (view !== "timers") await see("none in the history");
    await inspect(`long-key-in-${view.replace("/", "-")}`);
    expect(await page.locator(".rows").evaluate((rows) => rows.scrollWidth - rows.clientWidth), view).toBe(0);
  }
});

it("keeps the height of the charts under the pointer, at any width", async () => {
  const { c, link, advanceTime } = await withQueues("mails");
  await enqueueBodies(c, "mails", ["x"]);
  const taken = idsOf(await take(c, "mails", 1, 3_600));
  await advanceTime(754);
  expectOk(await c.accept(taken));
  await open(link, "queues/mails");
  await see(/Duration\s+Median [\d.]+ min/);
  for (let width = 1_000; width <= 1_500; width += 50) {
    await page.setViewportSize({ width, height: 900 });
    const heights = new Set<number | undefined>();
    for (const plot of await page.locator(".plot").all()) {
      for (const target of [plot.locator("h3"), plot.locator(".step").first(), plot.locator(".step").last()]) {
        await target.hover();
        heights.add((await page.locator(".plots").boundingBox())?.height);
      }
    }
    expect(heights.size, `${width} px`).toBe(1);
  }
});

it("finds a queue by its name, and a job by a long text", async () => {
  const { c, link } = await withQueues("mails");
  const text = `${"Dear customer 🎁 ".repeat(30)}goodbye`;
  expectOk(await c.enqueue("mails", [{ body: text, messageId: "long" }, { body: "Dear customer" }]), 201);
  await open(link);
  await search("mails");
  await see(/Queue with this name\s+mails/);
  await search(text);
  await see(/first 255 characters.*Jobs that contain this text.*long.*No run found/s);
  expect([await rows().count(), await page.getByRole("alert").count()]).toEqual([1, 0]);
  await inspect("long-text");
  await open(link, "queues/mails");
  await find("Text", text);
  await see("1 found");
});
