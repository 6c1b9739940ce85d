// tags: on-mariadb on-embedded nightly-on-mysql nightly-on-newest-postgres
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, it } from "vitest";
import { xidOf } from "../../../client/src/xid-format.ts";
import { useInlineService } from "../support/inline-service.ts";
import { handOver, insert, intercept, unhurried, useShops } from "../support/shop.ts";
import { byDialect, driver, isPostgres } from "../support/sql/database.ts";
import { secondsAgo, series } from "../support/sql/statements.ts";

const newShop = useShops(useInlineService());

async function start() {
  const shop = await newShop();
  return { ...shop, db: await shop.open() };
}

/** Calls whose path ends so reach the service only after `until`. */
const delayCalls = (end: string, until: () => Promise<void>) =>
  intercept(({ path, pass }) => path.endsWith(end) && until().then(pass));

describe("a transaction with messages", () => {
  it("commits the row and the message together", async () => {
    const { name, db, items, bodies } = await start();
    const result = await db.transaction(async (tx) => {
      await tx.query(insert, ["coffee"]);
      await tx.send(name, { item: "coffee" });
      return 17;
    }, unhurried);
    await handOver(db);

    expect(result).toBe(17);
    expect(await items()).toEqual(["coffee"]);
    expect(await bodies()).toEqual([{ item: "coffee" }]);
  });

  it("does neither when the function throws", async () => {
    const { name, db, items, bodies } = await start();
    const running = db.transaction(async (tx) => {
      await tx.query(insert, ["coffee"]);
      await tx.send(name, "coffee");
      throw new Error("no milk");
    });

    await expect(running).rejects.toThrow("no milk");
    await handOver(db);
    expect([await items(), await bodies()]).toEqual([[], []]);
  });

  it("does neither when the service refuses its part", async () => {
    const { db, items, sendInTwoPhases } = await start();
    const running = db.transaction(async (tx) => {
      await tx.query(insert, ["coffee"]);
      await sendInTwoPhases(tx, "coffee", "no-such-queue");
    });

    await expect(running).rejects.toThrow("queue no-such-queue does not exist");
    expect(await items()).toEqual([]);
  });

  it("does neither when the database refuses the commit", async () => {
    const { db, admin, items, refuseDuplicatesAtCommit, sendInTwoPhases, sentInTwoPhases } = await start();
    await refuseDuplicatesAtCommit();
    await admin.query(insert, ["tea"]);
    const running = db.transaction(async (tx) => {
      await tx.query(insert, ["tea"]);
      await sendInTwoPhases(tx, "tea");
    });

    await expect(running).rejects.toMatchObject(
      byDialect<object>({ postgres: { code: "23505" }, mysql: { sqlState: "23000" } }),
    );
    await db.recover();
    expect([await items(), await sentInTwoPhases()]).toEqual([["tea"], []]);
  });

  it("runs again after a serialization failure or a deadlock, and sends once", async () => {
    const { name, open, newSerializablePool, admin, bodies } = await newShop();
    const db = await open({}, newSerializablePool());
    let runs = 0;
    let committing: Promise<unknown> | undefined;
    await db.transaction(
      async (tx) => {
        await committing;
        await tx.query("select count(*) from orders");
        // Another transaction reads and writes the same. MySQL aborts the one that has written less.
        if (runs++ === 0) {
          const other = await admin[driver.connect]();
          await other.query(
            byDialect({
              postgres: "begin isolation level serializable; select count(*) from orders",
              mysql: `begin; select count(*) from orders lock in share mode;
                      insert into cairn_transactions (gtrid, outcome) select n, 'aborted' from ${series(1, 100)}`,
            }),
          );
          committing = other.query("insert into orders (item) values ('other'); commit").finally(() => other.release());
          // On MySQL, it waits for this transaction's lock.
          if (isPostgres) await committing;
        }
        await tx.query(insert, ["mine"]);
        await tx.send(name, runs);
      },
      { ...unhurried, retries: 3 },
    );
    await handOver(db);

    expect(runs).toBe(2);
    expect(await bodies()).toEqual([2]);
  });

  it("returns an accepted message to its queue when the commit has a serialization failure", async () => {
    const { db, queue, admin } = await start();
    await admin.query(
      byDialect({
        postgres: `create function conflict() returns trigger language plpgsql as $$ begin
            raise 'could not serialize access' using errcode = '40001'; end $$;
          create constraint trigger conflict after insert on orders initially deferred for each row execute function conflict()`,
        mysql: `create trigger conflict before insert on cairn_transactions for each row if new.outcome = 'committed' then
          signal sqlstate '40001' set mysql_errno = 1213, message_text = 'could not serialize access'; end if`,
      }),
    );
    delayCalls("/rollback", () => sleep(300));
    await queue.send("coffee");
    const bodies: unknown[] = [];
    let runs = 0;
    for await (const delivery of queue.deliveries({ waitSeconds: 1 })) {
      if (bodies.push(delivery.body) === 2) break;
      const running = db.transaction(
        async (tx) => {
          runs += 1;
          await tx.query(insert, [delivery.body]);
          tx.accept(delivery);
        },
        { retries: 3 },
      );
      await expect(running).rejects.toThrow("could not serialize access");
    }

    expect(bodies).toEqual(["coffee", "coffee"]);
    expect(runs).toBe(1);
  });

  it("returns soon when the service does not answer after the commit", async () => {
    const { db, sendInTwoPhases, sentInTwoPhases } = await start();
    const returned = Promise.withResolvers<void>();
    delayCalls("/commit", () => returned.promise);
    await db.transaction((tx) => sendInTwoPhases(tx, "coffee"));

    returned.resolve();
    await db.stop();
    expect(await sentInTwoPhases()).toEqual(["coffee"]);
  });

  it("fails for a bad message that was not awaited", async () => {
    const { name, db, items } = await start();
    const running = db.transaction(async (tx) => {
      await tx.query(insert, ["coffee"]);
      void tx.send(name, undefined);
    });

    await expect(running).rejects.toThrow("a message needs a JSON value or bytes, not undefined");
    expect(await items()).toEqual([]);
  });

  it("refuses a message after its end, which would be lost", async () => {
    const { name, db } = await start();
    const late = await db.transaction(async (tx) => () => tx.send(name, "late"));

    expect(late).toThrow("the transaction has ended");
  });

  it("refuses a statement after its end, which would run outside the transaction", async () => {
    const { db, items } = await start();
    const late: (() => Promise<unknown>)[] = [];
    const failing = db.transaction(async (tx) => {
      late.push(() => tx.query(insert, ["late"]));
      throw new Error("no coffee");
    });
    await expect(failing).rejects.toThrow("no coffee");

    expect(late[0]).toThrow("the transaction has ended");
    expect(await items()).toEqual([]);
  });

  it("sends the message although the answer to COMMIT was lost", async () => {
    const { name, open, newPool, items, sendInTwoPhases, sentInTwoPhases } = await newShop();
    let toLose = 0;
    const pool = driver.around(newPool(), async (text, run) => {
      const result = await run();
      if (/(^|; )commit$/i.test(text) && toLose-- > 0) throw new Error("Connection terminated unexpectedly");
      return result;
    });
    const db = await open({}, pool);
    toLose = 1;
    await db.transaction(async (tx) => {
      await tx.query(insert, ["coffee"]);
      await sendInTwoPhases(tx, "coffee");
      // Beside the store, only this gives the transaction a commit record.
      await tx.cancelTimer(name, "none");
    }, unhurried);

    expect(toLose).toBeLessThan(1);
    expect([await items(), await sentInTwoPhases()]).toEqual([["coffee"], ["coffee"]]);
  });
});

