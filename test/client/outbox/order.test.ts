// tags: slow nightly-on-newest-postgres nightly-on-mariadb nightly-on-mysql
/** With the outbox, the messages of a group get their place when their transaction's function has returned. */

import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import * as z from "zod";
import { fromPool } from "../../../client/src/databases/postgres/adapters/pg.ts";
import type { SendOptions } from "../../../client/src/index.ts";
import { outsideTransaction } from "../../../client/src/index.ts";
import type { Transaction, Transactions } from "../../../client/src/postgres.ts";
import { eventOf } from "../support/events.ts";
import { down, insert, intercept, type Shop, useShops } from "../support/shop.ts";
import { adapters } from "../support/sql/adapters.ts";
import { driver, isPostgres } from "../support/sql/database.ts";
import { postgresOnly } from "../support/sql/server.ts";

const newShop = useShops();
const outbox = { outbox: true };
const group = { group: "g" };
const ignore = () => {};
const upTo = (length: number) => Array.from({ length }, (_, n) => n + 1);
const LOCK = "update orders set item = 'changed'";

type Tx = Transaction<unknown>;

/** While Cairn is down, the rows stay in the outbox. This returns their JSON values in the order of the hand-overs. */
async function rowsAfter(shop: Shop, work: () => Promise<unknown>) {
  const end = intercept(down);
  await work();
  const rows = await shop.column("select body from cairn_outbox order by id");
  end();
  return rows.map((body) => JSON.parse(String(body)));
}

/** The first transaction sends first, but gets the row's lock only after the second, which sends in between. */
function overtake(db: Transactions<unknown>, send: (tx: Tx, body: string) => Promise<unknown>) {
  const [hasSent, hasLocked] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  return Promise.all([
    db.transaction(async (tx) => {
      await send(tx, "waited");
      hasSent.resolve();
      await hasLocked.promise;
      await tx.query(LOCK);
    }),
    db.transaction(async (tx) => {
      await hasSent.promise;
      await tx.query(LOCK);
      hasLocked.resolve();
      await send(tx, "had the lock");
    }),
  ]);
}

async function newShopWithRow() {
  const shop = await newShop();
  await shop.admin.query(insert, ["contended"]);
  return shop;
}

describe.each(Object.entries(adapters))("with %s", (_, newOrm) => {
  async function start() {
    const shop = await newShopWithRow();
    const orm = await newOrm(shop);
    return { ...shop, ...orm, shop, db: await shop.open<unknown>(outbox, orm.pool ?? orm.database) };
  }

  it("a transaction that has waited for another's lock comes later, although it has sent first", async () => {
    const { name, shop, db, bodies } = await start();
    const rows = await rowsAfter(shop, () => overtake(db, (tx, body) => tx.send(name, body, group)));
    await db.flush();

    expect([rows, await bodies()]).toEqual(Array(2).fill(["had the lock", "waited"]));
  });

  it.each([5, 120])("of %i sends, savepoints undo their own, and no others", async (count) => {
    const { name, shop, db, nested } = await start();
    const work = async (tx: Tx) => {
      for (const n of upTo(count)) {
        const part = async () => {
          await tx.send(name, n, n % 2 === 0 ? group : {});
          if (n % 7 === 2) throw new Error("no");
        };
        await (n % 3 === 0 ? tx.send(name, n, group) : nested(tx.client, part).catch(ignore));
      }
    };

    expect(await rowsAfter(shop, () => db.transaction(work))).toEqual(
      upTo(count).filter((n) => n % 3 === 0 || n % 7 !== 2),
    );
  });
});

