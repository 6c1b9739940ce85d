// tags: nightly nightly-on-mariadb
/** `db.handler` while Cairn or the database is overloaded or down. */
import { randomUUID } from "node:crypto";
import { describe, it, vi } from "vitest";
import type { PushHandler } from "../../../client/src/db/pushed.ts";
import { withDynamo } from "../../../client/src/dynamodb.ts";
import { Cairn, type Outgoing, Reject } from "../../../client/src/index.ts";
import { startCairn } from "../../../local/index.ts";
import { useDynamo } from "../support/dynamo.ts";
import { answer, eventOf } from "../support/events.ts";
import { down, insert, intercept, never, type Shop, useShops } from "../support/shop.ts";
import { expect, onTestFinished, useSideBySide } from "../support/side-by-side.ts";
import { databaseTitle, driver, isPostgres } from "../support/sql/database.ts";
import { postgresOnly } from "../support/sql/server.ts";
import { endOwnConnection } from "../support/sql/statements.ts";

useSideBySide();
const newShop = useShops();
const dynamo = useDynamo();

/** What API Gateway answers while Lambda has no execution for a route. */
const throttled = async () => new Response('{"message":"Service Unavailable"}', { status: 503 });

type Work = (body: string, tx: Outgoing) => unknown;

/** A handler on DynamoDB. `faults` fail the SDK's commands. */
async function onDynamo({ name, cairn }: Pick<Shop, "name" | "cairn">, work: Work = () => {}, concurrency = 1) {
  await dynamo.createTable(name);
  const faults = new Map<string, () => Promise<never>>();
  const client = dynamo.client();
  client.middlewareStack.add(
    (next, { commandName = "" }) =>
      (request) =>
        faults.get(commandName.replace("Command", ""))?.() ?? next(request),
    { step: "finalizeRequest", priority: "low" },
  );
  const db = await withDynamo(cairn, client, { table: name, recoverEverySeconds: 0, onError: () => {} });
  onTestFinished(() => db.stop({ withinMs: 1_000 }));
  const handler = db.handler<string>(
    async ({ body }, tx) => {
      tx.put({ Item: { id: randomUUID(), body } });
      await work(body, tx);
    },
    { concurrency },
  );
  return { handler, faults, items: async () => (await dynamo.scan(name)).flatMap(({ body }) => body ?? []) };
}

async function onSql(shop: Shop, work: Work = () => {}, concurrency = 1) {
  const pool = shop.newPool();
  const handler = (await shop.open({}, pool, shop.cairn)).handler<string>(
    async ({ body }, tx) => {
      await tx.query(insert, [body]);
      await work(body, tx);
    },
    { concurrency },
  );
  return { handler, pool, items: shop.items };
}

async function shopWith(bodies: string) {
  const shop = await newShop();
  await shop.queue.sendAll([...bodies].map((body) => ({ body })));
  return shop;
}

const nextCount = async (shop: Shop) => (await eventOf(shop, false, 20)).Records[0]?.attributes.ApproximateReceiveCount;

