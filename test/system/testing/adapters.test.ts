// tags: nightly
import { PGlite } from "@electric-sql/pglite";
import { sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/mysql2";
import knex from "knex";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { fromPglite } from "../../../client/src/databases/postgres/adapters/pglite.ts";
import { tables as mysqlTables } from "../../../client/src/mysql.ts";
import { tables } from "../../../client/src/postgres.ts";
import { testCairn } from "../../../local/testing/index.ts";
import { orms } from "../../client/support/orms.ts";
import { useShops } from "../../client/support/shop.ts";
import { useMysql } from "../../support/mysql.ts";
import { flavours } from "../../support/needs/mysql.ts";
import { kitSuite, type Stage } from "./suite.ts";

const newShop = useShops();
const ROLL_BACK = new Error("the test has ended");

/** Runs the test in a transaction of the ORM, and rolls that back. */
async function rolledBack<Tx>(begin: (work: (tx: Tx) => Promise<void>) => Promise<unknown>, test: (tx: Tx) => unknown) {
  const testing = Promise.withResolvers<unknown>();
  const work = async (tx: Tx) => {
    testing.resolve(Promise.try(test, tx));
    await testing.promise;
    throw ROLL_BACK;
  };
  // postgres.js reports the first statement that has failed, even if a savepoint has undone it.
  await begin(work).catch(testing.reject);
  await testing.promise;
}

describe.each(Object.entries(orms))("%s on PostgreSQL", (_, open) =>
  kitSuite(async (test) => {
    const shop = await newShop();
    const { database: adapter, add, nested } = await open(shop);
    await shop.admin.query(tables(shop.name));
    const options = { adapter, schema: shop.name };

    const whole = adapter.orm ?? adapter.pool;
    expect(() => testCairn(whole, options)).toThrow("not a pool or the ORM itself");
    await rolledBack(adapter.transaction, (tx) => test({ ...testCairn(tx, options), tx, add, nested }));

    expect(await shop.column("select 1 from orders union select 1 from cairn_outbox")).toEqual([]);
  }),
);

const bySavepoint =
  (run: (text: string) => PromiseLike<unknown>): Stage["nested"] =>
  async (tx, work) => {
    await run("savepoint part");
    await work(tx).catch(() => run("rollback to part"));
  };

describe("PGlite", () => {
  let pglite: PGlite;
  beforeAll(async () => {
    pglite = new PGlite();
    await pglite.exec("create table orders (id serial, item text)");
  });
  afterAll(() => pglite.close());

  kitSuite((test) => {
    const adapter = fromPglite(pglite);
    return rolledBack(adapter.transaction, (tx: Parameters<typeof adapter.query>[0] & object) => {
      const add: Stage["add"] = (_, item) => tx.query("insert into orders (item) values ($1)", [item]);
      return test({ ...(testCairn(tx, { adapter }) as Stage), tx, add, nested: bySavepoint((text) => tx.query(text)) });
    });
  });
});

describe.each(flavours)("%s", (flavour) => {
  const mysql = useMysql(flavour);
  const add: Stage["add"] = (tx, item) => {
    const { query, raw } = Object(tx);
    return (raw ?? query).call(tx, "insert into orders (item) values (?)", [item]);
  };
  const stageOf = (kit: object, tx: unknown, run: (text: string) => PromiseLike<unknown>) =>
    ({ ...kit, tx, add, nested: bySavepoint(run) }) as Stage;

  beforeAll(async () => {
    await mysql.pool.query("create table orders (id serial, item text)");
    for (const statement of mysqlTables("own").split(";\n")) await mysql.pool.query(statement);
  });

  describe.each([undefined, "own"])("mysql2, with the outbox in the schema %s", (schema) =>
    kitSuite(async (test) => {
      expect(() => testCairn(mysql.pool as never)).toThrow("not a pool or the ORM itself");
      const connection = await mysql.pool.getConnection();
      onTestFinished(() => connection.release());
      const kit = testCairn(connection, { schema });
      await expect(kit.sentJobs()).rejects.toThrow("run BEGIN on its connection first");
      await connection.beginTransaction();

      await test(stageOf(kit, connection, (text) => connection.query(text))).finally(() => connection.rollback());

      expect((await connection.query("select 1 from orders union select 1 from own.cairn_outbox"))[0]).toEqual([]);
    }),
  );

  it("leaves out the rows that another database has in a shared schema", async () => {
    const connection = await mysql.pool.getConnection();
    onTestFinished(() => connection.rollback().then(() => connection.release()));
    await connection.beginTransaction();
    await connection.query("insert into own.cairn_outbox (queue, body, origin) values ('mails', '1', 'development')");
    await connection.query("insert into own.cairn_outbox (queue, body) values ('mails', '2')");

    expect(await testCairn(connection, { schema: "own" }).sentJobs()).toMatchObject([{ body: 2 }]);
    expect(await testCairn(connection, { schema: "without_outbox" }).sentJobs()).toEqual([]);
  });

  describe("knex", () =>
    kitSuite((test) => {
      const orm = knex({ client: "mysql2", connection: { ...mysql.server.connection } });
      onTestFinished(() => orm.destroy());
      return rolledBack<knex.Knex.Transaction>(
        (work) => orm.transaction(work),
        (tx) => test(stageOf(testCairn(tx), tx, (text) => tx.raw(text))),
      );
    }));

  describe("Drizzle", () =>
    kitSuite((test) => {
      const orm = drizzle(mysql.pool);
      return rolledBack<Parameters<Parameters<typeof orm.transaction>[0]>[0]>(
        (work) => orm.transaction(work),
        (tx) => test(stageOf(testCairn(tx), tx, (text) => tx.execute(sql.raw(text)))),
      );
    }));
});