describe("the order of the locks", () => {
  const ways: Record<string, (shop: Shop, tx: Tx, body: string) => Promise<unknown>> = {
    "a key": ({ name }, tx, body) => tx.send(name, body, { key: "k" }),
    "a publish": ({ name }, tx, body) => tx.publish("amq.topic", name, body, group),
    "an asynchronous schema": ({ name, cairn }, tx, body) =>
      tx.send(cairn.queue(name, { schema: z.string().refine(() => sleep(5, true)) }), body, group),
  };

  it.each(Object.entries(ways))("holds with %s", async (_, send) => {
    const shop = await newShopWithRow();
    const db = await shop.open<unknown>(outbox);

    const rows = await rowsAfter(shop, () => overtake(db, (tx, body) => send(shop, tx, body)));
    expect(rows).toEqual(["had the lock", "waited"]);
  });

  it.each(["consume", "handler"])("holds for the sends of db.%s", async (method) => {
    const shop = await newShopWithRow();
    const { name, queue, column } = shop;
    const db = await shop.open<unknown>(outbox);
    // The queue is missing, so the rows stay.
    const send = (tx: Tx, body: string) => tx.send(`${name}-later`, body, group);
    const handle = async (_: unknown, tx: Tx) => {
      await send(tx, "waited");
      await outsideTransaction(() =>
        db.transaction((other) => other.query(LOCK).then(() => send(other, "had the lock"))),
      );
      await tx.query(LOCK);
    };
    await queue.send("job");
    const consumer = method === "consume" ? db.consume(name, handle, shop.quick) : undefined;
    if (method === "handler") await db.handler(handle)(await eventOf(shop));

    await expect
      .poll(() => column("select body from cairn_outbox order by id"))
      .toEqual(['"had the lock"', '"waited"']);
    await consumer?.stop();
  });

  postgresOnly.it.each(["pg", "knex"])("holds for a lock that a deferred trigger takes, with %s", async (title) => {
    const shop = await newShopWithRow();
    const orm = await adapters[title]?.(shop);
    const db = await shop.open<unknown>(outbox, orm?.pool ?? orm?.database);
    await shop.admin.query(`create table changes (n int);
      create function at_commit() returns trigger language plpgsql as $$ begin ${LOCK}; return null; end $$;
      create constraint trigger at_commit after insert on changes initially deferred for each row execute function at_commit()`);
    // While it exists, all transactions with groups in this database take one more statement.
    onTestFinished(async () => void (await shop.admin.query("drop table changes")));
    const send = (tx: Tx, body: string) => tx.send(shop.name, body, group);
    const waiters =
      "select count(*)::int from pg_stat_activity where application_name = $1 and wait_event_type = 'Lock'";
    let waiting: Promise<unknown> | undefined;
    const hold = async (tx: Tx) => {
      await tx.query(LOCK);
      waiting = outsideTransaction(() =>
        db.transaction((other) => other.query("insert into changes values (1)").then(() => send(other, "waited"))),
      );
      await expect.poll(async () => (await shop.admin.query(waiters, [shop.name])).rows).toEqual([{ count: 1 }]);
      await send(tx, "had the lock");
    };

    expect(await rowsAfter(shop, () => db.transaction(hold).then(() => waiting))).toEqual(["had the lock", "waited"]);
  });
});

describe("one transaction", () => {
  it("keeps the order and the content of messages of all kinds", async () => {
    const { name, open, cairn, queue, call } = await newShop();
    await call("PUT", "/exchanges/amq.topic/bindings", { queue: name, bindingKey: name });
    const slow = cairn.queue(name, { schema: z.string().refine(() => sleep(20, true)) });
    const text = { ...group, headers: { note: "\0'\\$1?" }, contentType: "text/plain" };
    const sent = ["slow", "slow in a group", { a: "é'\\" }, new Uint8Array(9).fill(255), "a\0é", "published", "last"];
    const db = await open(outbox);
    await db.transaction((tx) =>
      Promise.all([
        tx.send(slow, "slow"),
        tx.send(slow, "slow in a group", group),
        tx.send(name, sent[2], { ...group, deduplicationId: "d" }),
        tx.send(name, "repeated", { deduplicationId: "d" }),
        tx.send(name, sent[3], group),
        tx.send(name, sent[4], text),
        tx.publish("amq.topic", name, "published"),
        tx.send(name, "last", group),
      ]),
    );
    const got: { body: unknown; headers: unknown }[] = [];
    const consumer = queue.consume((message) => void got.push(message), { waitSeconds: 1 });
    await expect.poll(() => got.length).toBe(sent.length);
    await consumer.stop();

    expect(got.map(({ body }) => body)).toEqual(sent);
    expect(got[4]?.headers).toEqual(text.headers);
  });

  it("is refused at the send if Cairn would refuse its message", async () => {
    const { name, open, items } = await newShop();
    const work = async (tx: Tx) => {
      await tx.query(insert, ["tea"]);
      await expect(tx.send(name, "tea", { ...group, priority: 10 })).rejects.toThrow("priority");
    };

    await expect((await open(outbox)).transaction(work)).rejects.toThrow(/^(?!expected|promise).*priority/);
    expect(await items()).toEqual([]);
  });

  it("counts a delay from the send", async () => {
    const { name, open, bodies, queue } = await newShop();
    const db = await open(outbox);
    const now = performance.now.bind(performance);
    await db.transaction(async (tx) => {
      const clock = vi.spyOn(performance, "now").mockImplementation(() => now() - 3_600_000);
      const sending = tx.send(name, "due", { ...group, delaySeconds: 3_000 });
      clock.mockRestore();
      await Promise.all([sending, tx.send(name, "delayed", { group: "h", delaySeconds: 3_000 })]);
    });
    await db.flush();

    expect([await bodies(), (await queue.stats()).available]).toEqual([expect.arrayContaining(["due"]), 1]);
  });

  it.each<[SendOptions, number]>([
    [{}, isPostgres ? 1 : 3],
    [group, 1],
  ])("with the options %j inserts three messages in %i statements, and needs no other", async (options, inserts) => {
    const { name, open, newPool } = await newShop();
    const statements: string[] = [];
    const pool = driver.around(newPool(), (text, run) => {
      statements.push(...text.split("; ").map((one) => String(one.split(" ")[0]).replace("with", "insert")));
      return run();
    });
    const db = await open(outbox, pool);
    const work = async (tx: Tx) => {
      for (const n of upTo(3)) await tx.send(name, n, options);
      await tx.query(LOCK);
    };
    // The first transaction with a group asks for deferred constraints, and with this clock no later one does.
    using _ = vi.spyOn(performance, "now").mockReturnValue(performance.now());
    await db.transaction(work);
    await db.flush();
    await db.stop();
    statements.length = 0;
    await db.transaction(work);

    const own = statements.slice(1, statements.indexOf("commit"));
    expect(own.toSorted()).toEqual([...Array(inserts).fill("insert"), "update"]);
  });
});

