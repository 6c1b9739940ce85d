// tags: slow
/** On PostgreSQL, a recovery on a schedule lets an idle database sleep, and still finds the rows that other processes have left. */
import { expect, it, onTestFinished, vi } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { useInlineService } from "../support/inline-service.ts";
import { down, intercept, useShops } from "../support/shop.ts";
import { insertInOutbox } from "../support/sql/statements.ts";

const service = useInlineService();
const newShop = useShops(service);

async function start() {
  const shop = await newShop();
  const newProgram = (options = {}, pool = shop.newPool()) =>
    shop.open({ serverless: true, onError() {}, ...options }, pool, new Cairn({ url: shop.url, retryForMs: 0 }));
  const pool = shop.newPool();
  const { recoveryHandler } = await newProgram({}, pool);
  const connect = vi.spyOn(pool, "connect");
  /** Runs the recovery. */
  const wakes = async (): Promise<boolean> => {
    connect.mockClear();
    await recoveryHandler();
    return connect.mock.calls.length > 0;
  };
  expect([await wakes(), await wakes()]).toEqual([true, false]);
  return { ...shop, newProgram, wakes };
}

const failHandOvers = () => intercept(({ path }) => path.endsWith("/prepare") && down());

it.each([true, false])("finds the rows that a program with serverless: %s has left", async (serverless) => {
  const { name, newProgram, wakes, bodies } = await start();
  const db = await newProgram({ serverless, outboxWaitMs: 50 });
  const end = failHandOvers();
  await db.transaction((tx) => tx.send(name, 1, { key: "k" }));
  await db.stop({ withinMs: 0 });
  end();
  expect(await bodies()).toEqual([]);
  await service.advanceTime(3_600);

  expect([await wakes(), await bodies(), await wakes()]).toEqual([true, [1], false]);
});

it("finds a row that was committed after it had seen that row's sign", async () => {
  const { name, newProgram, wakes, bodies } = await start();
  const db = await newProgram({ outboxWaitMs: 50 });
  await db.transaction((tx) => tx.send(name, 1, { key: "a" }));
  expect(await wakes()).toBe(true);
  const paths: string[] = [];
  const end = intercept(({ path }) => paths.push(path) > 0 && path.endsWith("/prepare") && down());
  await db.transaction((tx) => tx.send(name, 2, { key: "b" }));
  await db.stop({ withinMs: 0 });
  end();
  await service.advanceTime(91);

  expect(paths.filter((path) => path.startsWith("/sessions/rows-"))).toEqual([]);
  expect([await wakes(), await bodies(), await wakes()]).toEqual([true, [1, 2], false]);
});

it("finds the rows of db.within", async () => {
  const { name, admin, newProgram, wakes, bodies } = await start();
  const client = await admin.connect();
  onTestFinished(() => client.release());
  await client.query("begin");
  await (await newProgram()).within(client).send(name, 1);
  await client.query("commit");

  expect([await wakes(), await bodies()]).toEqual([true, [1]]);
});

it("sleeps on after a function's plain jobs", async () => {
  const { name, newProgram, wakes, bodies } = await start();
  await (await newProgram()).transaction((tx) => tx.send(name, 1));

  expect([await wakes(), await bodies()]).toEqual([false, [1]]);
});

it("stays awake while rows wait for their queue", async () => {
  const { name, queue, newProgram, wakes, bodies } = await start();
  const db = await newProgram({ outboxWaitMs: 50 });
  const end = failHandOvers();
  await db.transaction((tx) => tx.send(name, 1, { key: "k" }));
  await db.stop({ withinMs: 0 });
  end();
  await queue.delete();
  await service.advanceTime(91);
  await expect(wakes()).rejects.toThrow("left work unfinished");
  await wakes();
  await queue.declare();

  expect([await wakes(), await bodies()]).toEqual([true, [1]]);
});

it("a function commits no rows that it can't announce, and any other process does", async () => {
  const { name, newProgram, column } = await start();
  const [inFunction, server] = [await newProgram(), await newProgram({ serverless: false })];
  intercept(down);

  await expect(inFunction.transaction((tx) => tx.send(name, 1, { key: "a" }))).rejects.toMatchObject({
    code: "unavailable",
  });
  await server.transaction((tx) => tx.send(name, 2, { key: "b" }));
  expect(await column("select body from cairn_outbox")).toEqual(["2"]);
});

it.each(["an outage of Cairn", "a day"])("finds a row without a sign after %s", async (what) => {
  const { name, admin, wakes, bodies } = await start();
  await admin.query(insertInOutbox, [name, "1", null]);
  expect(await wakes()).toBe(false);
  if (what === "a day") {
    vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 86_400_000, shouldAdvanceTime: true });
    onTestFinished(() => void vi.useRealTimers());
  } else {
    const end = intercept(down);
    await expect(wakes()).rejects.toThrow("fetch failed");
    end();
  }

  expect([await wakes(), await bodies()]).toEqual([true, [1]]);
});

it("promises no heartbeats, which it would miss", async () => {
  vi.stubEnv("CAIRN_RECOVERY_SECONDS", "60");
  onTestFinished(() => void vi.unstubAllEnvs());
  const heartbeats: string[] = [];
  intercept(({ headers }) => void (headers?.["cairn-heartbeat"] && heartbeats.push(headers["cairn-heartbeat"])));
  await start();

  expect(heartbeats).toEqual([expect.not.stringContaining("periodSeconds")]);
});
