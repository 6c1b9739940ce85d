// tags: slow
/** On PostgreSQL, a cohort's job keeps its place in its group, whose other jobs are rows of the outbox. */
import knex, { type Knex } from "knex";
import { expect, it, onTestFinished } from "vitest";
import { fromKnex } from "../../../client/src/databases/postgres/adapters/knex.ts";
import { Cairn, type Outgoing } from "../../../client/src/index.ts";
import { numerals } from "../../support/names.ts";
import { useInlineService } from "../support/inline-service.ts";
import { down, intercept, unhurried, useShops } from "../support/shop.ts";
import { adapters } from "../support/sql/adapters.ts";
import { insertInOutbox } from "../support/sql/statements.ts";

const newShop = useShops(useInlineService());
const group = "g";

async function start() {
  const shop = await newShop();
  const { name, admin } = shop;
  const member = async (tx: Outgoing, body: unknown) =>
    tx.send(name, body, { group, cohort: await tx.beginCohort(name, "report") });
  return {
    ...{ ...shop, shop, member },
    newKnex(max: number) {
      const orm = knex({ client: "pg", connection: shop.settings, pool: { min: 0, max } });
      onTestFinished(() => orm.destroy());
      return orm;
    },
    /** A row that another process has committed. */
    addRow: (body: unknown, options: object = { group }, queue = name) =>
      admin.query(insertInOutbox, [queue, JSON.stringify(body), JSON.stringify(options)]),
    rowsLeft: () => shop.column("select body from cairn_outbox order by id"),
    /** Runs a transaction in a process that dies before Cairn has committed any branch. */
    async dieAfter(work: (tx: Outgoing) => Promise<void>) {
      const dying = await shop.open({ onError() {} }, undefined, new Cairn({ url: shop.url, retryForMs: 0 }));
      const end = intercept(({ path }) => path.endsWith("/commit") && down());
      await dying.transaction(work);
      await expect.poll(() => shop.column("select id from cairn_outbox")).toEqual([]);
      await dying.stop({ withinMs: 0 });
      end();
      expect(await shop.bodies()).toEqual([]);
    },
  };
}

it.each([false, true])("takes the rows of its group along on one connection, with outbox: %s", async (outbox) => {
  const { name, open, newPool, member, addRow, rowsLeft, bodies, errors } = await start();
  const db = await open({ outbox }, newPool({ max: 1 }));
  await addRow(1);
  await addRow(2, { key: group });
  await addRow(3, { group, correlationId: "\u0001" });
  await addRow(4, { group: "other", correlationId: "\u0001" });
  await addRow(5, { group }, `${name}.other`);
  await db.transaction((tx) => member(tx, "member"), unhurried);

  expect([await bodies(), await rowsLeft(), errors]).toEqual([[1, 2, 3, "member"], ["4", "5"], []]);
});

it("follows a row for an exchange, and the rows that this one follows on other queues", async () => {
  const { name, cairn, admin, open, member, addRow, bodies, bodiesOn } = await start();
  const other = await cairn.queue(`${name}.other`).declare();
  for (const queue of [name, other.name]) await cairn.exchange("amq.direct").bind(queue, name);
  const db = await open();
  await addRow(1, { group }, other.name);
  await admin.query(
    `insert into cairn_outbox (exchange, routing_key, body, options) values ('amq.direct', '${name}', '2', '{"group":"g"}')`,
  );
  await db.transaction((tx) => member(tx, "member"), unhurried);

  expect([await bodies(), await bodiesOn(other.name)]).toEqual([
    [2, "member"],
    [1, 2],
  ]);
});

it("waits for the relay if its group has more rows than it can take along", async () => {
  const { name, admin, queue, open, member, bodies } = await start();
  const db = await open();
  await admin.query(
    `insert into cairn_outbox (queue, body, options) select '${name}', n, '{"group":"g"}' from generate_series(1, 501) n`,
  );
  await db.transaction((tx) => member(tx, "member"), unhurried);

  const all = await Array.fromAsync(queue.messages(), ({ body }) => body);
  expect([all.length, ...all.slice(-2), (await bodies())[0]]).toEqual([502, 501, "member", 1]);
});

