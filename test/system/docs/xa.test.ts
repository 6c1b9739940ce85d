// tags: slow
/** The programs of `xa.md`, as the page has them. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { text } from "node:stream/consumers";
import { expect, it, onTestFinished } from "vitest";
import { page } from "../../../scripts/docs/markdown.ts";
import { client } from "../../support/http/client.ts";
import { startProxy } from "../../support/http/proxy.ts";
import { startService } from "../../support/servers/service.ts";
import { takeAtAttempts } from "../../support/steps/backoff.ts";
import { bodiesOf, countsOf, enqueueBodies, expectOk } from "../../support/steps/moves.ts";
import { delayedOn } from "../../support/steps/times.ts";
import { programsIn } from "./programs.ts";

const [manager, inSeveralCalls] = programsIn(page("docs/protocol/xa.md"));

async function start() {
  const service = await startService();
  const folder = mkdtempSync(join(tmpdir(), "cairn-xa-"));
  onTestFinished(async () => {
    await service.stop();
    rmSync(folder, { recursive: true });
  });
  const proxy = await startProxy(service.baseUrl);
  const launch = (program = manager) => {
    writeFileSync(join(folder, "program.mjs"), String(program?.code));
    const child = spawn(process.execPath, ["program.mjs"], { cwd: folder, env: { CAIRN_URL: proxy.url } });
    const ended = Promise.all([text(child.stdout), text(child.stderr), once(child, "close")]);
    return {
      child,
      ended: ended.then(([stdout, stderr, [code, signal]]) => ({ stdout, stderr, exit: code ?? signal })),
    };
  };
  const bills = () => {
    using db = new DatabaseSync(join(folder, "billing.db"));
    return db
      .prepare("select item from bills")
      .all()
      .map(({ item }) => item);
  };
  return { c: client(service.baseUrl), proxy, launch, bills };
}

it.each([
  ["the manager", manager],
  ["the branch in several calls", inSeveralCalls],
])("%s prints what is below it", async (_, program) => {
  const { launch } = await start();

  expect(await launch(program).ended).toEqual({ stdout: program?.output, stderr: "", exit: 0 });
});

it.each([
  ["after", "/deliveries"],
  ["before", "/prepare"],
  ["after", "/prepare"],
  ["before", "/commit"],
  ["after", "/commit"],
])("the manager bills each order once if it is killed %s the call %s", async (when, path) => {
  const { c, proxy, launch, bills } = await start();
  const first = launch();
  const killAt = (call: string) => call.endsWith(path) && first.child.kill("SIGKILL");
  if (when === "before") proxy.rule = (call) => killAt(call) && { status: 502 };
  else proxy.lose = (call) => (killAt(call) ? first.ended : undefined);
  expect((await first.ended).exit).toBe("SIGKILL");
  Object.assign(proxy, { rule: undefined, lose: undefined });

  expect((await launch().ended).exit).toBe(0);

  expect(bills()).toEqual(["tea", "coffee"]);
  expect([await bodiesOf(c, "invoices"), await bodiesOf(c, "orders")]).toEqual([["tea", "coffee"], []]);
  expect(expectOk(await c.call("GET", "/dtx"))).toMatchObject({ branches: [] });
});

it("an order that the database refuses pauses, while the manager bills those behind it", async () => {
  const { c, launch, bills } = await start();
  expectOk(await c.call("PATCH", "/queues/orders", { body: { declare: true } }));
  await enqueueBodies(c, "orders", [""]);

  expect(await launch().ended).toMatchObject({ exit: 0, stderr: expect.stringContaining("CHECK constraint failed") });

  expect([bills(), await bodiesOf(c, "invoices")]).toEqual([
    ["tea", "coffee"],
    ["tea", "coffee"],
  ]);
  // A message that pauses counts as leased.
  const { available, leased } = await countsOf(c, "orders");
  expect(available + leased).toBe(1);
  expect(await bodiesOf(c, "orders.dead-letters")).toEqual([]);
});

it("an order whose prepare is refused pauses, so that restarts don't use up its attempts", async () => {
  const { c, proxy, launch } = await start();
  expectOk(await c.call("PATCH", "/queues/orders", { body: { declare: true } }));
  const ids = await takeAtAttempts(c, "orders", [10]);
  expectOk(await c.release(ids, { delaySeconds: 0 }));
  proxy.rule = (call) => call.endsWith("/prepare") && { status: 409, text: "the queue is full" };

  expect(await launch().ended).toMatchObject({ exit: 1, stderr: expect.stringContaining("the queue is full") });

  expect(Object.keys(await delayedOn(c, "orders"))).toEqual(["10"]);
});
