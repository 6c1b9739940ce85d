// tags: nightly
import { afterAll, beforeAll, expect, it } from "vitest";
import { page, section } from "../../../scripts/docs/markdown.ts";
import { useService } from "../../support/service.ts";
import { begin, consume, endAndPrepare, enqueueBodies, expectOk, newSession, take } from "../../support/steps/moves.ts";
import { inClone, type Shell, startShell, withoutNpm } from "./shell.ts";
import { stepsOf } from "./steps.ts";

const troubleshooting = page("docs/operations/troubleshooting.md");
const text = inClone(section(troubleshooting, "Stuck jobs"));
const service = useService();
let shell: Shell;

beforeAll(async () => {
  shell = await startShell({ CAIRN_URL: service.baseUrl });
});

afterAll(() => shell.end());

it("the page explains what `queues` says about a broken service, and its commands repair it", async () => {
  const c = service.client;
  for (const queue of ["audit", "letters", "payments", "bills", "mails"]) expectOk(await c.declare(queue), 201);
  expectOk(await c.declare("orders", { deadLetterQueue: "letters" }), 201);
  expectOk(await c.declare("stock", { maxMessages: 2 }), 201);
  await enqueueBodies(c, "stock", ["a", "b"]);
  await enqueueBodies(c, "orders", ["poison", "a", "b"]);
  const [poison] = await take(c, "orders", 3, 40_000);
  expectOk(await c.reject([poison?.deliveryId ?? ""], "no such item"));
  await enqueueBodies(c, "payments", ["paid"]);
  await enqueueBodies(c, "audit", ["a"]);
  await enqueueBodies(c, "mails", ["welcome"]);
  const [mail] = await take(c, "mails");
  expectOk(
    await c.release([mail?.deliveryId ?? ""], { delaySeconds: 3_600, reason: "Error: the mail server is down" }),
  );
  expectOk(await c.declare("thumbs", { maxDeliveries: 1 }), 201);
  await enqueueBodies(c, "thumbs", ["broken"]);
  const [thumb] = await take(c, "thumbs");
  expectOk(await c.release([thumb?.deliveryId ?? ""]));
  const s = await newSession(c);
  const branch = await begin(s, "1.6f7264657273.01");
  await consume(branch, "payments");
  await enqueueBodies(branch, "bills", ["bill"]);
  await endAndPrepare(s, "1.6f7264657273.01");

  const [first, ...steps] = stepsOf(text, (command) => command.startsWith("npm run"));
  const found = await shell.type(`${first?.command} --old 0s`);
  const explained = [...text.matchAll(/^### "(.+)"/gm)].map(([, problem = ""]) => problem);
  expect(explained).toHaveLength(10);
  // This service is not held, and its table throttles nothing.
  for (const problem of explained.filter((one) => !/^(throttled|This store is held)/.test(one)))
    expect(found).toContain(problem);
  for (const { command, says } of steps) expect(await shell.type(await withoutNpm(command)), command).toContain(says);

  expect((await c.listQueues()).body.queues).toMatchObject([
    { queue: "audit", depth: "1" },
    { queue: "bills", depth: "1" },
    { queue: "letters", depth: "0" },
    { queue: "mails", depth: "1" },
    { queue: "orders", depth: "3" },
    { queue: "payments", depth: "0" },
    { queue: "stock", freeMessages: 98 },
    { queue: "thumbs", hasStuckMessages: true },
  ]);
});

it("the alarms name commands that exist", async () => {
  const commands = new Set(section(troubleshooting, "Alarms").match(/(?<=`)cairn [^`]+/g));
  expect(commands.size).toBeGreaterThan(3);
  for (const command of commands) {
    expect(await shell.type(await withoutNpm(inClone(command))), command).not.toContain("Usage:");
  }
});