describe("consuming in a transaction", () => {
  it("removes the message exactly when its row is written", async () => {
    const { cairn, name, db, items, bodies } = await start();
    let runs = 0;
    const consumer = db.consume<string>(
      name,
      async ({ body }, tx) => {
        await tx.query(insert, [body]);
        if (runs++ === 0) throw new Error("the first time fails");
      },
      { waitSeconds: 1, onError: () => {} },
    );
    await cairn.queue(name).send("coffee");
    await expect.poll(items).toEqual(["coffee"]);
    await consumer.stop();

    expect(runs).toBe(2);
    expect(await bodies()).toEqual([]);
  });
});

describe("recovery", () => {
  it("deletes records after 48 h, unless the service still has the transaction", async () => {
    const { name, db, admin, column, call } = await start();
    const prepared = `${await column("select id from cairn_databases")}00`;
    await call("POST", `/dtx/${xidOf(prepared)}/prepare`, { enqueue: [{ queue: name, messages: [{ body: "1" }] }] });
    const [old, young] = [secondsAgo(49 * 3_600), secondsAgo(47 * 3_600)];
    await admin.query(`insert into cairn_transactions (gtrid, outcome, decided_at)
      values ('a', 'aborted', ${old}), ('b', 'committed', ${old}), ('c', 'aborted', ${young}), ('${prepared}', 'committed', ${old})`);
    await db.recover();

    expect((await column("select gtrid from cairn_transactions")).toSorted()).toEqual([prepared, "c"].toSorted());
  });

  it("refuses to decide for another copy of the database", async () => {
    const [{ name, db: original }, other] = [await start(), await newShop()];
    await original.recover();
    await other.admin.query(`${driver.tables} insert into cairn_databases (store_id, id, turn)
      select store_id, id, turn from ${name}.cairn_databases`);
    await original.recover();
    const copy = await other.open();

    await expect(copy.recover()).rejects.toThrow("another copy of this database");
    await expect(copy.transaction((tx) => tx.cancelTimer("q", "t"))).rejects.toThrow("another copy");
    await other.admin.query("delete from cairn_databases");
    await copy.recover();
    await original.recover();
  });

  it("resumes a database while its first recovery is running", async () => {
    const { db, open, column, sendInTwoPhases, sentInTwoPhases } = await start();
    await db.recover();
    delayCalls(`/sessions/db-${await column("select id from cairn_databases")}`, () => sleep(300));
    const copy = await open({ recoverEverySeconds: 60 });
    await copy.takeAsOwn();
    // Waits for the recovery.
    await copy.stop();
    await copy.transaction((tx) => sendInTwoPhases(tx, "coffee"), unhurried);

    expect(await sentInTwoPhases()).toEqual(["coffee"]);
  });
});
