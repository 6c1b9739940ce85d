// tags: nightly needs-chromium nightly-on-dynamodb nightly-on-postgres-store
/** The console in Chromium. */

import { writeFileSync } from "node:fs";
import { expect, it, onTestFinished } from "vitest";
import { startConsole } from "../../../cli/console/console.ts";
import { Cairn } from "../../../client/src/index.ts";
import { startCairn } from "../../../local/index.ts";
import { digestOf } from "../../../shared/telemetry/database-ids.ts";
import { foreignAnswers } from "../../support/http/foreign-answers.ts";
import { startProxy } from "../../support/http/proxy.ts";
import { bodiesOf, browseAll, countsOf, enqueueBodies, expectOk, take } from "../../support/steps/moves.ts";
import { beat, neglect, newDatabaseId } from "../../support/steps/outboxes.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { acceptWith } from "../../support/steps/results.ts";
import { jobsOf, withTenants } from "../../support/steps/tenants.ts";
import { isFull } from "../../support/suite/size.ts";
import { SECRET, tokenFileWith, tokenOf } from "../../support/token-file.ts";
import { runCairn } from "../cli/cairn.ts";
import { newFolder, serviceOn } from "../disk/rig.ts";
import {
  act,
  button,
  card,
  find,
  follow,
  holdAfter,
  inspect,
  open,
  page,
  rows,
  see,
  useBrowser,
  WAIT_MS,
} from "./page.ts";
import { isRepeat } from "./service.ts";
import { emptyService, order, stuckService, xid } from "./support.ts";

/** The repeats have only the main flows, tokens, and users' texts. */
const itInFull = isFull && !isRepeat ? it : () => {};

useBrowser();

it("shows a silent relay and the rows of its outbox, until it is forgotten", async () => {
  const { c, url, advanceTime } = await emptyService();
  await c.declare("mails");
  const id = await neglect(c, advanceTime, `<b>shop</b>\u202e${"_orders".repeat(12)}`);
  const refused = newDatabaseId();
  await beat(c, refused, { name: "stock", trouble: "refused" });
  await open(url);
  await see(/A relay refuses database "stock".* so does cairn relay status/);
  await see(new RegExp(`cairn relay forget ${digestOf(id)}`));
  await see(/The relay of database "<b>shop<\/b>\\u202e\w+" has been silent for 2 min.*cairn relay forget \w{16}/);
  await see(/had 50 rows waiting .* the oldest for 30 min/);
  await see(/had 2 rows set aside.* See why with cairn relay status,/);
  await inspect("silent-relay");
  await beat(c, refused, { trouble: "none" });
  expectOk(await c.call("DELETE", `/outboxes/${id}`), 204);
  await expect.poll(() => page.locator(".notice").count(), { timeout: WAIT_MS }).toBe(0);
});

it("shows the queues if the list of outboxes is forbidden", async () => {
  const { c, url } = await emptyService();
  await c.declare("mails");
  await page.route(/\/outboxes\?/, (route) => route.fulfill({ status: 403, json: { message: "No" } }));
  await open(url);
  await see(/allow your role to call GET \/outboxes.*mails/s);
});

