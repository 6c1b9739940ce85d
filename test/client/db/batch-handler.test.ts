// tags: nightly nightly-on-mariadb
/** `db.batchHandler`. `consuming/faults.test.ts` has its outages and crashes. */
import { it } from "vitest";
import { z } from "zod";
import { withDynamo } from "../../../client/src/dynamodb.ts";
import { Reject } from "../../../client/src/index.ts";
import type { BatchHandlerOptions } from "../../../client/src/postgres.ts";
import { useDynamo } from "../support/dynamo.ts";
import { answer, eventOf, lateAnswer } from "../support/events.ts";
import { insert, intercept, never, type Shop, useShops } from "../support/shop.ts";
import { expect, onTestFinished, useSideBySide } from "../support/side-by-side.ts";
import { postgresOnly } from "../support/sql/server.ts";

useSideBySide();
const newShop = useShops();
const dynamo = useDynamo();

/** Writes a row for each message, and notes each batch. */
async function start(shop: Shop, bodies: Iterable<unknown>, work = (_: string): unknown => undefined, options = {}) {
  await shop.queue.sendAll([...bodies].map((body) => ({ body })));
  const batches: string[] = [];
  const handler = (await shop.open()).batchHandler<string>(
    async (messages, tx) => {
      batches.push(messages.map(({ body }) => body).join(""));
      for (const { body } of messages) {
        await tx.query(insert, [body]);
        await work(body);
      }
    },
    options as BatchHandlerOptions<string>,
  );
  return { handler, batches };
}

const unavailable = async () => new Response("{}", { status: 503 });

const countsOn = async (shop: Shop) =>
  (await eventOf(shop)).Records.map(({ messageId, attributes }) => messageId + attributes.ApproximateReceiveCount);

it.concurrent("commits an event in one transaction, and only once", async () => {
  const shop = await newShop();
  const { handler, batches } = await start(shop, "abc");
  const event = await eventOf(shop);

  expect(await handler(event)).toEqual(answer(""));
  expect(batches).toEqual(["abc"]);
  await shop.expectEmpty();
  await handler(event);

  expect(await shop.items()).toEqual([..."abc"]);
});

it.concurrent("finds the guilty messages by halves, and commits the others", async () => {
  const dead = await newShop();
  const shop = await newShop({ deadLetterQueue: dead.name });
  const work = (body: string) => {
    if (body === "F") throw new Error("it fails");
    if (body === "R") throw new Reject("it is wrong");
  };
  const { handler } = await start(shop, [..."aFbR", 5, "c"], work, { schema: z.string(), retryDelaySeconds: 0 });

  expect(await handler(await eventOf(shop))).toEqual(answer("FR5"));

  expect([await shop.items(), await dead.bodies(), await countsOn(shop)]).toEqual([[..."abc"], ["R"], ["F2", "52"]]);
});

it.concurrent("takes a message that was delivered before alone and last, and keeps to batchSize", async () => {
  const shop = await newShop();
  const { handler, batches } = await start(shop, "abcde", undefined, { batchSize: 2 });
  for await (const message of shop.queue.deliveries()) {
    await message.release();
    break;
  }

  expect(await handler(await eventOf(shop))).toEqual(answer(""));
  expect(batches).toEqual(["bc", "de", "a"]);
});

it.concurrent("returns a batch uncounted at the timeout, and then counts only the message that hangs", async () => {
  const shop = await newShop();
  const { handler, batches } = await start(shop, "aHb", (body) => body === "H" && never());
  const withDeadline = () => {
    const untilMs = Date.now() + 8_000;
    return { getRemainingTimeInMillis: () => untilMs - Date.now() };
  };

  expect(await handler(await eventOf(shop), withDeadline())).toEqual(answer("aHb"));
  const again = await eventOf(shop, false, 20);
  expect(again.Records.map(({ attributes }) => attributes.ApproximateReceiveCount)).toEqual([..."111"]);
  expect(await handler(again, withDeadline())).toEqual(lateAnswer("Hb", "H"));

  expect([batches, await shop.items()]).toEqual([["aHb", "a", "H"], ["a"]]);
});

it.concurrent("doesn't count the half that still waits at the timeout", async () => {
  const shop = await newShop();
  let runs = 0;
  const { handler } = await start(shop, "Hb", () => (runs++ === 0 ? Promise.reject(new Error("it fails")) : never()));

  await handler(await eventOf(shop), { getRemainingTimeInMillis: () => 6_000 });

  // The dispatcher returns the message that has failed.
  expect(await countsOn(shop)).toEqual(["b1"]);
});

it.concurrent("reports a whole batch as blocked if Cairn fails only for it", async () => {
  const shop = await newShop();
  const { handler } = await start(shop, "ab");
  const event = await eventOf(shop);
  intercept(({ path, body }) => path.endsWith("/prepare") && body !== "" && unavailable());

  expect(await handler(event)).toEqual(answer("", "ab"));
  expect(await shop.items()).toEqual([]);
});

postgresOnly.it("learns across events how many messages fit a transaction of DynamoDB", async () => {
  const shop = await newShop();
  await dynamo.createTable(shop.name);
  await shop.queue.sendAll(Array.from({ length: 200 }, (_, n) => ({ body: `${n}` })));
  const errors: unknown[] = [];
  const options = { table: shop.name, recoverEverySeconds: 0, onError: (error: unknown) => errors.push(error) };
  const db = await withDynamo(shop.cairn, dynamo.client(), options);
  onTestFinished(() => db.stop());
  const sizes: number[] = [];
  const handler = db.batchHandler<string>((messages, tx) => {
    sizes.push(messages.length);
    for (const { body } of messages) tx.put({ Item: { id: crypto.randomUUID(), body } });
  });

  for (let i = 0; i < 2; i++) expect(await handler(await eventOf(shop, false, 0, 100))).toEqual(answer(""));

  const written = (await dynamo.scan(shop.name)).flatMap(({ body }) => body ?? []);
  expect([written.length, new Set(written).size, errors]).toEqual([200, 200, []]);
  expect(sizes.filter((size) => size === 100)).toHaveLength(1);
});

it.concurrent("refuses a wrong batchSize, and a missing handler", async () => {
  const db = await (await newShop()).open();
  expect(() => db.batchHandler(never, { batchSize: 0 })).toThrow("batchSize must be an integer from 1");
  expect(() => db.batchHandler({} as never)).toThrow("needs its handler");
});
