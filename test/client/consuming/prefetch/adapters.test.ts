// tags: nightly nightly-on-embedded
/** An ORM's commit is confirmed by a look at its record, so its parts end by another way than those of a pool. */
import { describe, expect, it } from "vitest";
import { JOBS, RECOVERING, startRounds } from "../../support/rounds.ts";
import { useShops } from "../../support/shop.ts";
import { allAdapters } from "../../support/sql/adapters.ts";

const newShop = useShops();

describe.each(Object.entries(allAdapters))("rounds with %s", (_, connect) => {
  it("commits a round whole, with the sends of its jobs", async () => {
    const shop = await newShop();
    const next = await shop.cairn.queue(`${shop.name}-next`).declare();
    const db = await shop.open({ ...RECOVERING, outbox: true }, (await connect(shop)).database);
    const run = await startRounds(shop, { db, handler: ({ body }, tx) => tx.send(next, body) });
    await run.expectDone();
    await expect.poll(() => shop.bodiesOn(next.name)).toEqual(JOBS);
    expect(run.calls.filter(({ path }) => path.endsWith("/rollback"))).toEqual([]);
    expect(shop.errors).toEqual([]);
  });

  it("repeats only the jobs that throw, fail at their COMMIT, or hide an error", async () => {
    const shop = await newShop();
    await shop.admin.query("alter table orders add unique (item) deferrable initially deferred");
    const { database, add } = await connect(shop);
    const run = await startRounds(shop, {
      db: await shop.open(RECOVERING, database),
      options: { concurrency: 2 },
      async handler({ body, deliveryCount }, tx) {
        if (deliveryCount > 1) return;
        if (body === "1") await Promise.all([add(tx.client, "lost"), Promise.reject(new Error("no"))]);
        if (body === "2") await add(tx.client, body);
        if (body === "3") await tx.query("select 1 / 0").catch(() => {});
      },
    });
    await run.expectDone();
    expect(JOBS.map(run.attemptsOf)).toEqual([[1], [1, 2], [1, 2], [1, 2], [1]]);
  });
});