postgresOnly.it("with an ORM, a group costs no further statement", async () => {
  const { name, open, newPool } = await newShop();
  const real = fromPool(newPool());
  // A hand-over may run at the same time, so each transaction has a list of its own.
  const lists = new Map<unknown, string[]>();
  const counting: typeof real = {
    transaction: (work) => real.transaction((tx) => lists.set(tx, []) && work(tx)),
    query(tx, text, values) {
      // The question for deferred constraints comes only every few seconds.
      if (!text.includes("pg_trigger")) lists.get(tx)?.push(text);
      return real.query(tx, text, values);
    },
  };
  const db = await open(outbox, counting);
  const countOf = async (options: SendOptions) => {
    const statements: string[] = [];
    await db.transaction((tx) => {
      lists.set(tx.client, statements);
      return tx.send(name, "tea", options);
    });
    return statements.length;
  };

  expect([await countOf({}), await countOf(group)]).toEqual([2, 2]);
});

postgresOnly.it("a transaction that has caught the error of a statement sends nothing", async () => {
  const { name, open, column } = await newShop();
  const selling = (await open(outbox)).transaction(async (tx) => {
    await tx.send(name, "tea", group);
    await tx.query("select 1 / 0").catch(ignore);
  });

  await expect(selling).rejects.toThrow("a statement of the transaction had failed");
  expect(await column("select id from cairn_outbox")).toEqual([]);
});

describe("messages beyond the limit of memory", () => {
  const numbers = upTo(24);
  const ordered = [0, ...numbers.filter((n) => n % 4 !== 0)];

  /** Another transaction sends 0 before the end. `early` is the number of inserts before the function has returned. */
  async function sendLarge(shop: Shop, first: string) {
    let inserts = 0;
    const pool = driver.around(shop.newPool(), (text, run) => {
      if (/^insert into \S+cairn_outbox /.test(text)) inserts++;
      return run();
    });
    const [db, other] = [await shop.open<unknown>(outbox, pool), await shop.open<unknown>(outbox)];
    const send = (tx: Tx, n: number) => tx.send(shop.name, [n, "x".repeat(1_000_000)], group);
    intercept(down);
    const early = await db.transaction(async (tx) => {
      await tx.query(first);
      for (const n of numbers) {
        await tx.query("savepoint part");
        await send(tx, n);
        await tx.query(n % 4 === 0 ? "rollback to part" : "release savepoint part");
        // Not later: once MySQL has undone an insert, it locks the end of the table until the transaction ends.
        if (n === 19) await outsideTransaction(() => other.transaction((inner) => send(inner, 0)));
      }
      return inserts;
    });
    const starts = await shop.column("select left(body, 5) from cairn_outbox order by id");
    return { early, rows: starts.map((start) => Number(/\d+/.exec(String(start)))) };
  }

  it("are inserted at once, and get their place at the end", async () => {
    expect(await sendLarge(await newShop(), "select 1")).toEqual({ early: 7, rows: ordered });
  });

  postgresOnly.it.each(["set local role NAME", "set transaction isolation level serializable"])(
    "stay in memory after %s, which must not read the outbox",
    async (first) => {
      const shop = await newShop();
      await createSender(shop);

      expect(await sendLarge(shop, first.replace("NAME", shop.name))).toEqual({ early: 0, rows: ordered });
    },
  );
});

/** A role that may only insert, which is enough after SET ROLE. */
const createSender = ({ name, admin }: Shop) =>
  admin.query(
    `${driver.tables} create role ${name}; grant usage on schema ${name} to ${name}; grant insert on cairn_outbox, cairn_transactions to ${name}`,
  );

postgresOnly.it("a role that may only insert sends to groups", async () => {
  const shop = await newShop();
  const { name, open, bodies } = shop;
  await createSender(shop);
  const db = await open(outbox);
  await db.transaction(async (tx) => {
    await tx.query(`set local role ${name}`);
    await tx.send(name, 1, { ...group, ttlSeconds: 3_600 });
  });
  await db.flush();

  expect(await bodies()).toEqual([1]);
});

postgresOnly.it.each([1, 60])(
  "a ROLLBACK that comes just before the insert of %i rows sends nothing",
  async (count) => {
    const { name, open, newPool, column } = await newShop();
    const pool = driver.around(newPool(), async (text, run, connection) => {
      if (/insert into \S+cairn_outbox /.test(text)) await connection.query("rollback and chain");
      return run();
    });
    const selling = (await open(outbox, pool)).transaction(async ({ client, send }) => {
      await client.query(insert, ["tea"]);
      for (const n of upTo(count)) await send(name, n, group);
    });

    await expect(selling).rejects.toThrow("other code has run");
    expect(await column("select id from cairn_outbox")).toEqual([]);
  },
);
