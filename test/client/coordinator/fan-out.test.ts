// tags: nightly nightly-on-mariadb
/** Many messages at once, and other ordinary input. */
import { describe, expect, it, onTestFinished } from "vitest";
import { withDynamo } from "../../../client/src/dynamodb.ts";
import type { Outgoing } from "../../../client/src/index.ts";
import { isFull } from "../../support/suite/size.ts";
import { useDynamo } from "../support/dynamo.ts";
import { intercept, type Shop, useShops } from "../support/shop.ts";
import { adapters } from "../support/sql/adapters.ts";
import { databaseTitle, isPostgres } from "../support/sql/database.ts";
import { postgresOnly } from "../support/sql/server.ts";
import { insertInOutbox } from "../support/sql/statements.ts";

const newShop = useShops();
const dynamo = useDynamo();
const patiently = { timeout: 200_000, interval: 250 };
/** More than fit two calls or two pages. */
const MANY = isFull ? 5_000 : 1_100;
const upTo = (length: number) => Array.from({ length }, (_, n) => n);

async function browse({ call, name }: Shop): Promise<number[]> {
  const all: number[] = [];
  for (let next = ""; ;) {
    const { messages, cursor } = await call("GET", `/queues/${name}/messages?limit=500${next}`);
    all.push(...messages.map(({ body }: { body: string }) => Number.parseInt(JSON.parse(body), 10)));
    // Hand-overs run side by side, and these jobs have no common group.
    if (cursor === undefined) return all.toSorted((a, b) => a - b);
    next = `&cursor=${encodeURIComponent(cursor)}`;
  }
}

const kinds: Record<string, (tx: Outgoing, name: string, n: number) => Promise<void>> = {
  "plain messages": (tx, name, n) => tx.send(name, n),
  "groups with 900 B each": (tx, name, n) => tx.send(name, `${n}`.padEnd(900), { group: `${n}` }),
  "deduplication ids": (tx, name, n) => tx.send(name, n, { deduplicationId: `${n}` }),
  "groups and ids": (tx, name, n) => tx.send(name, n, { group: `${n}`, deduplicationId: `${n}` }),
  "routing keys": (tx, name, n) => tx.publish("amq.topic", `${name}.${n}`, n),
};

const databases = {
  [databaseTitle]: ({ open }: Shop) => open(),
  async DynamoDB({ cairn, name }: Shop) {
    await dynamo.createTable(name);
    const db = await withDynamo(cairn, dynamo.client(), { table: name, recoverEverySeconds: 0 });
    onTestFinished(() => db.stop());
    return db;
  },
};

describe.each(Object.entries(databases).filter(([title]) => isPostgres || title === databaseTitle))(
  "a transaction of %s",
  (_, open) => {
    it.each(Object.entries(kinds))(`sends ${MANY} %s`, async (_, send) => {
      const shop = await newShop();
      await shop.cairn.exchange("amq.topic").bind(shop.name, `${shop.name}.*`);
      const db = await open(shop);
      await db.transaction(async (tx: Outgoing) => {
        for (const n of upTo(MANY)) await send(tx, shop.name, n);
      });
      await db.stop({ withinMs: 200_000 });

      expect([await browse(shop), shop.errors]).toEqual([upTo(MANY), []]);
    });
  },
);

postgresOnly.it(`an ORM's transaction sends ${MANY} messages to two queues in turn`, async () => {
  const [shop, other] = [await newShop(), await newShop()];
  const db = await shop.open({}, (await adapters.knex?.(shop))?.database);
  await db.transaction(async (tx) => {
    for (const n of upTo(MANY)) await tx.send(n % 2 === 0 ? shop.name : other.name, n >> 1);
  });
  await db.stop({ withinMs: 200_000 });

  expect([await browse(shop), await browse(other)]).toEqual([upTo(MANY / 2), upTo(MANY / 2)]);
});

it("savepoints undo their sends also after many others, and the session keeps few settings", async () => {
  const shop = await newShop();
  const db = await shop.open();
  const setting = await db.transaction(async (tx) => {
    for (const n of upTo(100)) {
      await tx.query("savepoint part");
      await tx.send(shop.name, n);
      await tx.query(n % 3 === 0 ? "rollback to part" : "release savepoint part");
    }
    return isPostgres ? (await tx.query("select current_setting('cairn.mark_99', true) as value")).rows[0].value : null;
  });
  await db.stop();

  expect([await browse(shop), setting]).toEqual([upTo(100).filter((n) => n % 3 !== 0), null]);
});

postgresOnly.it("a fan-out whose COMMIT fails sends nothing, and leaves its ids free", async () => {
  const shop = await newShop();
  await shop.admin.query("alter table orders add unique (item) deferrable initially deferred");
  const db = await shop.open();
  const sell = (items: string) =>
    db.transaction(async (tx) => {
      await tx.query(`insert into orders (item) values ${items}`);
      await Promise.all(upTo(300).map((n) => tx.send(shop.name, n, { deduplicationId: `${n}` })));
    });
  await expect(sell("('a'), ('a')")).rejects.toMatchObject({ code: "23505" });
  expect(await browse(shop)).toEqual([]);
  for (const items of ["('a')", "('b')"]) await sell(items);
  await db.stop({ withinMs: 200_000 });

  expect(await browse(shop)).toEqual(upTo(300));
});

