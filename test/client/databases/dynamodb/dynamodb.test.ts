// tags: slow
import { randomUUID } from "node:crypto";
import type { ScalarAttributeType } from "@aws-sdk/client-dynamodb";
import { DynamoDBDocumentClient } from "@aws-sdk/lib-dynamodb";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import type { DynamoClient } from "../../../../client/src/databases/dynamodb/inputs.ts";
import {
  type DynamoTransaction,
  OutcomeUnknownError,
  TransactionAbortedError,
  withDynamo,
} from "../../../../client/src/dynamodb.ts";
import { Cairn } from "../../../../client/src/index.ts";
import { useService } from "../../../support/service.ts";
import { useDynamo } from "../../support/dynamo.ts";
import { aMinuteLater, down, intercept } from "../../support/shop.ts";

const service = useService();
const dynamo = useDynamo();

type Fault = <R>(pass: () => Promise<R>) => Promise<R>;

/** A table and a queue of one name. `faults` strike single attempts of the SDK, by command. */
async function newShop(keys?: Record<string, ScalarAttributeType>) {
  const name = randomUUID();
  const cairn = new Cairn({ url: service.baseUrl, retryForMs: 0 });
  const queue = cairn.queue<string>(name);
  await Promise.all([queue.declare(), dynamo.createTable(name, keys)]);
  const errors: unknown[] = [];
  const onError = (error: unknown) => void errors.push(error);
  const faults = new Map<string, Fault>();
  const client = dynamo.client();
  client.middlewareStack.add(
    (next, { commandName = "" }) =>
      (request) =>
        faults.get(commandName.replace("Command", ""))?.(() => next(request)) ?? next(request),
    { step: "finalizeRequest", priority: "low" },
  );
  const open = async (options: Partial<Parameters<typeof withDynamo>[2]> = {}, via: DynamoClient = client) => {
    const db = await withDynamo(cairn, via, { table: name, recoverEverySeconds: 0, onError, ...options });
    onTestFinished(() => db.stop());
    return db;
  };
  const items = async () => (await dynamo.scan(name)).filter((item) => !item.cairnOutcome);
  const bodies = async () => {
    const { messages } = await cairn.connection.call<{ messages: { body: string }[] }>(
      "GET",
      `/queues/${name}/messages`,
    );
    return messages.map(({ body }) => JSON.parse(body));
  };
  return {
    ...{ name, queue, errors, faults, open, items, bodies },
    quick: { waitSeconds: 1, onError },
    records: async () => (await dynamo.scan(name)).filter((item) => item.cairnOutcome),
    both: async () => [(await items()).map(({ id }) => id).sort(), await bodies()],
    sell(tx: DynamoTransaction) {
      tx.put({ Item: { id: "a" }, ConditionExpression: "attribute_not_exists(id)" });
      return tx.send(queue, "a");
    },
  };
}

const add = { Key: { id: "sum" }, UpdateExpression: "ADD n :n", ExpressionAttributeValues: { ":n": 1 } };

