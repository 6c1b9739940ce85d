// tags: nightly needs-chromium
/** The questions of an engineer on call, asked of the demo's shop. Each begins on the first page, and may take three clicks. */

import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from "vitest";
import { startConsole } from "../../../cli/console/console.ts";
import type { Loopback } from "../../../cli/loopback.ts";
import { type Scene, startScene } from "../../../examples/on-call/scene.ts";
import { client } from "../../support/http/client.ts";
import { countsOf } from "../../support/steps/moves.ts";
import { act, button, card, follow, inspect, open, page, rows, see, useBrowser } from "./page.ts";

let scene: Scene;
let served: Loopback;
const c = client(() => scene.url);

useBrowser();

beforeAll(async () => {
  scene = await startScene({ isBrief: true });
  served = await startConsole({ url: scene.url, port: 0 });
});

afterAll(async () => {
  await served?.close();
  await scene?.stop();
});

beforeEach(async () => {
  // If a link moves under its pointer, Playwright stops that click at the window, and clicks again.
  await page.addInitScript('window.clicks = 0; document.addEventListener("click", () => window.clicks++, true)');
  await open(served.baseUrl);
});

afterEach(async () => expect(await clicks()).toBeLessThanOrEqual(3));

const clicks = (): Promise<number> => page.evaluate("window.clicks");

it("counts each queue's own dead letters, although the queues share one dead-letter queue", async () => {
  await see(/payments\s+122 failed jobs/);
  const cells = (queue: string) =>
    rows()
      .filter({ has: page.getByRole("link", { name: queue }) })
      .locator('[data-title="Failed"]');
  expect(await Promise.all(["payments", "emails", "thumbnails"].map((queue) => cells(queue).textContent()))).toEqual([
    "122",
    "66",
    "0",
  ]);
  await see(/Failed 216.*thumbnails\s+no problem/s);
  await inspect("on-call");
});

it("which tenant floods?", async () => {
  await see("megastore floods it with 2,401");
  await follow("imports");
  await see(/Tenants that flood.*megastore\s+2,401\s+at its limit of 2/s);
  expect(await clicks()).toBe(1);
});

it.each(["prices/megastore", "prices-1"])("why is the job %s late?", async (keyOrId) => {
  await see("were counted");
  await page.getByLabel("Find a job").click();
  await page.keyboard.type(`${keyOrId}\n`);
  await see(/Why this job waits.*megastore.*limit.*prices-1\s+\S+\s+imports/s);
  expect(await clicks()).toBe(1);
  await inspect("late");
});

it("what became of a job that has ended?", async () => {
  await follow("Runs");
  await page.getByLabel("Outcome").selectOption("done");
  const outcomes = async () => new Set(await rows().locator('[data-title="Outcome"]').allTextContents());
  await expect.poll(outcomes).toEqual(new Set(["done"]));
  const job = await page.locator("tr", { hasText: "done" }).locator("a.id").first().textContent();
  await page.getByLabel("Find a job").click();
  await page.keyboard.type(`${job}\n`);
  await see(/No job found.*Runs that contain this text.*done/s);
});

it("what failed last night?", async () => {
  await follow("Failures");
  await see(
    /Failed and retrying jobs.*fetch failed.*payments\s+failed\s+12 h ago\s+118\s.*SyntaxError.*emails\s+failed\s+9 h ago\s+64\s.*TimeoutError.*retrying.*ENOENT.*Failed attempts.*fetch failed.*354/s,
  );
  expect(await clicks()).toBe(1);
  await see(/Failed query +← .*UNIQUE constraint failed: orders.id[^←]*\s22\s.*cents_not_negative[^←]*\s6\s/s);
  expect(await page.getByText("no cause").count()).toBe(0);
  await inspect("failures");
  await follow("Newest");
  await see(/Failed and retrying jobs.*TimeoutError.*ENOENT.*SyntaxError.*fetch failed.*Failed attempts/s);
  await page.getByLabel("Period").selectOption("Last 12 hours");
  await see(/^(?!.*fetch failed).*Retry all 64.*Failed attempts.*192/s);
});

