// tags: slow
/** `cairn.stop()` and work that is neither a consumer nor a transaction. `stop.test.ts` has the order of a stop. */
import { setImmediate } from "node:timers/promises";
import { expect, it } from "vitest";
import { Cairn } from "../../client/src/index.ts";
import { eventOf } from "./support/events.ts";
import { insert, intercept, never, useShops } from "./support/shop.ts";

const newShop = useShops();
const unhurried = { withinMs: 600_000 };

it("waits for a handler of pushed messages", async () => {
  const shop = await newShop();
  const cairn = new Cairn({ url: shop.url });
  const db = await shop.open({}, undefined, cairn);
  await shop.queue.send("tea");
  let stopped: Promise<void> | undefined;
  const handler = db.handler(async ({ body }, tx) => {
    stopped = cairn.stop(unhurried);
    await setImmediate();
    await tx.query(insert, [body]);
  });

  expect(await handler(await eventOf(shop))).toEqual({ batchItemFailures: [] });
  await stopped;
  expect(await shop.items()).toEqual(["tea"]);
});

it("waits for the last send of a loop that goes on sending", async () => {
  const shop = await newShop();
  const cairn = new Cairn({ url: shop.url });
  const sent: number[] = [];
  const send = async (): Promise<void> => {
    for (;;)
      await cairn
        .queue(shop.name)
        .send(sent.length)
        .then(() => sent.push(sent.length));
  };
  const sending = send().catch(String);
  await cairn.stop(unhurried);
  const before = [...sent];

  expect(await sending).toMatch("was stopped");
  expect(await shop.bodies()).toEqual(before);
});

it("at its deadline, ends a call without an answer, which may have done its work", async () => {
  const shop = await newShop();
  const cairn = new Cairn({ url: shop.url, retryForMs: 600_000 });
  const called = Promise.withResolvers<void>();
  intercept(() => {
    called.resolve();
    return never();
  });
  const sending = cairn.queue(shop.name).send(1);
  await called.promise;
  await cairn.stop({ withinMs: 0 });

  await expect(sending).rejects.toMatchObject({
    retryable: true,
    message: expect.stringContaining("stop() has ended"),
  });
});

it("keeps no loop whose message was settled, even if the program never continues it", async () => {
  const { cairn, queue } = await newShop();
  await queue.send("job");
  const { value: delivery } = await queue.deliveries().next();
  await delivery.accept();

  expect(cairn.connection.parts.consumers.size).toBe(0);
});

it("ends a loop whose body settles its messages later", async () => {
  const shop = await newShop();
  const cairn = new Cairn({ url: shop.url });
  await shop.queue.send("job");
  const loop = cairn.queue(shop.name).deliveries();
  const { value: delivery } = await loop.next();
  const waiting = loop.next();
  await delivery.accept();
  await cairn.stop(unhurried);

  expect(await waiting).toEqual({ done: true, value: undefined });
});
