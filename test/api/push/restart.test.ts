// tags: nightly not-on-postgres-store
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { SQSEvent } from "aws-lambda";
import { expect, onTestFinished, test } from "vitest";
import { type RunOptions, runService } from "../../../local/service.ts";
import { fileSources } from "../../../local/triggers/file-source.ts";
import { onSqlite } from "../../../shared/runtime/sqlite.ts";
import { startService } from "../../support/servers/service.ts";
import { startTableEngine } from "../../support/servers/table-engine.ts";
import { ordersAt, secret, startReceiver } from "./support.ts";

test("a stop returns the messages of running calls, and a start without --push ends the subscription", async () => {
  const folder = mkdtempSync(join(tmpdir(), "cairn-push-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const during = async (push: RunOptions["push"], work: (orders: ReturnType<typeof ordersAt>) => Promise<unknown>) => {
    const file = onSqlite(join(folder, "cairn.sqlite"));
    const storage = { ...file, sources: fileSources(file.queues) };
    const service = await runService(storage, { push, log: () => {}, shutdownMs: 0, scheduleSeconds: 0 });
    await work(ordersAt(service.url)).finally(service.stop).finally(file.close);
  };
  const bodies: unknown[] = [];
  const handler = ({ Records }: SQSEvent) => bodies.push(Records[0]?.body) === 1 && new Promise(() => {});

  await during({ orders: handler }, async ({ declare, send }) => {
    await declare();
    await send("a");
    await expect.poll(() => bodies).toEqual(["a"]);
  });
  await during({}, async ({ listed }) => expect(await listed()).not.toHaveProperty("push"));
  await during({ orders: handler }, ({ emptied }) => emptied());
  expect(bodies).toEqual(["a", "a"]);
});

test("on a DynamoDB API with a replica, a subscription goes on after kill -9", async () => {
  let status = 503;
  const { url, requests } = await startReceiver((response) => response.writeHead(status).end());
  const engine = await startTableEngine(tmpdir(), false);
  onTestFinished(engine.stop);
  const env = { CAIRN_REPLICAS: "copy", CAIRN_SECRET_SHOP: secret, DYNAMODB_ENDPOINT: engine.endpoint };
  const first = await startService({ env });
  onTestFinished(async () => void (await first.stop()));
  const orders = ordersAt(first.baseUrl);
  await orders.declare({ push: { target: { url, secret: "shop" }, timeoutSeconds: 5 } });
  await orders.send({ body: "1", group: "g" }, { body: "2", group: "g" });
  await orders.fails(/503/);
  await first.kill9();
  [status, requests.length] = [200, 0];
  const second = await startService({ env, dataDir: first.dataDir });
  onTestFinished(async () => void (await second.stop()));

  await expect.poll(() => requests.map(({ body }) => body).join(""), { timeout: 90_000 }).toMatch(/^1+2$/);
  await ordersAt(second.baseUrl).emptied();
  await ordersAt(second.baseUrl).call("DELETE", "/queues/orders");
});