it.each([
  ["queues", "Problems first"],
  ["failures", "Failed and retrying jobs"],
])("on a phone, the first screen of %s has the first problem", async (view, title) => {
  await page.setViewportSize({ width: 375, height: 667 });
  await open(served.baseUrl, view);
  await see(view === "queues" ? /Retried.*were counted/s : /Retried.*Retry all that match/s);
  const box = await card(title).locator("tbody :is(.badge, .error)").first().boundingBox();
  expect(Number(box?.y) + Number(box?.height)).toBeLessThan(667);
});

it.each(["Failed and retrying jobs", "Failed attempts"])("where in the code did one of the %s fail?", async (title) => {
  await follow("Failures");
  await card(title).getByRole("link", { name: "SyntaxError" }).click();
  await page.locator("a.id").first().click();
  await see(/at (async )?\S*readAnswer \(.*faults\.ts:\d+/);
  // One click leads to the group, and two from there to the stack.
  expect(await clicks()).toBe(3);
  await inspect(`stack-of-${title.split(" ").at(-1)}`);
});

it("what happened to one of those jobs?", async () => {
  await follow("orders");
  await card("Failed and retrying jobs").locator("a.error").first().click();
  await see(/22 found.*failed 3 times: DrizzleQueryError.*← .*UNIQUE/s);
  await inspect("group");
  await rows().first().getByRole("link").click();
  await see(
    /Last error.*UNIQUE constraint.*Timeline.*Sent to orders.*Attempt 1\s+retried.*took [\d.]+ s · on worker-\d\s+DrizzleQueryError.*Attempt 2\s+retried.*Attempt 3\s+failed.*Now\s+failed, and kept in dead-letters/s,
  );
  expect(await page.evaluate("document.body.innerText")).not.toMatch(/\dT\d\d:|[a-z](At|Id|Count)\b|Redrive/);
  await inspect("timeline");
});

it("retry all of last night's failures", async () => {
  await follow("Failures");
  await button("Retry all that match (223)").click();
  await see(/Retry 223 jobs\?\s+216 failed jobs in dead-letters.*7 jobs of webhooks/s);
  await inspect("retry-all");
  await button("Retry all that match (223)", page.getByRole("dialog")).click();
  await see(/No failed or retrying job found.*Retried 223 of 223 jobs/s);
  expect(await clicks()).toBe(3);
  const queues = ["payments", "emails", "orders", "webhooks", "dead-letters"];
  const counts = await Promise.all(queues.map((queue) => countsOf(c, queue)));
  expect(counts.map(({ available }) => available)).toEqual([122, 66, 28, 7, 0]);
});

it("what ran, and how long did it take?", async () => {
  await follow("Runs");
  await see(/done\s+photo-\d+\s+thumbnails\s+[a-z-]+\s+worker-\d\s+1\s+[\d.]+ m?s\s+[\d.]+ s/);
  expect(await clicks()).toBe(1);
  await page.getByRole("link", { name: "thumbnails" }).first().click();
  await see("The last day in thumbnails");
  await follow("Week");
  await see(/The last week in thumbnails.*Done [1-9].*Duration\s+Median [\d.]+ s\s+p99 [\d.]+ s/s);
  await inspect("runs");
});

it("did the hourly report run?", async () => {
  await follow("reports");
  await see(/stock-levels.*0 \* \* \* \* \(UTC\)\s+done\s+\d+ \w+ ago, took/s);
  await inspect("last-run");
});

it("which job hangs? Cancel it", async () => {
  await follow("exports");
  await see(/ledger\/tea-house\s+worker-\d\s+1\s+[23] h/);
  expect(await page.getByLabel("Progress of the job").getAttribute("value")).toBe("0.37");
  await see(/74 of 200 · changed [23] h ago/);
  expect(await page.locator("main").textContent()).not.toMatch(/for another|up to \d+ \w+ more/);
  await inspect("running");
  await act("Cancel job");
  await see("cancelled, and ending");
  expect((await c.accept(scene.hung)).body).toMatchObject({ outcomes: [{ status: "lease-lost" }] });
});