describe.concurrent.each([[databaseTitle, onSql] as const, ...(isPostgres ? [["DynamoDB", onDynamo] as const] : [])])(
  "on %s",
  (_, open) => {
    it("gives up soon while Cairn is throttled, and reports what is left as untried", async () => {
      const shop = await shopWith("abc");
      const calls: string[] = [];
      const { handler, items } = await open(shop, (body) => {
        if (body === "b") intercept(({ path }) => !path.endsWith("/commit") && calls.push(path) > 0 && throttled());
      });

      expect(await handler(await eventOf(shop))).toEqual(answer("", "", "bc"));

      expect(await items()).toEqual(["a"]);
      // With the connection's patience there would be at least ten.
      expect(calls.length).toBeLessThan(10);
    });

    it("reports a message as blocked if Cairn fails only for it", async () => {
      const shop = await shopWith("ab");
      const { handler } = await open(shop, (body, tx) => shop.sendInTwoPhases(tx, `from ${body}`));
      intercept(({ body }) => body.includes("from a") && throttled());

      expect(await handler(await eventOf(shop))).toEqual(answer("", "a", "b"));
    });

    it.each([
      [false, "1"],
      [true, "2"],
    ])("rolls back a prepare without an answer; with countsIfBlocked %s, delivery %s follows", async (counts, next) => {
      const shop = await shopWith("a");
      const { handler } = await open(shop);
      intercept(({ path, body, pass }) => path.endsWith("/prepare") && body !== "" && pass().then(throttled));

      expect(await handler(await eventOf(shop, counts))).toEqual(answer("", "a"));
      expect(await nextCount(shop)).toBe(next);
    });

    it.each([new Error("wrong"), new Reject("wrong")])(
      "has no excuse for a message that fails with %s",
      async (error) => {
        const shop = await shopWith("ab");
        const { handler } = await open(shop, () => Promise.reject(error));
        const event = await eventOf(shop);
        intercept(throttled);

        expect(await handler(event)).toEqual(answer("a", "", "b"));
      },
    );

    it("returns from a commit that Cairn doesn't take, and finishes it later", async () => {
      const shop = await shopWith("a");
      const { handler } = await open(shop);
      const end = intercept(({ path }) => path.endsWith("/commit") && throttled());

      expect(await handler(await eventOf(shop), { getRemainingTimeInMillis: () => 900_000 })).toEqual(answer(""));
      end();
      await shop.expectEmpty();
    });

    it("reports a message as blocked if the time runs out while Cairn is silent", async () => {
      const shop = await shopWith("ab");
      const { handler } = await open(shop);
      const event = await eventOf(shop);
      intercept(never);
      const endMs = Date.now() + 6_000;

      expect(await handler(event, { getRemainingTimeInMillis: () => endMs - Date.now() })).toEqual(
        answer("", "a", "b"),
      );
    });

    it.each([1, 10])(
      "finishes a backlog with four executions for itself and Cairn, and uses up no delivery: concurrency %i",
      async (concurrency) => {
        let [free, starved] = [4, 0];
        const executing = async <T>(work: () => Promise<T>): Promise<T> => {
          free--;
          return work().finally(() => free++);
        };
        let handle: PushHandler = never;
        const shop = await newShop();
        const pushed = (...given: Parameters<PushHandler>) => executing(() => handle(...given));
        const service = await startCairn({ push: { work: pushed }, log: () => {} });
        onTestFinished(() => service.stop());
        const cairn = new Cairn({ url: service.url });
        const { handler, items } = await open({ ...shop, cairn }, undefined, concurrency);
        handle = handler;
        await cairn.queue("work").declare({ maxDeliveries: 1 });
        intercept(
          ({ path, pass }) =>
            /^\/(dtx|deliveries)/.test(path) && (free > 0 ? executing(pass) : throttled().finally(() => starved++)),
        );
        await cairn.queue("work").sendAll(Array.from({ length: 60 }, (_, n) => ({ body: String(n) })));

        await expect.poll(async () => new Set(await items()).size, { timeout: 200_000 }).toBe(60);
        expect(await items()).toHaveLength(60);
        expect(starved).toBeGreaterThan(0);
      },
    );
  },
);

it.concurrent("doesn't drop a message that can't be read while Cairn is throttled", async () => {
  const shop = await newShop();
  await shop.call("POST", `/queues/${shop.name}/messages`, {
    messages: [{ body: "a", contentType: "application/json" }],
  });
  const { handler } = await onSql(shop);
  const event = await eventOf(shop);
  intercept(throttled);

  expect(await handler(event)).toEqual(answer("", "", "a"));
});

it.concurrent("doesn't count a message that has begun shortly before the timeout", async () => {
  const shop = await shopWith("ab");
  let leftMs = 12_000;
  const { handler } = await onSql(shop, (body) => {
    if (body === "b") return never();
    leftMs = 6_000;
  });

  expect(await handler(await eventOf(shop), { getRemainingTimeInMillis: () => leftMs })).toEqual(answer("b"));
  expect(await nextCount(shop)).toBe("1");
});

it.concurrent("SQL: an outage leaves all untried, and a lost connection blocks one message", async () => {
  const shop = await shopWith("ab");
  const { handler, pool } = await onSql(shop, (_, tx) => Object(tx).query(endOwnConnection));
  const event = await eventOf(shop);
  expect(await handler(event)).toEqual(answer("", "a", "b"));

  vi.spyOn(pool, driver.connect).mockImplementation(down);
  expect(await handler(event)).toEqual(answer("", "", "ab"));
});

postgresOnly.it("DynamoDB: a throttled write uses up no delivery", async () => {
  const shop = await shopWith("a");
  const { handler, faults } = await onDynamo(shop);
  const error = Object.assign(new Error(), { name: "ThrottlingException", $metadata: { httpStatusCode: 400 } });
  faults.set("TransactWriteItems", () => Promise.reject(error));

  expect(await handler(await eventOf(shop))).toEqual(answer("", "a"));
  expect(await nextCount(shop)).toBe("1");
});

postgresOnly.it(
  "DynamoDB: an outage leaves one message in doubt, which returns uncounted when it is over",
  async () => {
    const shop = await shopWith("ab");
    const { handler, faults, items } = await onDynamo(shop);
    const event = await eventOf(shop);
    const second = { Records: event.Records.slice(1) };
    faults.set("TransactWriteItems", down).set("UpdateItem", down);
    expect(await handler(event)).toEqual(answer("", "", "ab"));
    expect(await handler(second)).toEqual(answer("", "", "b"));

    faults.clear();
    expect(await handler(second)).toEqual(answer(""));
    expect([await items(), await nextCount(shop)]).toEqual([["b"], "1"]);
  },
);
