// tags: nightly-on-mariadb
import { expect, it } from "vitest";
import { useInlineService } from "../support/inline-service.ts";
import { useShops } from "../support/shop.ts";
import { byDialect, isPostgres } from "../support/sql/database.ts";
import { insertAll, refuseCommits } from "../support/sql/statements.ts";

const newShop = useShops(useInlineService());
const numbers = (length: number) => Array.from({ length }, (_, n) => String(n));
const asMessages = (bodies: string[]) => bodies.map((body) => ({ body }));

it("a batch has the messages at hand, up to its size", async () => {
  const { queue, quick, expectEmpty } = await newShop();
  await queue.sendAll(asMessages(numbers(25)));
  const sizes: number[] = [];
  await using _ = queue.consumeBatch(({ length }) => void sizes.push(length), {
    ...quick,
    batchSize: 10,
    concurrency: 60,
  });

  await expectEmpty();
  expect(sizes.toSorted()).toEqual([10, 10, 5]);
  expect(() => queue.consume(quick as never)).toThrow("before its options");
  expect(() => queue.consumeBatch(() => {}, { batchSize: 0 })).toThrow("batchSize must be an integer from 1");
});

it.each(byDialect({ postgres: ["", "deferrable initially deferred"], mysql: [""] }))(
  "only the failing message of a batch uses up a delivery %s",
  async (when) => {
    const { name, open, queue, admin, quick, both, errors } = await newShop({ maxDeliveries: 1 });
    await admin.query(`alter table orders add unique (item) ${when}`);
    await queue.sendAll(asMessages(numbers(20).toSpliced(13, 0, "2")));
    const consumer = (await open()).consumeBatch(name, (batch, tx) => insertAll(tx, batch), quick);
    await expect.poll(both).toEqual([numbers(20), []]);
    await consumer.stop();

    expect(errors).toEqual([expect.stringMatching(/duplicate key|Duplicate entry/)]);
  },
);

it("after a failed COMMIT, the messages come one at a time, and uncounted", async () => {
  const { name, open, queue, admin, quick, both } = await newShop({ maxDeliveries: 1 });
  await queue.sendAll(asMessages(numbers(3)));
  const sizes: number[] = [];
  const db = await open();
  if (!isPostgres) await admin.query(refuseCommits("exists (select 1 from orders where item = '1')"));
  await using _ = db.consumeBatch(
    name,
    async (batch, tx) => {
      sizes.push(batch.length);
      await insertAll(tx, batch);
      // PostgreSQL runs the query of such a cursor at the commit.
      if (isPostgres)
        await tx.query(`close all; declare late cursor with hold for select 1 / (item::int - 1) from orders`);
    },
    quick,
  );

  await expect.poll(both).toEqual([["0", "2"], []]);
  expect(sizes).toEqual([3, 1, 1, 1]);
});

it("a batch that is too large for one prepare is split, and later ones are smaller", async () => {
  const { name, open, queue, quick, items, errors } = await newShop({ maxDeliveries: 1 });
  await queue.sendAll(numbers(250).map((body) => ({ body, group: body })));
  const sizes: number[] = [];
  await using _ = (await open()).consumeBatch(
    name,
    (batch, tx) => insertAll(tx, batch).then(() => void sizes.push(batch.length)),
    quick,
  );

  await expect.poll(async () => (await items()).toSorted()).toEqual(numbers(250).toSorted());
  expect([sizes.filter((size) => size > 90), errors]).toEqual([[100], []]);
});

it("the halves of a batch get unchanged bodies, and an error that only batches have is reported", async () => {
  const { queue, quick, errors } = await newShop();
  await queue.sendAll([{ body: [1] }, { body: [2] }]);
  const handled: unknown[] = [];
  await using _ = queue.consumeBatch((batch) => {
    const taken = batch.map(({ body }) => (body as number[]).pop());
    if (batch.length > 1) throw new Error("a bug");
    handled.push(...taken);
  }, quick);

  await expect.poll(() => [handled, errors]).toEqual([[1, 2], ["a bug"]]);
});
