// tags: slow nightly-on-mariadb
import { expect, it, vi } from "vitest";
import { z } from "zod";
import type { Delivery } from "../../../client/src/api.ts";
import { Cairn, Reject } from "../../../client/src/index.ts";
import { unlessAborted } from "../../../client/src/waiting.ts";
import { answer, lateAnswer } from "../support/events.ts";
import { aMinuteLater, down, insert, intercept, never, type Shop, useShops } from "../support/shop.ts";
import { driver, isPostgres } from "../support/sql/database.ts";
import { insertInOutbox } from "../support/sql/statements.ts";

const newShop = useShops();

/** Leases the messages, as the dispatcher does. A record's id is its body here. `pushed.test.ts` has the real dispatcher. */
const eventOf = async ({ call, name }: Shop) => {
  const { deliveries } = await call("POST", `/queues/${name}/deliveries`, { maxMessages: 10, leaseSeconds: 300 });
  return {
    Records: (deliveries as Required<Delivery>[]).map(
      ({ body, deliveryId, deliveryCount, messageId, contentType, key, tenant }) => ({
        messageId: String(JSON.parse(body)),
        receiptHandle: deliveryId,
        body,
        attributes: { ApproximateReceiveCount: String(deliveryCount), SentTimestamp: "0" },
        cairn: { queue: name, messageId, contentType, key, tenant, countsIfBlocked: false },
      }),
    ),
  };
};

const failed = (...ids: string[]) => ({ batchItemFailures: ids.map((itemIdentifier) => ({ itemIdentifier })) });
const countsOn = async (shop: Shop) =>
  (await eventOf(shop)).Records.map(({ messageId, attributes }) => messageId + attributes.ApproximateReceiveCount);

it("gives a handler the message's key and tenant", async () => {
  const shop = await newShop();
  await shop.queue.send("a", { key: "page:7", tenant: "acme" });
  const keys: unknown[] = [];
  await (await shop.open()).handler(({ key, tenant }) => keys.push(key, tenant))(await eventOf(shop));

  expect(keys).toEqual(["page:7", "acme"]);
});

it("prints a handler's error with its job, unless it has an onError", async () => {
  const shop = await newShop();
  await shop.queue.send("a", { key: "order:7" });
  using logged = vi.spyOn(console, "error").mockImplementation(() => {});
  const error = new Error("out of paper");
  for (const options of [{ onError: undefined as never }, {}]) {
    await (await shop.open(options)).handler(() => Promise.reject(error))(await eventOf(shop));
    await shop.queue.send("b");
  }

  const job = expect.stringContaining('"key":"order:7","attempt":1');
  expect(logged.mock.calls).toEqual([["Error in the job %s:", job, error]]);
  expect(shop.errors[0]).toContain("out of paper");
});

it("commits each message once, names the others, and dead-letters as a consumer does", async () => {
  const dead = await newShop();
  const shop = await newShop({ deadLetterQueue: dead.name });
  await shop.queue.sendAll(["a", "fails", "rejected", 5, "b"].map((body) => ({ body })));
  const handler = (await shop.open()).handler(
    async ({ body }, tx) => {
      await tx.query(insert, [body]);
      if (body.length > 1) throw body === "fails" ? new Error(body) : new Reject(body);
    },
    { schema: z.string(), retryDelaySeconds: 0 },
  );
  const event = await eventOf(shop);

  expect(await handler(event)).toEqual(failed("fails", "rejected", "5"));
  await handler(event);

  await expect.poll(shop.both).toEqual([
    ["a", "b"],
    ["fails", 5],
  ]);
  expect(await dead.bodies()).toEqual(["rejected"]);
});

it("answers before the function times out, and doesn't count the deliveries that it has not begun", async () => {
  const shop = await newShop();
  await shop.queue.sendAll([..."abc"].map((body) => ({ body })));
  const handler = (await shop.open()).handler(({ body }, tx) => tx.query(insert, [body]).then(never), {
    concurrency: 2,
  });

  expect(await handler(await eventOf(shop), { getRemainingTimeInMillis: () => 4_000 })).toEqual(
    lateAnswer("abc", "ab"),
  );

  expect([await shop.items(), await countsOn(shop)]).toEqual([[], ["c1"]]);
  expect(shop.errors[0]).toContain("about to time out");
});

