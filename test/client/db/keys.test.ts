// tags: slow nightly-on-mariadb
/** "This row has changed, so copy it": senders change rows and send their keys, while handlers copy the rows. */
import { expect, it, onTestFinished } from "vitest";
import { type DynamoTransaction, withDynamo } from "../../../client/src/dynamodb.ts";
import type { Transaction, Transactions } from "../../../client/src/postgres.ts";
import { useDynamo } from "../support/dynamo.ts";
import { handOver, unhurried, useShops } from "../support/shop.ts";
import { byDialect } from "../support/sql/database.ts";

const newShop = useShops();
const dynamo = useDynamo();

const PAGES = [1, 2, 3];
const SENDERS = 4;

async function pagesIn(kind: string) {
  const shop = await newShop();
  const { name, cairn, quick } = shop;
  if (kind !== "DynamoDB") {
    await shop.admin.query("create table pages (id int primary key, version int)");
    await shop.admin.query(`insert into pages values ${PAGES.map((id) => `(${id}, 0)`).join()}`);
    const read = async (id: number) => Number(await shop.column(`select version from pages where id = ${id}`));
    return { ...shop, read, db: await shop.open<unknown>() };
  }
  await dynamo.createTable(name);
  const db = await withDynamo(cairn, dynamo.client(), { table: name, recoverEverySeconds: 0, onError: quick.onError });
  onTestFinished(() => db.stop({ withinMs: 0 }));
  const read = async (id: number): Promise<number> =>
    (await dynamo.scan(name)).find((item) => item.id === String(id))?.version;
  return { ...shop, read, db: db as unknown as Transactions<unknown> };
}

const increment = (tx: Transaction<unknown> | DynamoTransaction, id: number) =>
  "put" in tx
    ? tx.update({
        Key: { id: String(id) },
        UpdateExpression: "ADD version :one",
        ExpressionAttributeValues: { ":one": 1 },
      })
    : tx.query(`update pages set version = version + 1 where id = ${id}`);

it.each(byDialect({ postgres: ["the outbox", "DynamoDB"], mysql: ["the outbox"] }))(
  "with %s, no copy stays stale, and no two runs of a key overlap",
  async (kind) => {
    const { db, queue, read, quick, errors, expectEmpty } = await pagesIn(kind);
    let sends = 0;
    const change = async (id: number) => {
      await db.transaction(async (tx) => {
        await increment(tx, id);
        await tx.send(queue, id, { key: `page:${id}` });
      }, unhurried);
      sends++;
    };
    const changeAll = async (senders: number, times: number) => {
      const sending = Array.from({ length: senders }, async (_, sender) => {
        for (let n = 0; n < times * PAGES.length; n++) await change(PAGES[(sender + n) % PAGES.length] as number);
      });
      await Promise.all(sending);
      if (kind === "the outbox") await db.flush({ withinMs: 200_000 });
    };
    const copies = new Map<unknown, number>();
    const running = new Set<unknown>();
    const overlaps: unknown[] = [];
    let afterRead: (() => Promise<void>) | undefined;
    await using _ = db.consume(
      queue,
      async ({ key, body }) => {
        if (running.has(key)) overlaps.push(key);
        running.add(key);
        const version = await read(body as number);
        await afterRead?.();
        copies.set(body, version);
        running.delete(key);
      },
      { ...quick, concurrency: PAGES.length + 1, leaseSeconds: 600 },
    );
    const expectCopied = async () => {
      await expectEmpty();
      expect(PAGES.map((id) => copies.get(id))).toEqual(PAGES.map(() => sends / PAGES.length));
    };

    await changeAll(SENDERS, 3);
    await expectCopied();

    // The worst order, on any machine: each handler has read its row before the last changes.
    const { enqueued } = await queue.stats();
    const gate = Promise.withResolvers<void>();
    let reads = 0;
    afterRead = () => {
      reads++;
      return gate.promise;
    };
    await changeAll(1, 1);
    await expect.poll(() => reads).toBe(PAGES.length);
    await changeAll(SENDERS, 1);
    gate.resolve();
    await expectCopied();

    // Of the five sends of each key, one ran, one waited, and three were absorbed.
    expect((await queue.stats()).enqueued - enqueued).toBe(2 * PAGES.length);
    expect({ overlaps, errors }).toEqual({ overlaps: [], errors: [] });
  },
);

it("a transaction takes more keys than fit one step of the service", async () => {
  const { queue, open } = await newShop();
  const db = await open();
  await queue.send(0, { key: "0" });

  await db.transaction(async (tx) => {
    for (let n = 0; n < 60; n++) await tx.send(queue, n, { key: String(n) });
  }, unhurried);
  await handOver(db);

  await expect.poll(() => queue.stats()).toMatchObject({ available: 60 });
});