it("finds a failing message, reads its error, and runs it now", async () => {
  const { c, url } = await emptyService();
  const { baseUrl, close } = await startConsole({ url, port: 0 });
  onTestFinished(close);
  await c.declare("letters");
  await c.declare("charges", { deadLetterQueue: "letters" });
  await c.enqueue(
    "charges",
    ["tea", "milk", "rice", "junk"].map((item) => ({ body: order(item), messageId: item })),
  );
  const reason = "Error: the <b>bank</b> is down\n    at charge (file:///shop/charges.js:7:11)";
  for (const delaySeconds of [0, 0, 3_600])
    await c.release(idsOf(await take(c, "charges", 3)), { reason, delaySeconds });
  await c.reject(idsOf(await take(c, "charges")), "no such item");
  await open(baseUrl);
  await see(/charges\s+3 jobs waiting for a retry, one failed 3 times: Error: the <b>bank<\/b> is down/);
  await inspect("failing-queues");

  await follow("charges", "Retrying (3)");
  await see(/tea.*retrying in \d+ min, after 3 attempts\s+Error: the <b>bank/);
  await inspect("retrying");
  await follow("See the failing job");
  await see(/Last error.*the <b>bank<\/b> is down\s+at charge \(file/s);
  await inspect("failing-message");
  await act("Retry now");
  await see("Ended 1 delay.");
  expect(await bodiesOf(c, "charges")).toEqual([order("tea")]);

  await follow("← charges", "Retrying (2)");
  await page.getByLabel("Select job 1").check();
  await act("Delete");
  await see("Deleted 1 job.");
  await expect.poll(() => card("Jobs").locator("tbody tr").count()).toBe(1);
  await page.getByLabel("Select this page").check();
  await act("Retry now");
  await see("No job is retrying");
  expect(await bodiesOf(c, "charges")).toEqual(["tea", "rice"].map(order));

  await find("Id", "junk");
  await see(/It has failed, and is in letters\s+rejected: no such item/);
  await follow("See the failed job");
  await see(/junk.*Failure/s);
});

it("gives a young queue the same color in the list and on its page, and each message one tab", async () => {
  const { c, url } = await emptyService();
  for (const queue of ["charges", "mails"]) await c.declare(queue);
  await c.enqueue("charges", [{ body: "later", delaySeconds: 3_600 }]);
  await enqueueBodies(c, "charges", ["failed", "fresh"]);
  await enqueueBodies(c, "mails", ["fresh"]);
  await c.release(idsOf(await take(c, "charges")), { reason: "the bank is down", delaySeconds: 3_600 });
  const texts = (selector: string): Promise<string[]> => page.locator(selector).allInnerTexts();
  const failure = "1 job waiting for a retry, failed 1 time: the bank is down";
  await open(url);
  await see("were counted");
  expect([await texts(".badge.bad"), await texts(".badge.good")]).toEqual([[failure], ["no problem"]]);
  await inspect("young-queues");

  await follow("charges", "Delayed (1)");
  await see(/Waiting \(1\)\s+Retrying \(1\)\s+Delayed \(1\)\s+Running \(0\).*later/s);
  expect([await texts(".notice.bad"), await card("Jobs").locator("tbody tr").count()]).toEqual([
    [expect.stringContaining(failure)],
    1,
  ]);
  await inspect("young-delayed");
  await open(url, "queues/mails");
  await see(/^(?!.*the bank).*1 job waiting for a consumer/s);
  expect(await texts(".notice.bad, .notice.warn")).toEqual([]);
  await inspect("young-waiting");
});

it("sends with a key, shows it as text, and finds its messages", async () => {
  const { c, url } = await emptyService();
  const key = '<img src=x onerror="alert(1)"> &a=+#';
  await c.declare("letters");
  await c.declare("orders", { deadLetterQueue: "letters" });
  await c.enqueue("orders", [{ body: "first", key }, { body: "other" }]);
  const running = idsOf(await take(c, "orders", 1, 3_600));
  await open(url, "queues/orders");
  await act("Send a job", { Body: '"second"', "Key (optional": key });
  await see(/Key.*"second"\s+<img src=x/s);
  await c.reject(running, "no such item");

  await find("Key", key);
  await see(/"second"\s+orders\s+waiting.*first\s+letters\s+failed\s+rejected: no such item/s);
  const found = rows();
  expect([await found.count(), await page.locator("main img").count()]).toEqual([2, 0]);
  await inspect("key");
  await found.last().locator("a.id").click();
  await see(/first.*Failure.*Key\s+<img src=x/s);

  await open(url, "queues/orders?key=none");
  await see("No job has this key");

  await c.declare("imports");
  await c.enqueue("imports", [{ body: "file", key: "k" }]);
  await acceptWith(c, String(idsOf(await take(c, "imports"))[0]), { html: "<img src=x>" });
  await open(url, "queues/imports?key=k");
  await see(/Last job\s+done.*Result\s+\{"html":"<img src=x>"\}/s);
});

itInFull("shows a queue's rates, counts, groups, dead letters and stuck jobs", async () => {
  const { c, url } = await emptyService();
  await c.declare("letters", { maxMessages: 1 });
  await c.declare("orders", { deadLetterQueue: "letters", maxDeliveries: 1 });
  await enqueueBodies(c, "orders", ["dead", "stuck"]);
  await c.release(idsOf(await take(c, "orders", 2)));
  await c.enqueue(
    "orders",
    ["a", "b", "c"].map((body) => ({ body, group: "ada" })),
  );
  await c.enqueue("orders", [{ body: "later", delaySeconds: 3_600 }]);
  await take(c, "orders", 1, 3_600);
  await open(url);
  await see(/orders\s+1 job is stuck.*the dead-letter queue is full.*1 failed job.*\s0\/min\s+0\/min\s+1\s/s);
  await inspect("rates");

  await follow("orders");
  await see(/retried each hour.*Behind their group\s+2\s+Failed\s+1\s/s);
  await see(
    /Waiting \(2\)\s+Retrying \(1\)\s+Stuck \(1\)\s+Delayed \(1\)\s+Running \(1\)\s+In a transaction \(0\).*Group.*\sb\s+ada/s,
  );
  expect(await page.evaluate("document.body.innerText")).not.toContain("waiting for a consumer");
  await inspect("groups");
  await enqueueBodies(c, "orders", ["d", "e"]);
  await see(/In\s+[1-9]\d*\/min\s+Out\s+0\/min/);
  await c.accept(idsOf(await take(c, "orders", 2)));
  await see(/Out\s+[1-9]\d*\/min/);
  await follow("1");
  await card("Failed and retrying jobs").locator("a.error").click();
  await see("failed 1 time");
});

it("shows the tenants that flood, and sends for a tenant", async () => {
  const { c, url } = await emptyService();
  await c.declare("runs", withTenants());
  await c.enqueue("runs", jobsOf("<b>acme</b>", 120));
  await open(url);
  await see(/floods it with 120.*were counted/s);
  expect(await page.getByText("no problem").count()).toBe(0);
  await follow("runs");
  await see(/Tenants that flood.*<b>acme<\/b>\s+120/s);
  await inspect("tenants");
  await act("Send a job", { Body: "1", Tenant: "quiet" });
  await expect.poll(async () => (await browseAll(c, "runs")).map(({ tenant }) => tenant)).toContain("quiet");
  await act("Change delivery", { "one tenant": "3" });
  await see("3 jobs of a tenant at once");
  await act("Change delivery", { "one tenant": "" });
  await expect
    .poll(async () => (await c.getQueue("runs")).body, { timeout: WAIT_MS })
    .not.toHaveProperty("maxPerTenant");
});

it("shows the control characters of users' texts, and applies none", async () => {
  const { c, url } = await emptyService();
  const text = "a\u202eb\u2067c\u001b";
  await c.declare("orders");
  const body = `${text} 👩‍💻`;
  await c.enqueue("orders", [{ body, messageId: text, correlationId: text, headers: { [text]: text } }]);
  await c.release(idsOf(await take(c, "orders")), { reason: text });
  await take(c, "orders", 1, 3_600);
  const expectNoControls = async () =>
    expect(await page.evaluate("document.body.textContent")).not.toMatch(/[\u202e\u2067]/);
  await open(url, "queues/orders");
  await see(/Running jobs.*a\\u202eb/s);
  await expectNoControls();
  await rows().first().getByRole("link").click();
  await see(/Last error.*a\\u202eb.*Body\s+a\\u202eb\\u2067c\\u001b 👩‍💻/s);
  await expectNoControls();
});

it("finds and fixes the four stuck situations through `cairn console`, in views that pass axe", async () => {
  const { c, url } = await stuckService();
  const { baseUrl, close } = await startConsole({ url, port: 0 });
  onTestFinished(close);
  await open(baseUrl);
  await see(
    /1 transaction in doubt.*stock\s+full with 2 of 2.*payments\s+1 job held.*orders\s+2 jobs running.*2 failed jobs.*bills\s+no problem/s,
  );
  await inspect("queues");

  await follow("orders");
  await see("worker-7");
  await inspect("leases");
  await card("Running jobs").getByRole("link").first().click();
  await see(/milk.*running for .* on worker-7/s);
  await page.goBack();
  await act("End leases");
  await see("Ended 2 leases.");

  await follow("Queues", "Review");
  await see(/in doubt for \d+ min\s+takes 1 from payments, puts 1 on bills/);
  await inspect("transactions");
  await follow(xid);
  await see("takes jobs from it");
  await inspect("transaction");
  await act("Commit");
  await see("can lose or double jobs");
  await inspect("decision");
  expect(await bodiesOf(c, "bills"), "no decision without a reason").toEqual([]);
  await page.getByLabel("Reason").fill("the database has committed");
  await page.keyboard.press("Enter");
  await see("committed by an operator");
  await act("Forget");
  await see("is forgotten");

  await open(baseUrl, "queues/letters");
  await see("rejected: no such item");
  await rows().filter({ hasText: "tea" }).getByRole("checkbox").check();
  await inspect("dead-letters");
  await act("Retry");
  await see("Moved 1 job back.");
  await rows().filter({ hasText: "junk" }).getByRole("link").click();
  await see('"item": "junk"');
  await inspect("message");
  await act("Delete");
  await see(/no longer at this place.*Attempt 1\s+failed.*no such item/s);

  await follow("Queues", "stock");
  await act("Change limits", { maxMessages: "100" });
  await see("100, 98 free");

  await follow("Sessions");
  await see("worker-7");
  await inspect("sessions");
  await act("End session", {}, rows().filter({ hasText: "worker-7" }));
  await see("Ended the session worker-7.");
  await follow("Store");
  await see("primary");
  await inspect("store");

  expect(await bodiesOf(c, "orders")).toEqual(["milk", "rice", "tea"].map(order));
  expect(await bodiesOf(c, "bills")).toEqual(["bill"]);
  for (const queue of ["letters", "payments"])
    expect(await countsOf(c, queue)).toEqual({ available: 0, leased: 0, held: 0 });
});

itInFull("shows Sessions and Store smaller than the queues, and opens them by keyboard", async () => {
  await open((await emptyService()).url);
  await page.locator("h1:focus").waitFor();
  const fontSizeOf = async (name: string): Promise<number> =>
    Number(
      await page.evaluate(`parseFloat(getComputedStyle(document.querySelector('nav [href="#/${name}"]')).fontSize)`),
    );

  for (const [before, name] of [
    ["Transactions", "Sessions"],
    ["Sessions", "Store"],
  ] as const) {
    await page.getByRole("link", { name: before, exact: true }).focus();
    await page.keyboard.press("Tab");
    await page.keyboard.press("Enter");
    await page.locator("h1:focus", { hasText: name }).waitFor();
    expect(await fontSizeOf(name.toLowerCase())).toBeLessThan(await fontSizeOf("queues"));
  }
  await inspect("minor-sections");
});

itInFull("says from when the backup of a restored store is", async () => {
  const CAIRN_DATA = newFolder();
  await (await serviceOn(CAIRN_DATA)).stop();
  const repaired = await runCairn(["store", "repair", "--backup-time", "2025-11-30T09:30:00Z"], { CAIRN_DATA });
  expect(repaired).toMatchObject({ code: 0 });
  await open((await serviceOn(CAIRN_DATA)).baseUrl, "store");
  await see(/backup from\s+2025-11-30T09:30:00.000Z/);
});

it("shows markup in bodies, headers and reasons as text", async () => {
  const { c, url } = await stuckService();
  const markup = (name: string): string => `<i>${name}</i><img src=x onerror="throw 1">&amp;#?`;
  const message = { body: `${markup("body")}\né`, headers: { [markup("name")]: markup("value") } };
  await open(url, "queues/orders");
  await act("Send a job", { Body: message.body, Headers: JSON.stringify(message.headers) });
  await see("The body is not JSON");
  await inspect("send");
  await page.getByLabel("Format").selectOption("Text");
  await button("Send a job", page.getByRole("dialog")).click();
  await see("Sent the job");
  const [sent] = await take(c, "orders");
  expect(sent).toMatchObject(message);
  expectOk(await c.reject([sent?.deliveryId ?? ""], markup("note")));

  await open(url, "queues/letters");
  await find("Text", markup("VALUE"));
  await see(/1 found.*<i>body<.*rejected: <i>note</s);
  await rows().getByRole("link").click();
  await page.reload();
  for (const name of ["body", "name", "value", "note"]) await see(markup(name));
  await open(url, `transactions/${xid}`);
  await act("Roll back", { Reason: markup("reason") });
  await see(markup("reason"));
});

itInFull("sends a message with a priority, and shows it", async () => {
  const { c, url } = await stuckService();
  expectOk(await c.call("PUT", "/queues/lanes", { body: { priorities: 3 } }), 201);
  await open(url, "queues/lanes");
  await act("Send a job", { Body: "1", Priority: "0" });
  await see("Sent the job");
  expect(await browseAll(c, "lanes")).toMatchObject([{ body: "1", priority: 0 }]);
  await page.getByRole("columnheader", { name: "Priority" }).waitFor();
});

it("lists a queue's timers as text, finds one by its key, and cancels it through `cairn console`", async () => {
  const { url } = await emptyService();
  const { baseUrl, close } = await startConsole({ url, port: 0 });
  onTestFinished(close);
  const cairn = new Cairn({ url });
  const queue = cairn.queue("mails");
  await queue.declare();
  const markup = '<i>body</i><img src=x onerror="throw 1">';
  await queue.schedule("a-nightly", markup, {
    cron: "0 3 1 7 *",
    timeZone: "Europe/Berlin",
    contentType: "text/plain",
  });
  await Promise.all(Array.from({ length: 51 }, (_, i) => queue.schedule(`cart-${100 + i}`, i, { inSeconds: 86_400 })));
  const timers = [{ queue: "mails", key: "cart-100", cancel: true }];
  await cairn.connection.call("POST", `/dtx/${xid}/prepare`, { body: { timers } });

  await open(baseUrl, "queues/mails");
  await see(/The first 50 timers.*0 3 1 7 \* \(Europe\/Berlin\)/s);
  await see(markup);
  await page.getByLabel("Find timers").fill("cart-150");
  await page.keyboard.press("Enter");
  await expect.poll(() => rows().count()).toBe(1);
  await inspect("timers");
  await act("Cancel timer");
  await see(/No timer has such a key.*Cancelled the timer cart-150/s);
  expect(await Array.fromAsync(queue.timers({ prefix: "cart-" }))).toHaveLength(50);

  await open(baseUrl, "queues/mails?timer=cart-100");
  await follow("held by a transaction");
  await see(/cart-100\s+cancels the timer/);
});

it("asks before it deletes, works by keyboard, and offers no change if it is read-only", async () => {
  const { c, url } = await stuckService();
  const press = async (...keys: readonly string[]): Promise<void> => {
    for (const key of keys) await page.keyboard.press(key);
  };
  await open(url, `queues/stock/${(await browseAll(c, "stock"))[0]?.sequence}`);
  await see("Properties");
  await press("Tab", "Enter");
  await see("can't be undone");
  await press("Escape");
  expect(await bodiesOf(c, "stock")).toEqual(["a", "b"]);
  await press("Enter", "Tab", "Enter");
  await see("Deleted 1 job.");
  expect(await bodiesOf(c, "stock")).toEqual(["b"]);

  const { baseUrl, close } = await startConsole({ url, port: 0, readOnly: true });
  onTestFinished(close);
  await open(baseUrl, "queues/letters");
  await see(/Read-only.*no such item/s);
  expect(await page.getByRole("button").allInnerTexts()).toEqual(["Refresh", "Find"]);
});

itInFull("explains an empty service, a subscription, a wrong address and a service that is gone", async () => {
  const { c, url, stop } = await emptyService();
  for (const [view, text] of Object.entries({
    sessions: "No session",
    transactions: "No transaction",
    "queues/x": "no queue x",
    "transactions/x": "not an xid",
    x: "no such page",
    queues: "no queues yet",
  })) {
    await open(url, view);
    await see(text);
  }
  await inspect("empty");
  expectOk(await c.declare("other"), 201);
  const push = { target: { sqs: `${url}/000000000000/other` }, paused: true };
  expectOk(await c.call("PUT", "/queues/hooks", { body: { push } }), 201);
  await follow("hooks");
  await act("Resume");
  await see(/Subscription.*active.*000000000000\/other.*Resumed/s);
  await stop();
  await see("check that Cairn is running");
  await inspect("error");
});

itInFull("a queue is paused and resumed, and gets a rate limit", async () => {
  const { c, url } = await emptyService();
  expectOk(await c.call("PUT", "/queues/mails", { body: { priorities: 3 } }), 201);
  await enqueueBodies(c, "mails", ["a", "b"]);
  await open(url, "queues/mails");
  await act("Pause queue");
  await see("paused: no consumer gets jobs");
  expect(await take(c, "mails")).toEqual([]);
  await act("Change delivery", { "Rate limit: jobs": "1", "Rate limit: seconds": "90", "at once": "4" });
  await see(/1 in 90 s.*4 jobs of a group at once.*3 lanes/s);
  await act("Change delivery", { "Rate limit: jobs": "" });
  await expect.poll(async () => (await c.getQueue("mails")).body, { timeout: WAIT_MS }).not.toHaveProperty("rateLimit");
  await act("Resume queue");
  await see("Resumed the queue");
  expect(await take(c, "mails", 2)).toHaveLength(2);
});

itInFull("a long redrive shows its progress, and can be stopped and finished", async () => {
  const { c, url } = await stuckService();
  await enqueueBodies(c, "orders", Array(1_248).fill("a"));
  for (let i = 0; i < 6; i++) expectOk(await c.reject(idsOf(await take(c, "orders", 208))));
  const { held, release } = await holdAfter(1, /redrive$/);
  await open(url, "queues/letters");
  await act("Retry all");
  await see("Moved 500 jobs back.");
  await held;
  await button("Stop").click();
  release();
  await see("Stopped. Moved 1000 jobs back.");
  await act("Retry all");
  await see("Moved 250 jobs back.");
  expect(await countsOf(c, "orders")).toMatchObject({ available: 1_250 });
});

itInFull("a redrive of all dead letters moves each once, although they fail again", async () => {
  const { c, url } = await emptyService();
  await c.declare("letters");
  await c.declare("orders", { deadLetterQueue: "letters" });
  const fail = async (count: number) =>
    expectOk(await c.reject((await take(c, "orders", count)).map(({ deliveryId = "" }) => deliveryId)));
  await enqueueBodies(c, "orders", Array(150).fill("a"));
  await fail(150);
  // They count in the depth of the queue, and are not moved.
  await c.enqueue("letters", Array(20).fill({ body: "later", delaySeconds: 900 }));
  await page.route(/redrive$/, async (route) => {
    const response = await route.fetch();
    await fail((await response.json()).redriven);
    await route.fulfill({ response });
  });
  await open(url, "queues/letters");
  await act("Retry all");
  await see("Moved 150 jobs back.");
  expect(await c.stats("orders")).toMatchObject({ enqueued: "300" });
});

const many = 100_000;

itInFull(`stays usable with 1,000 queues, and with ${many.toLocaleString("en")} messages in one`, async () => {
  const { c, url, advanceTime } = await emptyService();
  for (let i = 0; i < 1_000; i++) expectOk(await c.declare(`q${i}`), 201);
  await enqueueBodies(
    c,
    "q999",
    Array.from({ length: many - 1 }, (_, i) => `body ${i}.`),
  );
  expectOk(await c.enqueue("q999", [{ body: "needle", messageId: "last" }]), 201);
  await advanceTime(600);
  await open(url);
  await see(new RegExp(`q999\\s+${many} jobs waiting.*50 of 1,000`, "s"));
  await page.getByLabel("Filter by name").pressSequentially("q99");
  await expect.poll(() => rows().count()).toBe(11);
  await follow("q999", "Next page");
  await see("body 25.");
  expect(await rows().count()).toBe(25);

  const { release } = await holdAfter(0, /messages\?text=needle/);
  await find("Text", "needle");
  await see("Searching: 0 found");
  await inspect("search");
  await button("Stop").click();
  await see("Stopped: 0 found");
  release();
  await page.unrouteAll({ behavior: "wait" });
  await button("Find").click();
  await see(/1 found.*needle/s);
  await find("Id", "last");
  await see(/needle\s+waiting/);
});

it.each(["queues", "queues/orders"])("%s refreshes without reading messages, and not in a hidden tab", async (view) => {
  const { c, url } = await stuckService();
  // In a short queue, the running jobs are live, too.
  await enqueueBodies(c, "orders", Array(1_000).fill("a"));
  // A headless browser has no hidden tabs.
  const hide = (value: boolean): Promise<unknown> =>
    page.evaluate(
      `Object.defineProperty(document, "hidden", { value: ${value}, configurable: true }).dispatchEvent(new Event("visibilitychange"))`,
    );
  await page.clock.install();
  await page.addInitScript(`Object.defineProperty(document, "hidden", { value: true, configurable: true })`);
  await open(url, view);
  await see("2 jobs running");
  await see(view === "queues" ? /Done.*were counted/s : /Done.*Failed and retrying jobs.*Running jobs.*Next page/s);
  const paths: string[] = [];
  page.on("request", (request) => paths.push(new URL(request.url()).pathname));
  await page.clock.runFor(60_000);
  await enqueueBodies(c, "orders", Array(1_000).fill("a"));
  expect(paths.filter((path) => !path.startsWith("/console"))).toEqual([]);

  await hide(false);
  await page.getByRole("img", { name: /from 100\d to 200\d jobs/ }).waitFor();
  expect(paths.filter((path) => path.startsWith("/queues/") && !path.endsWith("/chart"))).toEqual([]);
});

itInFull("opens each message of a queue with several partitions", async () => {
  const { c, url } = await emptyService();
  expectOk(await c.declare("wide", { partitions: 4 }), 201);
  for (const group of "abcdef") expectOk(await c.enqueue("wide", [{ body: `of group ${group}`, group }]), 201);
  const messages = await browseAll(c, "wide");
  expect(messages).toHaveLength(6);
  for (const { sequence, body } of messages) {
    await open(url, `queues/wide/${sequence}`);
    await see(body);
  }
});

it("asks for a token, works with its scopes, and forgets it", async () => {
  const tokenFile = tokenFileWith(tokenOf("root"), `${tokenOf("viewer")} scopes=operate`);
  const { url, stop } = await startCairn({ tokenFile });
  onTestFinished(stop);
  await new Cairn({ url, token: tokenOf("root") }).queue("orders").declare();
  const urls: string[] = [];
  page.on("request", (request) => urls.push(request.url()));
  const signIn = async (who: string): Promise<void> => {
    await page.getByLabel("Token").fill(` ${tokenOf(who)} `);
    await Promise.all([page.waitForEvent("load"), button("Sign in").click()]);
  };
  await open(url, "queues/orders");
  await see("This service needs a token");
  await inspect("sign-in");
  await signIn("wrong");
  await see("The service does not know this token");

  await signIn("viewer");
  await act("Send a job", { Body: "1" });
  await see("this call needs the scope send");
  await button("Cancel").click();
  await inspect("signed-in");
  await Promise.all([page.waitForEvent("load"), button("Sign out").click()]);
  expect(await page.evaluate("sessionStorage.length")).toBe(0);

  await signIn("root");
  await act("Send a job", { Body: order("tea") });
  await see(order("tea"));
  writeFileSync(tokenFile, tokenOf("next"));
  await see("The service does not know this token");
  expect(urls.join()).not.toContain(SECRET);
});

it.each(["/console", "/console/"])(
  "works below a proxy's prefix, at %s, and trusts no answer of the proxy",
  async (path) => {
    const { url, c } = await emptyService();
    expectOk(await c.declare("orders"), 201);
    const proxy = await startProxy(url, "/admin/cairn");
    await page.goto(`${proxy.url}${path}#/queues`);
    await follow("orders");
    expect(await page.evaluate("document.images[0].decode().then(() => document.styleSheets.length)")).toBe(1);

    proxy.rule = (call) => call.startsWith("PATCH") && foreignAnswers["an empty 200"];
    await act("Pause queue");
    await see(/is not Cairn's.*The change may have been made/);
    await page.goto(`${proxy.url}/`);
    expect(page.url()).toBe(`${proxy.url}/docs`);
  },
);