it("names the function's timeout, and no stop, if that interrupts a call to Cairn", async () => {
  const shop = await newShop();
  await shop.queue.sendAll([..."ab"].map((body) => ({ body })));
  const handler = (await shop.open()).handler(never);
  const event = await eventOf(shop);
  const call = shop.cairn.connection.call.bind(shop.cairn.connection);
  using _ = vi
    .spyOn(shop.cairn.connection, "call")
    .mockImplementation((method, path, options) =>
      path === "/deliveries/release"
        ? unlessAborted(options?.signal, new Promise(() => {}))
        : call(method, path, options),
    );

  await handler(event, { getRemainingTimeInMillis: () => 700 });

  await expect.poll(() => shop.errors.join()).toContain("the function ran out of time before the service answered");
  expect(shop.errors.join()).not.toContain("stopped");
});

it("tells the dispatcher not to count deliveries while the database is down", async () => {
  const shop = await newShop();
  await shop.queue.sendAll([..."ab"].map((body) => ({ body })));
  const pool = shop.newPool();
  const handler = (await shop.open({}, pool)).handler(never);
  vi.spyOn(pool, driver.connect).mockImplementation(down);

  expect(await handler(await eventOf(shop))).toEqual(answer("", "", "ab"));
});

it("refuses other events, and a wrong concurrency", async () => {
  const db = await (await newShop()).open();

  for (const event of [null, {}, { Records: [{ body: "from SQS" }] }]) {
    await expect(db.handler(never)(event as never)).rejects.toThrow("not from Cairn");
  }
  expect(() => db.handler(never, { concurrency: 0 })).toThrow("an integer from 1");
});

it("the recovery handler needs the database only for the outbox, or for a transaction in doubt", async () => {
  const shop = await newShop();
  const pool = shop.newPool();
  const { recoveryHandler } = await shop.open({}, pool);
  await recoveryHandler();
  const connect = vi.spyOn(pool, driver.connect);

  await recoveryHandler();
  expect(connect.mock.calls.length > 0).toBe(!isPostgres);

  const writer = await shop.open({}, undefined, new Cairn({ url: shop.url, retryForMs: 0 }));
  const end = intercept(({ path }) => path.endsWith("/commit") && down());
  await writer.transaction((tx) => shop.sendInTwoPhases(tx, "a"));
  end();
  intercept(aMinuteLater);
  await recoveryHandler();
  expect(await shop.sentInTwoPhases()).toEqual(["a"]);
});

it("the recovery handler hands over the outbox in each run", async () => {
  const shop = await newShop();
  const { recoveryHandler } = await shop.open({ outbox: true });

  for (const body of ["1", "2"]) {
    await shop.admin.query(insertInOutbox, [shop.name, body, null]);
    await recoveryHandler();
  }

  expect(await shop.bodies()).toEqual([1, 2]);
});

it("the recovery handler fails for its own errors, and not for those of a job beside it", async () => {
  const shop = await newShop();
  const db = await shop.open({ outbox: true, serverless: true });
  await shop.queue.send("a");
  const event = await eventOf(shop);
  const listing = Promise.withResolvers<void>();
  const job = listing.promise.then(() => db.handler(() => Promise.reject(new Error("declined")))(event));
  intercept(({ path, pass }) => {
    if (!/^\/dtx(\?|$)/.test(path)) return false;
    listing.resolve();
    return job.then(pass);
  });

  await db.recoveryHandler();
  expect(shop.errors).toEqual(["declined"]);

  await shop.admin.query(insertInOutbox, ["no-such-queue", "1", null]);
  await expect(db.recoveryHandler()).rejects.toThrow("left work unfinished");
});
