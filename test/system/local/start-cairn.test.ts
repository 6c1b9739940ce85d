// tags: nightly
import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { build } from "esbuild";
import { expect, onTestFinished, test } from "vitest";
import { builtConsole } from "../../../console/build.ts";
import { type StartCairnOptions, startCairn } from "../../../local/index.ts";
import { client } from "../../support/http/client.ts";
import { drain, expectOk, newQueue } from "../../support/steps/moves.ts";
import { expectBack, swapped } from "../../support/steps/swapped.ts";
import { timersOn } from "../../support/steps/timers.ts";
import { exchange } from "./raw-http.ts";

async function started(options?: StartCairnOptions) {
  const service = await startCairn(options);
  onTestFinished(service.stop);
  return { ...service, c: client(() => service.url) };
}

const aheadMsOf = async (url: string): Promise<number> =>
  Date.parse((await fetch(`${url}/health`)).headers.get("date") ?? "") - Date.now();

test("services in one process share neither data, clock nor log, and leave the environment alone", async () => {
  const environment = { ...process.env };
  const lines: string[] = [];
  const [one, two] = await Promise.all([started({ log: (line) => lines.push(line) }), started()]);
  const queue = await newQueue(one.c, ["coffee"]);
  expect((await two.c.enqueue(queue, [{ body: "tea" }])).status).toBe(404);
  for (const { c } of [one, two]) await c.call("POST", `/queues/${queue}/purge`);
  expect(lines.map((line) => JSON.parse(line))).toMatchObject([{ queue, outcome: { httpStatus: 200 } }]);
  await one.advanceTime(3_600);
  expect(await aheadMsOf(one.url)).toBeGreaterThan(3_500_000);
  await one.stop();
  expect(await aheadMsOf(two.url)).toBeLessThanOrEqual(0);
  expect({ ...process.env }).toEqual(environment);
});

test("timers fire on their own, and follow advanceTime", async () => {
  const { c, advanceTime } = await started();
  const queue = await newQueue(c);
  const timers = timersOn(c, queue);
  expectOk(await timers.set("soon", { inSeconds: 0 }));
  expectOk(await timers.set("tomorrow", { inSeconds: 86_400 }));
  expect(expectOk(await c.acquire(queue, { waitSeconds: 20, settle: "none" })).deliveries).toMatchObject([
    { body: "soon" },
  ]);
  await advanceTime(80_000);
  expect(await timers.fired()).toEqual([]);
  await advanceTime(6_400);
  expect(await timers.fired()).toEqual(["tomorrow"]);
});

test("advanceTime ends delays, leases and transactions", async () => {
  const { c, advanceTime } = await started();
  const branch = await swapped(c);
  const queue = await newQueue(c);
  await c.enqueue(queue, [{ body: "later", delaySeconds: 600 }]);
  await advanceTime(300);
  expect(await drain(c, queue)).toEqual([]);
  await advanceTime(300);
  expect(expectOk(await c.acquire(queue, { leaseSeconds: 3_600 })).deliveries).toHaveLength(1);
  await advanceTime(3_600);
  expect(await drain(c, queue)).toMatchObject([{ body: "later", deliveryCount: 2 }]);
  await expectBack(branch);
});

test("a consumer that already waits gets the message whose delay advanceTime ends", async () => {
  const { c, advanceTime } = await started();
  const queue = await newQueue(c);
  await c.enqueue(queue, [{ body: "later", delaySeconds: 600 }]);
  const waiting = c.acquire(queue, { waitSeconds: 20 });
  await c.acquire(queue, { waitSeconds: 1 });
  await advanceTime(600);
  expect(expectOk(await waiting).deliveries).toMatchObject([{ body: "later" }]);
});

test("refuses a time that is none, a port in use, and a stopped service", async () => {
  const { url, advanceTime, stop } = await started();
  for (const seconds of [-1, Number.NaN, 1e13, "5"]) expect(() => advanceTime(seconds as number)).toThrow(RangeError);
  await expect(startCairn({ port: Number(new URL(url).port) })).rejects.toThrow("is in use");
  await stop();
  expect(() => advanceTime(1)).toThrow("was stopped");
});

test("answers /, /openapi.json and HEAD /health", async () => {
  const { url } = await started();
  expect(await (await fetch(url)).json()).toMatchObject({ name: "Cairn", openapi: "/openapi.json" });
  expect((await fetch(url, { headers: { accept: "text/html" } })).url).toBe(`${url}/docs`);
  expect(await (await fetch(`${url}/openapi.json?v=1`)).json()).toHaveProperty(["paths", "/health"]);
  const head = await exchange(Number(new URL(url).port), { method: "HEAD", path: "/health" });
  expect(head).toMatchObject({ status: 200, text: "" });
});

test("runs from one CommonJS file without the AWS SDK, prints nothing, and leaves no timer or server", async () => {
  const folder = await mkdtemp(join(tmpdir(), "cairn-bundled-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  const outfile = join(folder, "index.cjs");
  const external = ["@aws-sdk/*", "@smithy/*"];
  await build({
    entryPoints: ["local/index.ts"],
    outfile,
    bundle: true,
    define: { "import.meta.url": "__filename", "import.meta.dirname": "__dirname" },
    platform: "node",
    external,
    plugins: [builtConsole],
  });
  const program = `require("./index.cjs").startCairn().then(async ({ url, stop }) => {
    const post = (path, body) => fetch(url + path, { method: "POST", headers: { "content-type": "application/json" }, body });
    await fetch(url + "/queues/orders", { method: "PUT" });
    const waiting = post("/queues/orders/deliveries", '{"waitSeconds":20}').catch(() => {});
    const statuses = [(await fetch(url + "/docs")).status, (await post("/queues/orders/purge")).status];
    await stop();
    await waiting;
    console.log(...statuses, process.getActiveResourcesInfo().filter((name) => /Timeout|Server/.test(name)));
  })`;
  const args = ["--disable-warning=ExperimentalWarning", "--eval", program];
  expect(await promisify(execFile)(process.execPath, args, { cwd: folder, env: {} })).toEqual({
    stdout: "200 200 []\n",
    stderr: "",
  });
});
