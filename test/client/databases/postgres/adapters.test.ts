// tags: slow nightly-on-newest-postgres
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { describe, it } from "vitest";
import type { Transaction } from "../../../../client/src/postgres.ts";
import { isFull } from "../../../support/suite/size.ts";
import { loadOrms, orms } from "../../support/orms.ts";
import { down, insert, intercept, useShops } from "../../support/shop.ts";
import { expect, onTestFinished, useSideBySide } from "../../support/side-by-side.ts";

useSideBySide();
await loadOrms();
const newShop = useShops();

/** A way to PostgreSQL that can break once, between a command and its answer. */
async function startWire(to: number) {
  const wire = { port: 0, loses: "" };
  const server = createServer({ noDelay: true }, (near) => {
    const far = connect({ port: to, host: "127.0.0.1", noDelay: true });
    near.on("error", () => far.destroy()).pipe(far);
    far.on("error", () => {}).on("close", () => near.end());
    far.on("data", (chunk) => {
      if (!wire.loses || !chunk.includes(`${wire.loses}\0`)) return void near.write(chunk);
      wire.loses = "";
      far.destroy();
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  wire.port = (server.address() as AddressInfo).port;
  return wire;
}

const ways = Object.entries(orms).flatMap(([title, connect]) =>
  [false, true].map((outbox) => ({ title, connect, outbox })),
);

describe.concurrent.each(ways)("$title, outbox: $outbox", ({ title, connect, outbox }) => {
  /** For tests that don't depend on how messages are sent. CI repeats them with the outbox only for `pg`. */
  const oncePerOrm = (name: string, test: () => Promise<void>) =>
    (isFull || !outbox || title === "pg") && it(name, test);

  async function start() {
    const shop = await newShop();
    const wire = await startWire(shop.settings.port);
    const orm = await connect({ ...shop, settings: { ...shop.settings, port: wire.port } });
    const db = await shop.open<unknown>({ outbox }, orm.pool ?? orm.database);
    const sell = async (tx: Transaction<unknown>, item: string, client = tx.client) => {
      await orm.add(client, item);
      await tx.send(shop.name, item);
    };
    const expectSold = async (...items: string[]) => {
      await db.stop();
      expect(await shop.both()).toEqual([items, items]);
    };
    return { ...shop, ...orm, wire, db, sell, expectSold };
  }

  it("commits rows and messages together, and rolls them back together", async () => {
    const { db, sell, expectSold, errors } = await start();
    const failure = new Error("no milk");
    expect(await db.transaction((tx) => sell(tx, "coffee").then(() => [17]))).toEqual([17]);
    await expect(db.transaction((tx) => sell(tx, "latte").then(() => Promise.reject(failure)))).rejects.toBe(failure);
    await db.recover();

    await expectSold("coffee");
    expect(errors).toEqual([]);
  });

  it("undoes the messages of a nested transaction that is rolled back, and no others", async () => {
    const { name, db, sell, add, nested, expectSold } = await start();
    await db.transaction(async (tx) => {
      await add(tx.client, "not awaited");
      void tx.send(name, "not awaited");
      await nested(tx.client, async (inner) => {
        await sell(tx, "undone", inner);
        await nested(inner, (innermost) => sell(tx, "undone with its parent", innermost));
        void tx.send(name, "undone and not awaited");
        throw new Error("no milk");
      }).catch(() => {});
      await nested(tx.client, (inner) => sell(tx, "kept", inner));
    });

    await expectSold("not awaited", "kept");
  });

  // postgres.js fails a transaction for each error outside its savepoints.
  if (!title.includes("postgres.js")) {
    it("goes on after a send between a failed statement and the rollback to its savepoint", async () => {
      const { name, db, database, sell, nested, expectSold } = await start();
      const failAndSend = (tx: Transaction<unknown>, client: unknown) =>
        database.query(client, "select 1 / 0", []).catch(() => tx.send(name, "undone"));
      await db.transaction(async (tx) => {
        await sell(tx, "before");
        await nested(tx.client, (inner) =>
          failAndSend(tx, inner).then(() => Promise.reject(new Error("no milk"))),
        ).catch(() => {});
        await sell(tx, "after");
      });
      const withoutSavepoint = db.transaction((tx) => sell(tx, "lost").then(() => failAndSend(tx, tx.client)));

      await expect(withoutSavepoint).rejects.toThrow("a statement of the transaction had failed");
      await expectSold("before", "after");
    });
  }

  it.each([1, 2])(
    "commits no row without its message if a nested transaction can't begin, at depth %i",
    async (depth) => {
      const { db, database, sell, nested, expectSold } = await start();
      const ignore = () => {};
      const failAndNest = async (tx: Transaction<unknown>, client: unknown) => {
        await database.query(client, "select 1 / 0", []).catch(ignore);
        await nested(client, (inner) => sell(tx, "never begun", inner));
      };
      const isCommitted = await db
        .transaction(async (tx) => {
          await sell(tx, "before");
          await (depth === 1 ? failAndNest(tx, tx.client) : nested(tx.client, (inner) => failAndNest(tx, inner))).catch(
            ignore,
          );
          await sell(tx, "after");
        })
        .then(() => true, ignore);

      // TypeORM has then lost count of its savepoints, so the client rolls everything back.
      expect(isCommitted === true).toBe(depth === 2 && title !== "TypeORM");
      await expectSold(...(isCommitted ? ["before", "after"] : []));
    },
  );

  it.each([
    ["rollback", /is rolled back, because other code has run ROLLBACK/],
    ["select 1 / 0", /a statement of the transaction had failed/],
  ])("rejects when other code has ended the transaction: %s", async (statement, message) => {
    const { db, database, sell, expectSold } = await start();
    const running = db.transaction(async (tx) => {
      await sell(tx, "coffee");
      await database.query(tx.client, statement, []).catch(() => {});
    });

    await expect(running).rejects.toThrow(message);
    await expectSold();
  });

  it.each(["immediate", "deferred"])("runs again after a conflict, and sends once: %s", async (when) => {
    const { db, admin, sell, expectSold } = await start();
    await admin.query(`
      create function conflict() returns trigger language plpgsql as $$ begin raise using errcode = new.item; end $$;
      create constraint trigger conflict after insert on orders deferrable initially ${when}
        for each row when (new.item <> 'coffee') execute function conflict()`);
    const items = ["40001", "40P01", "coffee"];
    await db.transaction((tx) => sell(tx, items.shift() ?? ""), { retries: 2 });

    await expectSold("coffee");
  });

  oncePerOrm("binds values by number, and leaves the rest of a statement alone", async () => {
    const { db, admin } = await start();
    await admin.query("insert into orders values (1, 'a'), (50, 'b')");
    const text = String.raw`update orders set item = $2::text || ' $1 ? \? :a ' || $2 where id = any($1::int[]) and '{"a":1}'::jsonb ? 'a'
                            returning id, item -- $3`;
    const { rows } = await db.transaction((tx) => tx.query(text, [[1, 2], "50"]));

    expect(rows).toEqual([{ id: 1, item: String.raw`50 $1 ? \? :a 50` }]);
  });

  it("sends once when the answers of PostgreSQL and of Cairn are lost", async () => {
    const { db, wire, sell, expectSold } = await start();
    const verbs = new Set(["prepare", "commit"]);
    intercept(({ path, pass }) => verbs.delete(path.split("/").at(-1) ?? "") && pass().then(down));
    wire.loses = "COMMIT";
    await db.transaction((tx) => sell(tx, "coffee"));

    await expectSold("coffee");
    expect([wire.loses, verbs.size]).toEqual(["", 0]);
  });

  oncePerOrm("goes on after PostgreSQL has ended its connections", async () => {
    const { db, sell, endConnections, expectSold } = await start();
    await Promise.all([1, 2].map(() => db.transaction(async () => {})));
    await expect(db.transaction((tx) => sell(tx, "lost").then(endConnections))).rejects.toThrow();
    await expect.poll(() => db.transaction(async () => "up")).toBe("up");
    await db.transaction((tx) => sell(tx, "coffee"));

    await expectSold("coffee");
  });

  oncePerOrm("loses no connection of its pool when BEGIN fails", async () => {
    const { db, wire, sell, expectSold } = await start();
    // More than a pool has.
    for (let left = 11; left > 0; left--) {
      wire.loses = "BEGIN";
      await db.transaction(async () => {}).catch(() => {});
    }
    wire.loses = "";
    await db.transaction((tx) => sell(tx, "coffee"));

    await expectSold("coffee");
  });

  it("commits no row whose message comes too late because its function was not awaited", async () => {
    const { name, db, expectSold } = await start();
    const running = db.transaction(async (tx) => {
      tx.query(insert, ["coffee"])
        .then(() => tx.send(name, "coffee"))
        .catch(() => {});
    });

    await expect(running).rejects.toThrow("await everything");
    await expectSold();
  });

  oncePerOrm("rolls back a handler that outlives stop(), and lets it write no more", async () => {
    const { name, db, queue, add, admin, quick, both } = await start();
    const [stuck, freed, ended] = [
      Promise.withResolvers<void>(),
      Promise.withResolvers<void>(),
      Promise.withResolvers(),
    ];
    await queue.send("coffee");
    const handler = async (_: unknown, tx: Transaction<unknown>) => {
      await add(tx.client, "early");
      stuck.resolve();
      await freed.promise;
      ended.resolve((async () => add(tx.client, "late"))());
      await ended.promise;
    };
    const consumer = db.consume(name, handler, quick);
    await stuck.promise;
    await consumer.stop({ withinMs: 0 });
    await admin.query("begin; lock table orders; commit");
    freed.resolve();

    await expect(ended.promise).rejects.toThrow();
    await expect.poll(both, { timeout: 20_000 }).toEqual([[], ["coffee"]]);
  });

  oncePerOrm("commits nothing that a handler writes while stop() rolls it back", async () => {
    const { name, db, queue, add, quick, items } = await start();
    const [writing, ended] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    await queue.send("coffee");
    const handler = async (_: unknown, tx: Transaction<unknown>) => {
      try {
        for (;;) {
          await add(tx.client, "again");
          writing.resolve();
        }
      } finally {
        ended.resolve();
      }
    };
    const consumer = db.consume(name, handler, quick);
    await writing.promise;
    await consumer.stop({ withinMs: 0 });
    await ended.promise;

    expect(await items()).toEqual([]);
  });

  oncePerOrm("consumes a batch", async () => {
    const { name, db, queue, add, quick, both } = await start();
    await queue.sendAll([{ body: "a" }, { body: "b" }]);
    await using _ = db.consumeBatch(
      name,
      async (batch, tx) => void (await add(tx.client, batch.map(({ body }) => body).join())),
      { ...quick, waitSeconds: 0 },
    );

    await expect.poll(both).toEqual([["a,b"], []]);
  });

  if (outbox) {
    it("reports the outbox in its heartbeat", async () => {
      const { db, call, name } = await start();
      await db.recover();
      const { outboxes } = await call("GET", "/outboxes");
      expect(outboxes).toContainEqual(expect.objectContaining({ name: expect.stringContaining(name), waiting: 0 }));
    });

    it("sends within a transaction of the application", async () => {
      const { name, db, database, add, bodies, expectSold } = await start();
      const sell = (item: string) =>
        database.transaction(async (trx) => {
          await add(trx, item);
          await db.within(trx).send(name, item);
          if (item === "latte") throw new Error("no milk");
        });
      await expect(sell("latte")).rejects.toThrow("no milk");
      expect(() => db.within(database.orm)).toThrow("needs a transaction");
      await sell("coffee");

      await expect.poll(bodies).toEqual(["coffee"]);
      await db.flush();
      expect(await db.outbox()).toEqual({ waiting: 0, setAside: 0, oldestAgeSeconds: 0 });
      await expectSold("coffee");
    });
  }
});

it.each(Object.entries(orms).filter(([title]) => title !== "pg"))(
  "%s begins each transaction with the isolationLevel that its adapter is given",
  async (_, connect) => {
    const shop = await newShop();
    const db = await shop.open<unknown>({}, (await connect(shop, "serializable")).database);
    const { rows } = await db.transaction((tx) => tx.query("select current_setting('transaction_isolation') as level"));
    expect(rows).toEqual([{ level: "serializable" }]);
  },
);
