// tags: nightly
import { expect, it, onTestFinished } from "vitest";
import { page, section } from "../../../scripts/docs/markdown.ts";
import { useHttpApi } from "../../support/http-api.ts";
import { take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { inClone, startShell, withoutNpm } from "./shell.ts";
import { stepsOf } from "./steps.ts";

const { baseUrl, client: c } = await useHttpApi();

const answers = [
  section(page("docs/operations/troubleshooting.md"), "Which tenant floods the queue?"),
  section(page("docs/operations/troubleshooting.md"), "Why is this job late?"),
  section(page("docs/guides/failed-jobs.md"), "See what failed"),
  section(page("docs/guides/failed-jobs.md"), "Retry all failed jobs"),
  section(page("docs/guides/history.md"), "What ran, and how long did it take?"),
];

it("one command of the manual answers each of the five questions of someone on call", async () => {
  await c.call("PUT", "/queues/exports", { body: { tenants: true } });
  await c.enqueue("exports", Array(150).fill({ body: "", tenant: "acme" }));
  await c.call("PUT", "/queues/reports", { body: { paused: true } });
  await c.enqueue("reports", [{ body: "", key: "report:7" }]);
  await c.declare("failed");
  await c.declare("mails", { deadLetterQueue: "failed" });
  await c.enqueue("mails", Array(422).fill({ body: "" }));
  await c.accept(idsOf(await take(c, "mails", 300)));
  await c.reject(idsOf(await take(c, "mails", 118)), "mailbox 17 is full");
  await c.reject(idsOf(await take(c, "mails", 4)), "no template");
  const shell = await startShell({ CAIRN_URL: baseUrl });
  onTestFinished(() => shell.end());

  const steps = stepsOf(inClone(answers.join("")), () => true);
  expect(steps).toHaveLength(5);
  for (const { command, says } of steps) expect(await shell.type(await withoutNpm(command)), command).toContain(says);
});