postgresOnly.it("with DynamoDB, a batch is split until its fan-out is that of one message", async () => {
  const [shop, other] = [await newShop(), await newShop()];
  await shop.queue.sendAll([{ body: 0 }, { body: 1 }]);
  const accepted: number[] = [];
  intercept(({ body }) => body.includes("inSteps") && void accepted.push(JSON.parse(body).accept.length));
  await using _ = (await databases.DynamoDB(shop)).consumeBatch<number>(
    shop.name,
    async (batch, tx) => {
      for (const { body } of batch)
        for (const n of upTo(100)) await tx.send(other.name, body * 100 + n, { group: `${n}` });
    },
    shop.quick,
  );

  await expect.poll(async () => (await other.queue.stats()).available, patiently).toBe(200);
  expect([accepted, shop.errors]).toEqual([[1, 1], []]);
});

postgresOnly.it("a branch beyond the limits is refused with them, and writes nothing", async () => {
  const shop = await newShop();
  const db = await databases.DynamoDB(shop);
  const send = (count: number, body: string) =>
    db.transaction(async (tx) => {
      tx.put({ Item: { id: "coffee" } });
      await Promise.all(upTo(count).map((n) => tx.send(shop.name, body, { group: `${n}` })));
    });

  await expect(send(20_001, "")).rejects.toThrow("may change 20000 records");
  await expect(send(6, "x".repeat(1_000_000))).rejects.toMatchObject({ code: "payload-too-large" });
  expect([await dynamo.scan(shop.name), await shop.bodies()]).toEqual([[], []]);
});

postgresOnly.describe("sendAll", () => {
  it.each([
    ["groups", (n: number) => ({ group: `${n}` })],
    ["deduplication ids", (n: number) => ({ deduplicationId: `${n}` })],
    ["groups and ids", (n: number) => ({ group: `${n}`, deduplicationId: `${n}` })],
    ["transient messages with ids", (n: number) => ({ deliveryMode: "transient" as const, deduplicationId: `${n}` })],
  ])("takes 500 %s", async (_, options) => {
    const shop = await newShop();
    const sent = await shop.queue.sendAll(upTo(500).map((body) => ({ body, ...options(body) })));
    const { messages } = await shop.call("GET", `/queues/${shop.name}/messages?limit=500`);

    expect(messages).toMatchObject(sent.map(({ messageId, sequence }, n) => ({ messageId, sequence, body: `${n}` })));
  });

  it("names the duplicates among 500 ids, and stores all or none", async () => {
    const shop = await newShop({ maxMessages: 500 });
    const send = (from: number, count: number) =>
      shop.queue.sendAll(upTo(count).map((n) => ({ body: from + n, deduplicationId: `${from + n}` })));
    const first = await send(0, 200);
    await expect(send(100, 500)).rejects.toThrow("is full");
    const second = await send(0, 500);

    expect(second.filter(({ duplicate }) => duplicate)).toEqual(first.map((one) => ({ ...one, duplicate: true })));
    expect(await browse(shop)).toEqual(upTo(500));
  });

  it("stores each id once when calls with many race", async () => {
    const shop = await newShop();
    const messages = upTo(300).map((body) => ({ body, deduplicationId: `${body}` }));
    await Promise.all([1, 2, 3].map(() => shop.cairn.queue(shop.name).sendAll(messages)));

    expect((await browse(shop)).toSorted((a, b) => a - b)).toEqual(upTo(300));
  });
});

it("fractions of seconds are rounded up, and headers are left alone", async () => {
  const { name, cairn, queue, open, admin, errors } = await newShop({ leaseSeconds: 29.5 });
  const bodies: string[] = [];
  intercept(({ body }) => void bodies.push(body));
  const options = { delaySeconds: 0.2, ttlSeconds: 599.5, headers: { tookSeconds: 1.5 } };
  await queue.send(1, options);
  await cairn.exchange("amq.topic").publish(name, 1, options);
  await cairn.transaction((tx) => tx.send(name, 1, options));
  if (isPostgres) await (await open()).transaction((tx) => tx.send(name, 1, options));
  expect(
    bodies.filter((body) => body.includes('"delaySeconds":1,"ttlSeconds":600,"headers":{"tookSeconds":1.5}')),
  ).toHaveLength(isPostgres ? 4 : 3);
  const db = await open({ outbox: true });
  await db.transaction((tx) => tx.send(name, 1, options));
  await admin.query(insertInOutbox, [name, "1", JSON.stringify(options)]);
  await db.flush();
  for await (const delivery of queue.deliveries({ leaseSeconds: 59.5, waitSeconds: 0.5 })) {
    await delivery.release({ delaySeconds: 1.5 });
    break;
  }

  expect(await queue.change({ messageTtlSeconds: 999.1 })).toMatchObject({
    leaseSeconds: 30,
    messageTtlSeconds: 1_000,
  });
  expect(errors).toEqual([]);
});
