// tags: slow nightly-on-newest-postgres
/** `pg_stat_statements` can keep an entry for each value of a mark, so the client uses these values again where that is safe. */
import type pg from "pg";
import { expect, it, onTestFinished } from "vitest";
import { fromPool } from "../../../../client/src/databases/postgres/adapters/pg.ts";
import type { Database } from "../../../../client/src/postgres.ts";
import { orms } from "../../support/orms.ts";
import { unhurried, useShops } from "../../support/shop.ts";

const newShop = useShops();

const ways = Object.entries(orms).flatMap(([title, connect]) =>
  // postgres.js hides its connections, so only a commit record proves that a transaction has ended.
  (title.includes("postgres.js") ? [false] : [false, true]).map((outbox) => ({ title, connect, outbox })),
);

it.each(ways)("$title, outbox: $outbox: transactions in sequence share their marks", async ({ connect, outbox }) => {
  const shop = await newShop();
  const orm = await connect(shop);
  const db = await shop.open<unknown>({ outbox }, orm.pool ?? orm.database);
  const values = new Set<string>();
  for (const item of "abcd") {
    await db.transaction(async (tx) => {
      await orm.add(tx.client, item);
      await tx.send(shop.name, item);
      values.add((await tx.query("select current_setting('cairn.mark_0') as value")).rows[0].value);
    }, unhurried);
  }
  // On a slow machine, a call may return before it has the proof.
  expect(values.size).toBeLessThan(4);
});

it("the marks of an earlier part of an outer transaction don't pass for those of a later one", async () => {
  const shop = await newShop();
  const pool = shop.newPool();
  const outer = await pool.connect();
  onTestFinished(() => outer.release());
  let isInOuter = false;
  const database = fromPool<pg.PoolClient>(pool);
  const joining: Database<pg.PoolClient> = {
    ...database,
    transaction: (work, onConnect) => (isInOuter ? work(outer) : database.transaction(work, onConnect)),
  };
  const db = await shop.open({}, joining);
  await outer.query("begin");
  isInOuter = true;
  await db.transaction((tx) => tx.send(shop.name, "kept"));
  await db.transaction(async (tx) => {
    await tx.query("savepoint part");
    await tx.send(shop.name, "undone");
    await tx.query("rollback to part");
  });
  isInOuter = false;
  await outer.query("commit");

  expect(await shop.column("select outcome from cairn_transactions")).toEqual(["committed"]);
  await expect.poll(shop.bodies).toEqual(["kept"]);
});
