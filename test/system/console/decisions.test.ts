// tags: nightly needs-chromium
/** A transaction's page, and the decisions that an operator makes there. Each test goes through `cairn console`. */
import { expect, it } from "vitest";
import { expectOk, expectXa, newQueue, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { act, button, card, follow, open, page, see, useBrowser } from "./page.ts";
import { emptyService, type TestService } from "./service.ts";
import { xid } from "./support.ts";

useBrowser();

/** Opens a transaction that takes the first of three jobs that were sent together. */
async function openTransaction(): Promise<TestService> {
  const service = await emptyService();
  const { c, link } = service;
  const queue = await newQueue(c, ["apples", "bananas", "cherries"]);
  expectXa(await c.prepare(xid, { accept: idsOf(await take(c, queue)) }), "XA_OK");
  await open(link, `transactions/${xid}`);
  await see("apples");
  return service;
}

it("lists only the jobs that the transaction takes", async () => {
  await openTransaction();
  expect(await card("Its jobs").innerText()).not.toMatch(/bananas|cherries/);
});

it.each([
  ["Commit", "its manager", "is already committed."],
  ["Commit", "an operator", "is already committed by an operator."],
  ["Roll back", "its manager", "is already committed, not in doubt: nothing was changed."],
  ["Roll back", "an operator", "is already committed by an operator, not in doubt: nothing was changed."],
])("%s says so if %s has committed while the dialog was open", async (verb, who, text) => {
  const { c } = await openTransaction();
  await button(verb).click();
  await page.getByLabel("Reason").fill("the manager is gone");
  expectOk(await (who === "an operator" ? c.heuristic(xid, "commit") : c.commit(xid)));
  await button(verb, page.getByRole("dialog")).click();
  await see(`Transaction ${xid} ${text}`);
});

it("shows a decision that the manager has contradicted among the problems, until it is forgotten", async () => {
  const { c, link } = await openTransaction();
  await act("Roll back", { Reason: "the manager seems gone" });
  await see("Decided.");
  await c.commit(xid);
  await open(link);
  await see("An operator has decided 1 transaction against the transaction manager, so jobs and rows disagree.");
  await follow("Review");
  await see("rolled back by an operator, against its manager");
  await follow(xid);
  await act("Forget");
  await see("The transaction is forgotten.");
  await open(link);
  await see("Problems first");
  expect(await page.locator("main").innerText()).not.toContain("against");
});
