// tags: slow
/** A statement of the application, such as its ROLLBACK, falls between two steps of the client. MySQL's cases are in mysql/within.test.ts. */
import { setImmediate as nextTurn } from "node:timers/promises";
import type pg from "pg";
import { describe, expect, it } from "vitest";
import { clientBehind } from "../../../../client/src/databases/postgres/adapters/pg-handle.ts";
import type { Transaction } from "../../../../client/src/postgres.ts";
import { heldBody, textsOn } from "../../support/held-body.ts";
import { orms } from "../../support/orms.ts";
import { insert, intercept, useShops } from "../../support/shop.ts";
import { driver } from "../../support/sql/database.ts";

const newShop = useShops();
const ignore = () => {};

describe.each(Object.entries(orms))("the outbox with %s", (title, newOrm) => {
  async function start() {
    const shop = await newShop();
    const orm = await newOrm(shop);
    const db = await shop.open<unknown>({ outbox: true }, orm.pool ?? orm.database);
    const sends: Promise<unknown>[] = [];
    return {
      ...{ ...shop, ...orm, db },
      send(tx: unknown, body: unknown) {
        const sending = db.within(tx).send(shop.name, body);
        sends.push(sending);
        return sending;
      },
      arrived: () =>
        Promise.allSettled(sends)
          .then(() => db.flush())
          .then(() => textsOn(shop)),
    };
  }

  it("sends nothing if the transaction fails while its send waits", async () => {
    const { database, nested, send, arrived } = await start();
    // The adapters of these two order savepoints and statements, which the application's own transaction doesn't.
    const { transaction, $transaction } = Object(database.orm);
    const begin = /drizzle|Prisma/.test(title)
      ? (transaction ?? $transaction).bind(database.orm)
      : database.transaction;
    const fail = async (tx: unknown) => database.query(tx, "select 1 / 0", []);
    const works: Record<string, (tx: unknown, body: string) => unknown[]> = {
      "behind a statement that fails": (tx, body) => [fail(tx), send(tx, body)],
      "before a statement that fails": (tx, body) => [send(tx, body), fail(tx)],
      "beside an error": (tx, body) => [send(tx, body), Promise.reject(new Error("no"))],
      "behind a statement, beside a later error": (tx, body) => [
        database.query(tx, "select pg_sleep(0.05)::text", []),
        send(tx, body),
        nextTurn().then(() => Promise.reject(new Error("no"))),
      ],
    };
    for (const [body, work] of Object.entries(works)) {
      await expect(begin((tx: unknown) => Promise.all(work(tx, body)))).rejects.toThrow();
      // Prisma's rollback to a savepoint passes the statements that wait, also those of the application.
      if (title === "Prisma" && body.includes("beside")) continue;
      const part = async (tx: unknown) => void (await Promise.all(work(tx, `${body}, in a savepoint`)));
      await begin((tx: unknown) => nested(tx, part).catch(ignore)).catch(ignore);
    }

    expect(await arrived()).toEqual([]);
  });

  it("sends nothing if a body is ready only after the rollback, in the connection's next transaction", async () => {
    const { database, send, arrived } = await start();
    const [undone, kept] = [heldBody("undone"), heldBody("kept")];
    let late = Promise.resolve();
    const failing = database.transaction(async (tx) => {
      late = send(tx, undone.body).catch(ignore);
      await database.query(tx, "select 1", []);
      throw new Error("no");
    });
    await expect(failing).rejects.toThrow("no");
    await database.transaction((tx) => Promise.all([undone.release(), late, send(tx, kept.body), kept.release()]));

    expect(await arrived()).toEqual(["kept"]);
  });

  it("undoes a send whose body is ready only after the rollback to its savepoint", async () => {
    const { name, db, nested, arrived } = await start();
    const { body, release } = heldBody("undone");
    await db.transaction(async (tx) => {
      await nested(tx.client, async () => {
        void tx.send(name, body);
        throw new Error("no");
      }).catch(ignore);
      release();
      await tx.send(name, "kept");
    });

    expect(await arrived()).toEqual(["kept"]);
  });
});

describe("code that outlives the function of a transaction", () => {
  it("can't roll back to a savepoint during the prepare, and leave its message", async () => {
    const { name, open, both, expectEmpty } = await newShop();
    const selling = (await open()).transaction(async ({ client, send }) => {
      await client.query("savepoint a");
      await client.query(insert, ["tea"]);
      await send(name, "tea");
      intercept(({ path, pass }) => path.endsWith("/prepare") && client.query("rollback to a; release a").then(pass));
    });

    await expect(selling).rejects.toThrow("other code has run");
    await expectEmpty();
    expect(await both()).toEqual([[], []]);
  });

  it("can't roll back the last of many sends during the prepare", async () => {
    const { name, open, bodies } = await newShop();
    const selling = (await open()).transaction(async ({ client, send }) => {
      for (let left = 40; left > 0; left--) await client.query("savepoint a").then(() => send(name, left));
      intercept(({ path, pass }) => path.endsWith("/prepare") && client.query("rollback to a").then(pass));
    });

    await expect(selling).rejects.toThrow("other code has run");
    expect(await bodies()).toEqual([]);
  });

  it("can't roll back between the commit record and the COMMIT, and leave its message", async () => {
    const { name, open, newPool, both, expectEmpty } = await newShop();
    let kept: pg.PoolClient | undefined;
    const pool = driver.around(newPool(), async (text, run) => {
      const result = await run();
      if (text.includes("select $1::text, 'committed'")) await kept?.query("rollback");
      return result;
    });
    const selling = (await open({}, pool)).transaction(async (tx: Transaction<pg.PoolClient>) => {
      // The fence would notice a ROLLBACK on the handle.
      kept = clientBehind(tx.client);
      await tx.query(insert, ["tea"]);
      await tx.send(name, "tea");
    });

    await expect(selling).rejects.toThrow("other code has run");
    await expectEmpty();
    expect(await both()).toEqual([[], []]);
  });
});
