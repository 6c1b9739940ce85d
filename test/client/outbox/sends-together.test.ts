// tags: slow
/** `pg` 9 refuses a statement on a busy client, so sends that are awaited together must reach it one at a time, in their order. */
import pg from "pg";
import { expect, it, onTestFinished, vi } from "vitest";
import type { Outgoing } from "../../../client/src/index.ts";
import { outboxOf } from "../../../client/src/postgres.ts";
import { orms } from "../support/orms.ts";
import { useShops } from "../support/shop.ts";

const newShop = useShops();

/** The statements that come while another one waits in `pg`, of which `pg` 8 warns. */
const watchOverlaps = (): string[] => {
  const [overlaps, { query }] = [[] as string[], pg.Client.prototype];
  const spy = vi.spyOn(pg.Client.prototype, "query").mockImplementation(function (this: pg.Client, ...given) {
    if (Object(this)._queryQueue.length > 0) overlaps.push(Object(given[0]).text ?? given[0]);
    return Reflect.apply(query, this, given);
  });
  onTestFinished(() => spy.mockRestore());
  return overlaps;
};

const sendFour = (sender: Pick<Outgoing, "send">, name: string) =>
  Promise.all([1, 2, 3, 4].map((body) => sender.send(name, body)));

// biome-ignore lint/suspicious/noExplicitAny: each ORM has its own
type Orm = any;

/** The ways in which an application begins a transaction with its ORM alone. */
const own: Record<string, ((orm: Orm, work: (tx: unknown) => Promise<unknown>) => Promise<unknown>)[]> = {
  drizzle: [(orm, work) => orm.transaction(work)],
  knex: [(orm, work) => orm.transaction(work), (orm, work) => orm.transaction().then(byHand(work))],
  Kysely: [(orm, work) => orm.transaction().execute(work)],
  Prisma: [(orm, work) => orm.$transaction(work)],
  Sequelize: [(orm, work) => orm.transaction(work), (orm, work) => orm.transaction().then(byHand(work))],
  TypeORM: [
    (orm, work) => orm.transaction(work),
    async (orm, work) => {
      const runner = orm.connection.createQueryRunner();
      await runner.startTransaction();
      await work(runner.manager);
      await runner.commitTransaction().finally(() => runner.release());
    },
  ],
};

const byHand = (work: (tx: unknown) => Promise<unknown>) => (tx: Orm) => work(tx).then(() => tx.commit());

it.each(Object.keys(own))("with %s, in each kind of transaction", async (kind) => {
  const shop = await newShop();
  const { database } = await Object(orms)[kind](shop);
  const [direct, db] = [await shop.open({}, database), await shop.open({ outbox: true }, database)];
  const overlaps = watchOverlaps();
  for (const one of [direct, db]) await one.transaction((tx) => sendFour(tx, shop.name));
  const ways = own[kind] ?? [];
  for (const transact of ways) await transact(database.orm, (tx) => sendFour(db.within(tx as never), shop.name));
  await db.flush();
  expect(overlaps).toEqual([]);
  await expect.poll(shop.bodies).toEqual(
    Array(2 + ways.length)
      .fill([1, 2, 3, 4])
      .flat(),
  );
});

it.each(["db.within", "outboxOf(pool).within", "outboxOf(client)"])(
  "with %s on a client of pg, whose own statements keep their place",
  async (kind) => {
    const { name, open, newPool, bodies } = await newShop();
    const [db, pool] = [await open({ outbox: true }), newPool()];
    const client = await pool.connect();
    onTestFinished(() => client.release());
    const sender =
      kind === "outboxOf(client)"
        ? outboxOf(client, { schema: name })
        : (kind === "db.within" ? db : outboxOf(pool, { schema: name })).within(client);
    const overlaps = watchOverlaps();
    for (const end of ["rollback", "commit"]) {
      await client.query("begin");
      await Promise.all([sendFour(sender, name), client.query(end)]);
    }
    await db.flush();
    expect([overlaps, await bodies(), Object.hasOwn(client, "query")]).toEqual([[], [1, 2, 3, 4], false]);
  },
);
