// tags: nightly
/** Version 0.8 takes the shared commits of a pushed event, and doesn't say whether it bills waits. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { answer, eventOf } from "../../client/support/events.ts";
import { insert, intercept, useShops } from "../../client/support/shop.ts";
import { startService } from "../../support/servers/service.ts";
import { useRelease } from "./release-code.ts";

const root = useRelease("5e856ea7");
let service: Awaited<ReturnType<typeof startService>>;
beforeAll(async () => {
  service = await startService({ root });
});
afterAll(() => service.stop());
const newShop = useShops({
  get baseUrl() {
    return service.baseUrl;
  },
});

it("commits each job of an event once, although the next one doesn't wait for that", async () => {
  const [shop, receipts] = [await newShop(), await newShop()];
  const jobs = [..."abcdef"];
  await shop.queue.sendAll(jobs.map((body) => ({ body })));
  const lastJob = Promise.withResolvers<void>();
  intercept(({ path, pass }) => (path === "/dtx" || path.endsWith("/commit")) && lastJob.promise.then(pass));
  const handler = (await shop.open({ serverless: true })).handler<string>(async ({ body }, tx) => {
    await tx.query(insert, [body]);
    await tx.send(receipts.queue, body);
    if (body === "f") lastJob.resolve();
  });

  expect(await handler(await eventOf(shop))).toEqual(answer(""));

  await shop.expectEmpty();
  expect([await shop.items(), (await receipts.bodies()).sort(), shop.errors]).toEqual([jobs, jobs, []]);
});

it("keeps an idle consumer waiting in its calls", async () => {
  const shop = await newShop();
  const waits: number[] = [];
  intercept(({ path, body }) => void (path.endsWith("/deliveries") && waits.push(JSON.parse(body).waitSeconds)));
  const consumer = shop.queue.consume(() => {});
  await expect.poll(() => waits.length).toBeGreaterThan(1);
  await consumer.stop();

  expect(waits.slice(0, 2)).toEqual([5, 5]);
});