it("follows a hand-over whose process has died before Cairn's commit", async () => {
  const { name, open, member, dieAfter, rowsLeft, bodies } = await start();
  await dieAfter((tx) => tx.send(name, "row", { group }));
  expect(await rowsLeft()).toEqual([]);
  await (await open()).transaction((tx) => member(tx, "member"), unhurried);

  expect(await bodies()).toEqual(["row", "member"]);
});

it.each(["row", "member"])("is not overtaken by a later %s of another process after a crash", async (kind) => {
  const { name, open, member, dieAfter, bodies } = await start();
  await dieAfter((tx) => member(tx, "first"));
  const db = await open();
  await db.transaction((tx) => (kind === "row" ? tx.send(name, "later", { group }) : member(tx, "later")), unhurried);
  await db.flush();

  expect(await bodies()).toEqual(["first", "later"]);
});

it.for(Object.entries(adapters))("with %s, a transaction keeps the order of all its sends", async ([, adapterOf]) => {
  const { shop, name, addRow, bodies, errors } = await start();
  const { database, pool, add } = await adapterOf(shop);
  const db = await shop.open<unknown>({}, pool ?? database);
  await addRow(0);
  await db.transaction(async (tx) => {
    await add(tx.client, "tea");
    const cohort = await tx.beginCohort(name, "report");
    await tx.send(name, 1, { group, cohort: undefined });
    await tx.send(name, "other", { group: "other", cohort: undefined });
    await tx.send(name, 2, { group, cohort });
    await tx.send(name, 3, { key: group, cohort: undefined });
    await tx.send(name, 4, { group, cohort });
  }, unhurried);
  await db.flush();

  expect([await bodies(), errors]).toEqual([[0, 1, 2, 3, 4, "other"], []]);
});

it("concurrent transactions of two processes arrive in the order of their locks", async () => {
  const { name, open, newPool, member, items, bodies, errors } = await start();
  const dbs = [await open({}, newPool({ max: 1 })), await open({}, newPool({ max: 3 }))];
  const sendSome = (db: (typeof dbs)[number], sender: number) =>
    Promise.all(
      numerals(12).map((n, i) =>
        db.transaction(async (tx) => {
          const body = `${sender}-${n}`;
          await tx.query("lock table orders");
          await tx.query("insert into orders (item) values ($1)", [body]);
          await (i % 2 === sender ? member(tx, body) : tx.send(name, body, { group }));
        }, unhurried),
      ),
    );
  await Promise.all(dbs.map(sendSome));
  for (const db of dbs) await db.flush();

  expect([await bodies(), errors]).toEqual([await items(), []]);
});

it("is committed by a hand-over that has taken the connection on which an ORM's outcome would be looked up", async () => {
  const { name, open, newKnex, member, bodies } = await start();
  const orm = newKnex(1);
  const db = await open({}, fromKnex(orm));
  await db.transaction((tx) => tx.send(name, "first", { group }));
  await db.flush();
  const { pool } = orm.client;
  let holding: Promise<Knex.Transaction> | undefined;
  await db.transaction(async (tx) => {
    await member(tx, "member");
    holding = orm.transaction();
    await expect.poll(() => pool.numPendingAcquires()).toBe(1);
    // This wakes the relay.
    await db.within(tx.client).send(name, "other");
    await expect.poll(() => pool.numPendingAcquires()).toBe(2);
  });
  await (await holding)?.commit();

  await expect.poll(bodies, { timeout: 8_000 }).toEqual(["first", "member", "other"]);
});

