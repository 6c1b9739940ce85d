// tags: nightly
import { setImmediate as nextTurn } from "node:timers/promises";
import { PrismaMariaDb } from "@prisma/adapter-mariadb";
import { sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/mysql2";
import knex from "knex";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import type { Transactions } from "../../../../client/src/mysql.ts";
import { givenWarnings } from "../../../../client/src/warn.ts";
import { useMysql } from "../../../support/mysql.ts";
import { flavours } from "../../../support/needs/mysql.ts";
import { useService } from "../../../support/service.ts";
import { heldBody, textsOn } from "../../support/held-body.ts";
import { newPrisma } from "../../support/prisma.ts";
import { newShop } from "./shop.ts";

const service = useService();
const ignore = () => {};

/** A transaction of an ORM. `nested` runs a savepoint in it. */
interface Owned {
  readonly tx: Parameters<Transactions["within"]>[0];
  run(text: string): PromiseLike<unknown>;
  nested(work: Work): Promise<unknown>;
}
type Work = (owned: Owned) => Promise<unknown>;
type Opened = { whole: unknown; transaction(work: Work): Promise<unknown> };
type Orm = (shop: Awaited<ReturnType<typeof newShop>>) => Opened | Promise<Opened>;

const withConnection =
  (hasCallbacks: boolean): Orm =>
  (shop) => {
    const pool = shop.newPool();
    return {
      whole: pool,
      async transaction(work) {
        const connection = await pool.getConnection();
        const run = (text: string) => connection.query(text);
        const between = async (begin: string, inner: Work, commit: string, rollback: string) => {
          await run(begin);
          await inner(owned).catch((error) => run(rollback).then(() => Promise.reject(error)));
          await run(commit);
        };
        const owned: Owned = {
          tx: hasCallbacks ? connection.connection : connection,
          run,
          nested: (inner) => between("savepoint a", inner, "release savepoint a", "rollback to a"),
        };
        await between("begin", work, "commit", "rollback").finally(() => connection.release());
      },
    };
  };

const orms: Record<string, Orm> = {
  mysql2: withConnection(false),
  "mysql2 with callbacks": withConnection(true),
  knex({ settings }) {
    const whole = knex({ client: "mysql2", connection: { ...settings } });
    onTestFinished(() => whole.destroy());
    const inside = (outer: typeof whole) => (work: Work) =>
      outer.transaction((tx): Promise<unknown> => work({ tx, run: (text) => tx.raw(text), nested: inside(tx) }));
    return { whole, transaction: inside(whole) };
  },
  drizzle(shop) {
    const whole = drizzle(shop.newPool());
    const inside = (outer: Pick<typeof whole, "transaction">) => (work: Work) =>
      outer.transaction(
        (tx): Promise<unknown> => work({ tx, run: (text) => tx.execute(sql.raw(text)), nested: inside(tx) }),
      );
    return { whole, transaction: inside(whole) };
  },
  async Prisma({ settings }) {
    const whole = await newPrisma(
      new PrismaMariaDb({ ...settings, connectionLimit: 2, connectTimeout: 60_000, acquireTimeout: 120_000 }),
      "mysql",
    );
    onTestFinished(() => whole.$disconnect());
    const inside = (outer: typeof whole) => (work: Work) =>
      outer.$transaction(
        (tx: typeof whole) => work({ tx, run: (text) => tx.$executeRawUnsafe(text), nested: inside(tx) }),
        { maxWait: 120_000, timeout: 120_000 },
      );
    return { whole, transaction: inside(whole) };
  },
};

describe.each(flavours)("%s", (flavour) => {
  const mysql = useMysql(flavour);

  describe.each(Object.entries(orms))("within a transaction of %s", (title, open) => {
    it("sends what is committed, in order, and follows savepoints", async () => {
      const shop = await newShop(service, mysql);
      const [db, orm] = [await shop.open(), await open(shop)];
      const sell = async ({ tx, run }: Owned, item: string) => {
        await run(`insert into orders (item) values ('${item}')`);
        await db.within(tx).send(shop.queue, item);
      };
      const regret = (owned: Owned) => sell(owned, "undone").then(() => Promise.reject(new Error("no")));
      const special = "'\\ ? :a 😀";
      expect(() => db.within(orm.whole as never)).toThrow("within() needs a transaction");
      await expect(orm.transaction(regret)).rejects.toThrow("no");
      await orm.transaction(async (owned) => {
        await sell(owned, "tea");
        await expect(owned.nested(regret)).rejects.toThrow("no");
        await owned.nested((inner) => sell(inner, "milk"));
        await Promise.all([special, Buffer.from([0, 255])].map((body) => db.within(owned.tx).send(shop.queue, body)));
      });

      await expect
        .poll(async () => (await shop.messages()).map(({ body }) => body))
        .toEqual(['"tea"', '"milk"', JSON.stringify(special), "AP8="]);
      expect(await shop.column("select item from orders order by id")).toEqual(["tea", "milk"]);
    });

    async function start() {
      const shop = await newShop(service, mysql);
      const db = await shop.open();
      const sends: Promise<unknown>[] = [];
      const send = ({ tx }: Owned, body: unknown) => {
        const sending = db.within(tx).send(shop.queue, body);
        sends.push(sending);
        return sending;
      };
      const arrived = async () => {
        await Promise.allSettled(sends);
        await db.flush();
        return textsOn(shop);
      };
      return { ...shop, ...(await open(shop)), send, arrived };
    }

    it("sends nothing if the transaction fails while its send waits", async () => {
      const { transaction, deadlock, send, arrived } = await start();
      // `then` starts the statement of a lazy ORM.
      const orders = {
        before: (owned: Owned, text: string, body: string) => Promise.all([send(owned, body), owned.run(text)]),
        behind: (owned: Owned, text: string, body: string) =>
          Promise.all([owned.run(text).then(ignore), send(owned, body)]),
      };
      for (const [order, both] of Object.entries(orders)) {
        const duplicate: Work = (owned) => both(owned, "insert into stock values (1, 0)", `${order} a duplicate`);
        const victim: Work = (owned) =>
          deadlock((text) => (text.endsWith("2") ? both(owned, text, `${order} a deadlock`) : owned.run(text)));
        await expect(transaction(duplicate)).rejects.toThrow();
        await expect(transaction(victim)).rejects.toThrow();
        await transaction((owned) => expect(owned.nested(duplicate)).rejects.toThrow());
      }
      const regret = (body: string) => (owned: Owned) =>
        Promise.all([send(owned, body), Promise.reject(new Error("no"))]);
      await expect(transaction(regret("beside an error"))).rejects.toThrow("no");
      const later: Work = (owned) =>
        Promise.all([
          owned.run("do sleep(0.05)").then(ignore),
          send(owned, "behind a statement, beside a later error"),
          nextTurn().then(() => Promise.reject(new Error("no"))),
        ]);
      await expect(transaction(later)).rejects.toThrow("no");
      // Prisma's rollback to a savepoint passes the statements that wait, also those of the application.
      if (title !== "Prisma")
        await transaction((owned) => owned.nested(regret("beside an error, in a savepoint")).catch(ignore));

      expect(await arrived()).toEqual([]);
    });

    it("sends nothing if a body is ready only after the rollback, or after that to its savepoint", async () => {
      const { transaction, send, arrived } = await start();
      const [whole, part, kept] = [heldBody("whole"), heldBody("part"), heldBody("kept")];
      const late: Promise<unknown>[] = [];
      const regret = (body: Blob) => async (owned: Owned) => {
        late.push(send(owned, body).catch(ignore));
        await owned.run("do 0");
        throw new Error("no");
      };
      await expect(transaction(regret(whole.body))).rejects.toThrow("no");
      await transaction(async (owned) => {
        await expect(owned.nested(regret(part.body))).rejects.toThrow("no");
        await Promise.all([...late, send(owned, kept.body), ...[whole, part, kept].map(({ release }) => release())]);
      });

      expect(await arrived()).toEqual(["kept"]);
    });
  });

  it("a failed transaction of drizzle adds no row and no job to the next one on its connection", async () => {
    const shop = await newShop(service, mysql);
    const db = await shop.open();
    const orm = drizzle(shop.newPool({ connectionLimit: 1 }));
    type Tx = Parameters<Parameters<typeof orm.transaction>[0]>[0];
    const sell = (tx: Tx, item: string) =>
      Promise.allSettled([
        tx.execute(`insert into orders (item) values ('${item}')`),
        db.within(tx).send(shop.queue, item),
      ]);
    const failed: Tx[] = [];
    const fail = async (tx: Tx) => {
      // The later ones meet `within` only after their rollback.
      if (failed.push(tx) === 1) await sell(tx, "undone");
      throw new Error("no");
    };
    for (const _ of [1, 2]) await expect(orm.transaction(fail)).rejects.toThrow(/^no$/);
    await orm.transaction((tx) => sell(tx, "dry run").then(() => tx.execute("rollback")));
    await orm.transaction(async (tx) => {
      await expect(tx.transaction(fail)).rejects.toThrow(/^no$/);
      for (const ended of failed) await sell(ended, "late");
      await sell(tx, "tea");
    });

    expect(await shop.both(db)).toEqual([["tea"], ["tea"]]);
  });

  it("warns of an ORM of an unknown shape, and still sends", async () => {
    const shop = await newShop(service, mysql);
    const db = await shop.open();
    const warn = vi.spyOn(process, "emitWarning").mockImplementation(ignore);
    onTestFinished(() => warn.mockRestore());
    givenWarnings.clear();
    await drizzle(shop.newPool()).transaction(async (tx) => {
      const wrapper = { ...tx, execute: tx.execute.bind(tx), rollback: ignore, transaction: ignore };
      for (const item of ["tea", "milk"]) await db.within(wrapper).send(shop.queue, item);
    });

    expect(warn).toHaveBeenCalledExactlyOnceWith(expect.stringContaining("set-up of drizzle"), expect.anything());
    expect(await shop.both(db)).toEqual([[], ["tea", "milk"]]);
  });

  // Through Prisma, MySQL doesn't say whether a transaction is open.
  const checked = Object.entries(orms).filter(([name]) => name !== "Prisma" || flavour === "mariadb");

  it.each(checked)("sends nothing after a caught deadlock in a transaction of %s", async (_, open) => {
    const shop = await newShop(service, mysql);
    const db = await shop.open();
    const selling = (await open(shop)).transaction(async ({ tx, run }) => {
      await run("insert into orders (item) values ('tea')");
      await expect(shop.deadlock(run)).rejects.toThrow();
      await db.within(tx).send(shop.queue, "tea");
    });

    await expect(selling).rejects.toThrow("its connection is in no transaction");
    expect(await shop.both(db)).toEqual([[], []]);
  });
});