describe("a transaction", () => {
  it("writes items and messages together, and neither when a condition fails", async () => {
    const { open, sell, both, records, errors } = await newShop();
    const db = await open();

    await db.transaction(sell);
    await expect(db.transaction(sell)).rejects.toMatchObject({
      CancellationReasons: [{ Code: "ConditionalCheckFailed" }, { Code: "None" }],
    });
    await db.stop();

    expect([await both(), errors]).toEqual([[["a"], ["a"]], []]);
    const kept = (await records()).map((one) => [
      one.cairnOutcome,
      Math.round((one.expiresAt - Date.now() / 1_000) / 86_400),
    ]);
    expect(kept.sort()).toEqual([
      ["aborted", 7],
      ["committed", 7],
    ]);
  });

  it.each<[string, (tx: DynamoTransaction) => unknown]>([
    ["no stock", () => Promise.reject(new Error("no stock"))],
    ["does not exist", (tx) => tx.send("missing", 1)],
    ["two writes for the item", (tx) => tx.delete({ Key: { id: { S: "a" } } })],
    ["99 writes, not 100", (tx) => Array.from({ length: 99 }, (_, n) => tx.put({ Item: { id: `${n}` } }))],
    ["Put needs { Item", (tx) => tx.put({ id: "b" } as never)],
  ])("leaves nothing after the error: %s", async (text, more) => {
    const { open, sell, both, records } = await newShop();

    await expect((await open()).transaction((tx) => sell(tx).then(() => more(tx)))).rejects.toThrow(text);

    expect([await both(), await records()]).toEqual([[[], []], []]);
  });

  it("takes both forms of values, a document client's options, and other tables", async () => {
    const [shop, other] = await Promise.all([newShop(), newShop()]);
    const db = await shop.open(
      {},
      DynamoDBDocumentClient.from(dynamo.client(), { marshallOptions: { removeUndefinedValues: true } }),
    );
    const Item = { id: "a", size: { S: "small", gone: undefined } };

    const late = await db.transaction((tx) => {
      tx.put({ Item });
      Item.id = "changed";
      tx.put({ TableName: other.name, Item: { id: { S: "a" }, n: { N: "1" } } });
      return tx;
    });

    expect(await dynamo.scan(shop.name)).toEqual([{ id: "a", size: { S: "small" } }]);
    expect(await other.items()).toEqual([{ id: "a", n: 1 }]);
    expect(() => late.put({ Item })).toThrow("the transaction has ended");
  });

  it.each<Record<string, ScalarAttributeType>>([{ pk: "S", sk: "S" }, { pk: "S", at: "N" }, { pk: "B" }])(
    "works with the key %o",
    async (keys) => {
      const { open, queue, bodies, records } = await newShop(keys);

      await (await open({ ttlAttribute: "ttl" })).transaction((tx) => tx.send(queue, "a"));

      await expect.poll(records).toMatchObject([{ ttl: expect.any(Number) }]);
      expect(await bodies()).toEqual(["a"]);
    },
  );

  it("runs again after a failed condition, with retries", async () => {
    const { open, sell, both } = await newShop();
    const conditions = ["attribute_exists(id)", "attribute_not_exists(id)"];
    const work = (tx: DynamoTransaction) =>
      sell(tx).then(() => tx.check({ Key: { id: "b" }, ConditionExpression: conditions.shift() }));

    await (await open()).transaction(work, { retries: 1 });

    await expect.poll(both).toEqual([["a"], ["a"]]);
  });

  it.each(["TransactionConflict", "ConditionalCheckFailed"])(
    "commits once if a write that was applied is answered with %s",
    async (Code) => {
      const { open, queue, faults, items, bodies } = await newShop();
      faults.set("TransactWriteItems", async (pass) => {
        await pass();
        throw Object.assign(new Error("cancelled"), { CancellationReasons: [{ Code }] });
      });

      await (await open()).transaction((tx) => tx.send(queue, "a").then(() => tx.update(add)), { retries: 3 });

      expect(await items()).toEqual([{ id: "sum", n: 1 }]);
      await expect.poll(bodies).toEqual(["a"]);
    },
  );

  it("waits for another transaction on its items", async () => {
    const { open, sell, faults, both } = await newShop();
    faults.set("TransactWriteItems", () => {
      faults.clear();
      throw Object.assign(new Error("cancelled"), { CancellationReasons: [{ Code: "TransactionConflict" }] });
    });

    await (await open()).transaction(sell);

    await expect.poll(both).toEqual([["a"], ["a"]]);
  });

  it("does not let the SDK repeat its write after an hour", async () => {
    const { open, sell, faults, both } = await newShop();
    faults.set("TransactWriteItems", () => {
      faults.clear();
      vi.setSystemTime(Date.now() + 3_601_000);
      throw Object.assign(new Error("reset"), { code: "ECONNRESET" });
    });
    onTestFinished(() => void vi.useRealTimers());

    await expect((await open()).transaction(sell)).rejects.toThrow("at most an hour");

    expect(await both()).toEqual([[], []]);
  });
});

it("withDynamo says what is wrong with its arguments", async () => {
  const { open } = await newShop();

  await expect(open({}, {} as never)).rejects.toThrow("needs a DynamoDBClient");
  await expect(open({ table: undefined as never })).rejects.toThrow("needs the name of a table");
  await expect(open({ table: "missing" })).rejects.toThrow("table missing can't be described");
  await expect(open({ key: (gtrid) => ({ pk: gtrid }) })).rejects.toThrow("returns id as a string");
  await expect(open({ key: () => ({ id: "same" }) })).rejects.toThrow("the whole gtrid");
  await expect(open({ key: (gtrid) => ({ id: gtrid + randomUUID() }) })).rejects.toThrow("depend on nothing else");
  await expect(open({ prefix: "" })).rejects.toThrow("16 hexadecimal digits");
  await expect(open({ ttlAttribute: "id" })).rejects.toThrow("outside the key");
  await expect((await newShop({ id: "N" })).open()).rejects.toThrow("has only numbers");
});

