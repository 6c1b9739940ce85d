/** Drives the console in Chromium. With SCREENSHOTS set to a folder, each inspected view is saved there, wide and narrow. */

import axe from "axe-core";
import { type Browser, chromium, type Locator, type Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, beforeEach, expect } from "vitest";
import { chromiumPath } from "../../support/needs/chromium.ts";
import { isFull } from "../../support/suite/size.ts";
import { isRepeat, links } from "./service.ts";

export const WAIT_MS = 90_000;

let browser: Browser;
/** The page of the running test. */
export let page: Page;
/** Uncaught errors, and violations of the content security policy. */
let faults: string[];

/** Gives each test of the file a new page. */
export function useBrowser(): void {
  beforeAll(async () => {
    const executablePath = chromiumPath();
    if (executablePath === undefined) throw new Error("Chromium is missing: apt-get install chromium");
    // Playwright itself turns off updates and other background traffic. shop.test is for pages that are not a secure context.
    const args = [
      "--disable-gpu",
      "--disable-quic",
      "--no-proxy-server",
      "--host-resolver-rules=MAP shop.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ];
    browser = await chromium.launch({ executablePath, args });
  });

  afterAll(() => browser?.close());

  beforeEach(async () => {
    page = await browser.newPage();
    page.setDefaultTimeout(WAIT_MS);
    faults = [];
    page.on("pageerror", ({ message }) => faults.push(message));
    page.on("console", (line) => /Content.Security.Policy|Trusted/i.test(line.text()) && faults.push(line.text()));
  });

  afterEach(async () => {
    await page.close();
    expect(faults).toEqual([]);
  });
}

/** In a repeat, the page of a test's service comes from its `cairn console`. */
export const open = (url: string, view = ""): Promise<unknown> =>
  page.goto(`${(isRepeat && links.get(url)) || url}/console#/${view}`);
export const see = (text: string | RegExp): Promise<void> =>
  expect.poll(() => page.evaluate("document.body.innerText"), { timeout: WAIT_MS }).toMatch(text);
export const button = (name: string, within: Page | Locator = page): Locator =>
  within.getByRole("button", { name, exact: true });
export const rows = (): Locator => page.locator("tbody tr");

export async function follow(...names: readonly string[]): Promise<void> {
  for (const name of names) await page.getByRole("link", { name, exact: true }).click();
}

/** Opens the dialog of an action, fills it in, and confirms. */
export async function act(
  verb: string,
  fields: Readonly<Record<string, string>> = {},
  within?: Locator,
): Promise<void> {
  await button(verb, within).click();
  for (const [label, value] of Object.entries(fields)) await page.getByLabel(label).fill(value);
  await button(verb, page.getByRole("dialog")).click();
}

export async function find(by: "Id" | "Key" | "Text", wanted: string): Promise<void> {
  await page.getByLabel("Find by").selectOption(by);
  await page.getByLabel("Find jobs").fill(wanted);
  await page.keyboard.press("Enter");
}

/** Lets `count` calls pass, and holds later ones until `release`. */
export async function holdAfter(count: number, url: RegExp): Promise<{ held: Promise<void>; release(): void }> {
  const [held, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  let calls = 0;
  await page.route(url, async (route) => {
    if (++calls > count) {
      held.resolve();
      await released.promise;
    }
    await route.continue();
  });
  return { held: held.promise, release: released.resolve };
}

let inspected = 0;

/** Checks the view narrow and dark, then wide and light. Outside a full run, axe takes the two in turn. A repeat has the same views. */
export async function inspect(name: string): Promise<void> {
  if (isRepeat) return;
  const turn = inspected++ % 2 === 0 ? "dark" : "light";
  if (await page.evaluate("!window.axe")) await page.evaluate(axe.source);
  for (const [width, colorScheme] of [
    [375, "dark"],
    [1280, "light"],
  ] as const) {
    await page.setViewportSize({ width, height: 720 });
    await page.emulateMedia({ colorScheme });
    const violations = "axe.run().then((all) => all.violations.map(({ id, nodes }) => [id, nodes[0].html]))";
    if (isFull || colorScheme === turn)
      expect.soft(await page.evaluate(violations), `${name}, ${colorScheme}`).toEqual([]);
    expect.soft(await page.evaluate("document.documentElement.scrollWidth"), name).toBeLessThanOrEqual(width);
    if (process.env.SCREENSHOTS)
      await page.screenshot({ path: `${process.env.SCREENSHOTS}/${width}-${name}.png`, fullPage: true });
  }
}

export const card = (title: string): Locator =>
  page.locator(".card", { has: page.getByRole("heading", { name: title, exact: true }) });
