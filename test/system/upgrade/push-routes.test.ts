// tags: nightly
/** Version 0.6 knows no routes. It must neither call one nor spend the attempts of its jobs. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, it, onTestFinished } from "vitest";
import { ordersAt, secret, startReceiver } from "../../api/push/support.ts";
import { usePostgres } from "../../support/postgres.ts";
import { startService } from "../../support/servers/service.ts";
import { today, useRelease } from "./release-code.ts";

const old = useRelease("83ad294a");
const postgres = usePostgres("fsync=on");

it.each(["SQLite file", "store in PostgreSQL"])(
  "0.6 leaves the jobs of a route alone, on the same %s",
  async (store) => {
    const isShared = store !== "SQLite file";
    const dataDir = mkdtempSync(join(tmpdir(), "cairn-routes-"));
    onTestFinished(() => rmSync(dataDir, { recursive: true }));
    const env = {
      DYNAMODB_ENDPOINT: undefined,
      SQS_ENDPOINT: undefined,
      CAIRN_TABLE: undefined,
      CAIRN_DATABASE: isShared ? postgres.url : undefined,
      CAIRN_SECRET_SHOP: secret,
      CAIRN_SCHEDULE_SECONDS: "1",
    };
    const serve = async (root: string) => {
      const service = await startService({ root, dataDir, env });
      onTestFinished(async () => void (await service.stop()));
      return { ...service, ...ordersAt(service.baseUrl) };
    };
    const { url, requests } = await startReceiver((response, { headers }) =>
      response.end(JSON.stringify({ call: headers["webhook-id"], batchItemFailures: [] })),
    );
    const target = { function: url, secret: "shop" };
    // The store has the level of the version that creates it.
    await (await serve(old)).stop();
    const upgraded = await serve(today);
    await upgraded.declare({ maxDeliveries: 1, push: { target } });
    await upgraded.stop();

    const older = await serve(old);
    await older.change({ batchSize: 5 });
    await older.send("a");
    // On a shared store, it leaves the queue to other servers, and gives no sign of that.
    await (isShared ? sleep(3_000) : older.fails(/./));
    expect(await older.listed()).toMatchObject({ depth: "1", push: { target } });
    expect(requests).toEqual([]);

    if (!isShared) await older.stop();
    await (await serve(today)).emptied();
    expect(requests.map(({ body }) => JSON.parse(String(body)).Records)).toMatchObject([
      [{ body: "a", attributes: { ApproximateReceiveCount: "1" } }],
    ]);
  },
);