describe("recovery", () => {
  it("wins against a late writer", async () => {
    const { open, sell, faults, both } = await newShop();
    intercept(aMinuteLater);
    faults.set("TransactWriteItems", async (pass) => (await open()).recover().then(pass));

    await expect((await open()).transaction(sell)).rejects.toThrow(TransactionAbortedError);

    expect(await both()).toEqual([[], []]);
  });

  it("keeps the order of a group when DynamoDB fails for its first transaction", async () => {
    const { name, open, faults, bodies } = await newShop();
    const end = intercept(({ path }) => path.endsWith("/commit") && down());
    const sender = await open();
    for (const body of [1, 2]) await sender.transaction(async (tx) => tx.send(name, body, { group: "g" }));
    end();
    intercept(aMinuteLater);
    const db = await open();
    faults.set("UpdateItem", async () => {
      faults.clear();
      // The SDK doesn't repeat this status.
      throw Object.assign(new Error("it is down"), { $metadata: { httpStatusCode: 507 } });
    });
    const first = await db.recover().catch(String);
    await db.recover();

    expect([await bodies(), first]).toEqual([[1, 2], "Error: it is down"]);
  });

  it("is left to the original table and key, or to a replacement with its prefix", async () => {
    const [shop, copy] = await Promise.all([newShop(), newShop()]);
    const end = intercept(({ path }) => path.endsWith("/commit") && down());
    await (await shop.open()).transaction(shop.sell);
    end();
    intercept(aMinuteLater);

    await (await copy.open()).recover();
    await (await shop.open({ key: (gtrid) => ({ id: gtrid }) })).recover();
    const [Item = {}] = await shop.records();
    expect(Item).toEqual({ id: expect.any(String), cairnOutcome: "committed" });
    expect(await shop.bodies()).toEqual([]);

    const replacement = await copy.open({ prefix: Item.id.slice("cairn#".length).slice(0, 16) });
    await replacement.transaction((tx) => tx.put({ Item }));
    await replacement.recover();
    expect(await shop.bodies()).toEqual(["a"]);
  });

  it("settles an unknown outcome, and its handler fails until then", async () => {
    const { open, sell, faults, both, records } = await newShop();
    const db = await open();
    faults.set("TransactWriteItems", (pass) => pass().then(down)).set("UpdateItem", down);
    intercept(aMinuteLater);

    await expect(db.transaction(sell)).rejects.toThrow(OutcomeUnknownError);
    await expect(db.recoveryHandler()).rejects.toThrow("fetch failed");
    faults.clear();
    await db.recoveryHandler();

    expect(await both()).toEqual([["a"], ["a"]]);
    expect(await records()).toMatchObject([{ expiresAt: expect.any(Number) }]);
  });
});

describe("a consumer", () => {
  it("splits batches that are too large or fail, and only the guilty message uses up a delivery", async () => {
    const { open, queue, quick, items, bodies } = await newShop();
    await queue.sendAll(Array.from({ length: 30 }, (_, n) => ({ body: `${n}` })));

    const consumer = (await open()).consumeBatch(
      queue,
      (messages, tx) => {
        for (const { body, deliveryCount } of messages) {
          for (const part of "abcd") tx.put({ Item: { id: body + part, body, deliveryCount } });
          if (body === "7" && deliveryCount === 1)
            tx.check({ Key: { id: "x" }, ConditionExpression: "attribute_exists(id)" });
        }
      },
      quick,
    );
    await expect.poll(items).toHaveLength(120);
    await consumer.stop();

    expect((await items()).filter((item) => item.deliveryCount > 1).map(({ body }) => body)).toEqual([..."7777"]);
    await expect.poll(bodies).toEqual([]);
  });

  it("takes no more messages while DynamoDB is down", async () => {
    const { open, queue, quick, faults, items, errors } = await newShop();
    await queue.sendAll([..."abc"].map((body) => ({ body })));
    const db = await open();
    const probe = vi.fn(down);
    const handle = vi.fn((_, tx: DynamoTransaction) => tx.update(add));
    faults.set("TransactWriteItems", down).set("UpdateItem", down);

    const consumer = db.consume(queue, handle, quick);
    await expect.poll(() => errors).toHaveLength(1);
    faults.set("UpdateItem", probe);
    await expect.poll(() => probe.mock.calls.length).toBeGreaterThan(1);
    expect(handle).toHaveBeenCalledOnce();
    const end = intercept(aMinuteLater);
    await (await open({}, dynamo.client())).recover();
    end();
    faults.clear();

    await expect.poll(items).toEqual([{ id: "sum", n: 3 }]);
    await consumer.stop();
  });
});

it("refuses mistakes that would lose a condition or a message", async () => {
  const { open } = await newShop();
  const db = await open();
  const misspelled = { Item: { id: "a" }, conditionExpression: "attribute_not_exists(id)" };

  await expect(db.transaction((tx) => tx.put(misspelled))).rejects.toThrow("Put has no field conditionExpression");
  await expect(open({ outbox: true } as object)).rejects.toThrow("only SQL databases");
  expect(() => db.handler("orders" as never)).toThrow("needs its handler");
  expect(() => JSON.stringify(db.handler(() => {}))).toThrow("export it");
});