it("leaves the rows in the outbox if its transaction fails", async () => {
  const { name, open, member, addRow, rowsLeft, bodies, column } = await start();
  const db = await open();
  await addRow(1);
  const sending = db.transaction(async (tx) => {
    await member(tx, "member");
    await tx.send(`${name}.missing`, "x", { cohort: undefined });
  });

  await expect(sending).rejects.toMatchObject({ code: "not-found" });
  expect([await bodies(), await rowsLeft(), await column("select last_gtrid from cairn_outbox_lock")]).toEqual([
    [],
    ["1"],
    [],
  ]);
});

it("fails behind a row that is set aside, and passes one that has expired", async () => {
  const { admin, open, member, addRow, bodies } = await start();
  const db = await open();
  await addRow(1, { group, ttlSeconds: 1 });
  await admin.query("update cairn_outbox set created_at = now() - interval '1 hour'");
  await db.transaction((tx) => member(tx, "first"), unhurried);
  await addRow(2);
  await admin.query("update cairn_outbox set set_aside = 'a reason' where body = '2'");

  await expect(db.transaction((tx) => member(tx, "second"))).rejects.toThrow("after resolveSetAside()");
  expect(await bodies()).toEqual(["first"]);
});

it("holds up only its own group while Cairn is slow", async () => {
  const { open, member, addRow, bodies } = await start();
  const [db, other] = [await open(), await open()];
  await addRow(0).then(() => other.flush());
  await addRow(1);
  const [reached, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  intercept(
    ({ body, pass }) => body.includes("member") && Promise.all([reached.resolve(), released.promise]).then(pass),
  );
  const sending = db.transaction((tx) => member(tx, "member"), unhurried);
  await reached.promise;
  await addRow(2);
  await addRow("other", { group: "other" });
  const flushing = other.flush({ withinMs: 100_000 });
  await expect.poll(bodies).toEqual([0, "other"]);
  released.resolve();
  await Promise.all([sending, flushing]);

  expect(await bodies()).toEqual([0, "other", 1, "member", 2]);
});

it("takes the row of a hand-over that is waiting for Cairn, which then sends nothing", async () => {
  const { open, member, addRow, bodies, errors } = await start();
  const [db, other] = [await open(), await open()];
  await addRow("row");
  const [reached, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const isHandOver = (body: string) => body.includes("row") && !body.includes("member");
  intercept(({ body, pass }) => isHandOver(body) && Promise.all([reached.resolve(), released.promise]).then(pass));
  const flushing = other.flush({ withinMs: 100_000 });
  await reached.promise;
  await db.transaction((tx) => member(tx, "member"), unhurried);
  released.resolve();
  await flushing;

  expect([await bodies(), errors]).toEqual([["row", "member"], []]);
});

it("needs no right to the outbox for a role that its transaction sets", async () => {
  const { name, admin, open, member, addRow, bodies } = await start();
  const db = await open();
  await admin.query(`create role ${name}`);
  await addRow(1);
  await db.transaction(async (tx) => {
    await tx.query(`set local role ${name}`);
    await member(tx, "member");
  }, unhurried);

  expect(await bodies()).toEqual([1, "member"]);
});

it("sends nothing if an outer transaction around two of them rolls back", async () => {
  const { shop, newKnex, member, bodies, queue } = await start();
  const database = fromKnex(newKnex(3));
  // Each transaction of the adapter is a savepoint while `outer` is set, as with a framework that keeps one for each request.
  let outer: Knex.Transaction | undefined;
  const nesting = Object.assign(Object.create(database), {
    transaction: (...[work, ...rest]: Parameters<typeof database.transaction>) =>
      outer ? outer.transaction(work) : database.transaction(work, ...rest),
  });
  const db = await shop.open<unknown>({ onError() {} }, nesting);
  const undone = database.transaction(async (tx) => {
    outer = tx;
    for (const body of ["first", "second"]) await db.transaction((tx) => member(tx, body));
    outer = undefined;
    throw new Error("undo");
  });

  await expect(undone).rejects.toThrow("undo");
  await db.stop();
  expect([await bodies(), await Array.fromAsync(queue.timers())]).toEqual([[], []]);
});
