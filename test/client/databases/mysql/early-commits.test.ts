// tags: nightly
/** MySQL commits at many statements. The messages that a transaction holds in memory then have the fate of its rows. */

import { describe, expect, it } from "vitest";
import { outsideTransaction } from "../../../../client/src/index.ts";
import type { Transaction } from "../../../../client/src/mysql.ts";
import { useMysql } from "../../../support/mysql.ts";
import { flavours } from "../../../support/needs/mysql.ts";
import { useService } from "../../../support/service.ts";
import { insert, newShop, statementsOf } from "./shop.ts";

const service = useService();
const ignore = () => {};
const ENDED = /ended before its function did/;
/** The client refuses a COMMIT only at the start of a text. */
const HIDDEN_COMMIT = "select 1; commit";
const group = { group: "g" };

describe.each(flavours)("%s", (flavour) => {
  const mysql = useMysql(flavour);

  async function start() {
    const shop = await newShop(service, mysql);
    await shop.admin.query(`create procedure commits() begin start transaction; update stock set count = 1; commit; end;
                            create procedure harmless() update stock set count = 2`);
    const pool = shop.newPool({ multipleStatements: true });
    const db = await shop.open({}, pool);
    const sell = (tx: Transaction, item: string) =>
      Promise.all([tx.query(insert, [item]), tx.send(shop.queue, item, group)]);
    const expectSold = async (...items: string[]) => expect(await shop.both(db)).toEqual([items, items]);
    return { ...shop, pool, db, sell, expectSold };
  }

  const ways: Record<string, (tx: Transaction) => Promise<unknown>> = {
    ...Object.fromEntries(
      [
        "create table other (id int)",
        "call commits()",
        "analyze table stock",
        "/* clean up */ truncate stock",
        HIDDEN_COMMIT,
        "execute immediate_commit",
      ].map((text) => [text, (tx: Transaction) => tx.query(text)]),
    ),
    "a call with execute": (tx) => tx.execute("call commits()"),
    "a prepared call": async (tx) => (await Object(tx.client).prepare("call commits()")).execute([]),
  };

  it.each(Object.entries(ways))(
    "%s keeps the earlier rows with their messages, and nothing later",
    async (title, run) => {
      const { db, queue, sell, expectSold } = await start();
      const selling = db.transaction(async (tx) => {
        if (title.startsWith("execute")) await tx.query("prepare immediate_commit from 'commit'");
        await tx.query(insert, ["plain"]);
        await tx.send(queue, "plain");
        await sell(tx, "in a group");
        await run(tx);
        await sell(tx, "later");
      });

      await expect(selling).rejects.toThrow(ENDED);
      await expectSold("plain", "in a group");
    },
  );

  it("refuses what would plainly end the transaction, and commits nothing even if that error is caught", async () => {
    const { db, sell, expectSold } = await start();
    const texts = ["commit", "BEGIN;", "/* a */ start\ntransaction read write", "-- a\n# b\ncommit and chain"];
    texts.push("/*! commit */", "/*!40101 begin */");
    const methods = ["commit", "beginTransaction", "reset", "changeUser"];
    for (const end of [...texts, ...methods]) {
      const selling = db.transaction(async (tx) => {
        await sell(tx, "earlier");
        await (texts.includes(end) ? tx.query(end) : Object(tx.client)[end]({})).catch(ignore);
        await sell(tx, "later").catch(ignore);
        await tx.query("call commits()").catch(ignore);
      });
      await expect(selling, end).rejects.toThrow("the transaction is rolled back");
    }

    await expectSold();
  });

  it("runs a function again that tries to commit after a caught deadlock", async () => {
    const { db, sell, expectSold, deadlock } = await start();
    let runs = 0;
    const work = async (tx: Transaction) => {
      await sell(tx, `run ${++runs}`);
      if (runs === 1) await deadlock((text) => tx.query(text)).catch(() => tx.query("commit"));
    };
    await db.transaction(work, { retries: 1 });

    await expectSold("run 2");
  });

  it("runs statements that only look like an end", async () => {
    const { db, sell, expectSold } = await start();
    await db.transaction(async (tx) => {
      await sell(tx, "tea");
      await tx.query("-- commit\ndo 1");
      if (flavour === "mariadb") await tx.query("begin  not atomic do 1; end");
    });

    await expectSold("tea");
  });

  it("turning autocommit on sends each message once", async () => {
    const { db, sell, expectSold } = await start();
    const selling = db.transaction((tx) => sell(tx, "tea").then(() => tx.query("set autocommit = 1")));

    await expect(selling).rejects.toThrow(ENDED);
    await expectSold("tea");
  });

  it.each(["select 1", HIDDEN_COMMIT])("copies follow savepoints, in a transaction that ends with %s", async (last) => {
    const { db, sell, expectSold, column } = await start();
    const selling = db.transaction(async (tx) => {
      await sell(tx, "first");
      await tx.query("savepoint a");
      await sell(tx, "undone");
      await tx.query("call harmless()");
      await tx.query("rollback to a");
      await sell(tx, "second");
      for (const _ of [1, 2]) await tx.query("call harmless()");
      await tx.query("release savepoint a");
      await sell(tx, "third");
      await tx.query(last);
    });

    await (last === HIDDEN_COMMIT ? expect(selling).rejects.toThrow(ENDED) : selling);
    await expectSold("first", "second", "third");
    expect(await column("select count from stock")).toEqual([2, 2]);
  });

  it("statements that are not awaited keep their order around a call", async () => {
    const { db, sell, expectSold } = await start();
    const selling = db.transaction((tx) =>
      Promise.all([sell(tx, "a"), tx.query("call harmless()"), sell(tx, "b"), tx.query(HIDDEN_COMMIT), sell(tx, "c")]),
    );

    await expect(selling).rejects.toThrow(ENDED);
    await expectSold("a", "b");
  });

  it("a statement that still waits for the copies doesn't run after its transaction has failed", async () => {
    const { db, sell, expectSold } = await start();
    let late: Promise<unknown> = Promise.resolve();
    const selling = db.transaction(async (tx) => {
      await sell(tx, "tea");
      late = Promise.allSettled([tx.query("call harmless()"), tx.query(insert, ["late"])]);
      throw new Error("no milk");
    });

    await expect(selling).rejects.toThrow("no milk");
    expect(await late).toMatchObject([{ status: "rejected" }, { status: "rejected" }]);
    await expectSold();
  });

  it.each(["select 1", "select nonsense", "savepoint a", "call harmless()"])(
    "after %s and a caught deadlock, a COMMIT sends no message whose row is undone",
    async (earlier) => {
      const { db, sell, expectSold, deadlock, admin } = await start();
      await admin.query("drop procedure harmless; create procedure harmless() do 1");
      const selling = db.transaction(async (tx) => {
        await sell(tx, "tea");
        await tx.query(earlier).catch(ignore);
        await deadlock((text) => tx.query(text)).catch(ignore);
        await tx.query(HIDDEN_COMMIT);
      });

      await expect(selling).rejects.toThrow("has caught");
      await expectSold();
    },
  );

  it("a COMMIT after the application's own ROLLBACK sends only the later messages", async () => {
    const { db, sell, expectSold } = await start();
    const selling = db.transaction(async (tx) => {
      await sell(tx, "undone");
      await tx.query("rollback");
      await sell(tx, "later");
      await tx.query(HIDDEN_COMMIT);
    });

    await expect(selling).rejects.toThrow(ENDED);
    await expectSold("later");
  });

  it("a call that doesn't commit leaves the message its place at the end, and takes no snapshot", async () => {
    const { db, sell, queue, both, admin } = await start();
    const seen = await db.transaction(async (tx) => {
      await sell(tx, "waited");
      await tx.query("call harmless()");
      await outsideTransaction(() => db.transaction((other) => other.send(queue, "came between", group)));
      await admin.query(insert, ["newer"]);
      return (await tx.query("select item from orders order by id"))[0];
    });

    expect(seen).toEqual([{ item: "waited" }, { item: "newer" }]);
    expect((await both(db))[1]).toEqual(["came between", "waited"]);
  });

  it("statements that are known to be safe cause no copy", async () => {
    const { db, sell, pool } = await start();
    const statements = statementsOf(pool);
    await db.transaction(async (tx) => {
      await sell(tx, "tea");
      for (const text of ["SAVEPOINT a;", "update stock set count = 3", "rollback to a", "release savepoint a"])
        await tx.query(text);
    });

    expect(statements.filter((text) => /^insert into \S*cairn_outbox\W/.test(text))).toHaveLength(1);
  });
});
