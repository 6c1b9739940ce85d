// tags: slow nightly-on-newest-postgres
/** The order of a group to which some transactions send in two phases, and others through the outbox. */

import { PGlite } from "@electric-sql/pglite";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { fromPglite } from "../../../../client/src/databases/postgres/adapters/pglite.ts";
import type { SendOptions } from "../../../../client/src/index.ts";
import { outsideTransaction } from "../../../../client/src/index.ts";
import { EXPIRED } from "../../../../client/src/outbox/rows.ts";
import { OutcomeUnknownError, outboxOf, type Transactions } from "../../../../client/src/postgres.ts";
import { open } from "../../../system/embedded/opening.ts";
import { orms } from "../../support/orms.ts";
import { down, intercept, unhurried } from "../../support/shop.ts";
import { watchWarnings } from "../../support/warnings.ts";
import { useMixedShops } from "./rig.ts";

const newShop = useMixedShops();
const inGroup = { group: "g" };

const send = <Tx>(db: Transactions<Tx>, queue: string, body: unknown, options: SendOptions = inGroup) =>
  db.transaction((tx) => tx.send(queue, body, options), unhurried);

/** Holds back the next commit in Cairn. */
function holdCommit() {
  const [reached, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const end = intercept(({ path, pass }) => {
    if (!path.endsWith("/commit")) return false;
    end();
    reached.resolve();
    return resumed.promise.then(pass);
  });
  onTestFinished(() => resumed.resolve());
  return { reached: reached.promise, resume: resumed.resolve };
}

describe("a transaction stays behind a row of the outbox", () => {
  it.each(Object.entries(orms))("with %s", async (_, connect) => {
    const shop = await newShop();
    const { pool, database } = await connect(shop);
    const db = await shop.serve<unknown>(pool ?? database);
    await shop.sender.send(shop.name, 1, inGroup);
    await send(db, shop.name, 2);
    await send(db, shop.name, 3);

    expect([await shop.bodies(), shop.errors]).toEqual([[1, 2, 3], []]);
  });

  it("with PGlite", async () => {
    const pglite = fromPglite(new PGlite());
    onTestFinished(() => pglite.end());
    const { db, bodies } = await open(pglite, { recoverEverySeconds: 0 });
    await outboxOf(pglite).send("jobs", 1, inGroup);
    await send(db, "jobs", 2);

    expect(await bodies()).toEqual([1, 2]);
  });

  it.each([
    [{ key: "k" }, { group: "k" }],
    [{ group: "k" }, { key: "k" }],
    [{ group: 'a,"ü😀' }, { group: 'a,"ü😀' }],
    [{ group: "\0" }, { group: "\0" }],
    [{ group: 7 }, { group: "7", deduplicationId: "d" }],
  ])("that has %j, if it sends with %j", async (ofRow, options) => {
    const { name, serve, admin, newPool, bodies } = await newShop();
    const db = await serve(newPool({ max: 1 }));
    await admin.query("insert into cairn_outbox (queue, body, options) values ($1, '1', $2)", [name, ofRow]);
    await send(db, name, 2, options);

    expect(await bodies()).toEqual([1, 2]);
  });

  it.each(["read committed", "repeatable read", "serializable"])(
    "that is committed after its start, at %s",
    async (level) => {
      const { name, serve, sender, bodies } = await newShop();
      await (await serve()).transaction(async (tx) => {
        await tx.query(`set transaction isolation level ${level}`);
        await tx.query("select from orders");
        await tx.send(name, 2, inGroup);
        await outsideTransaction(() => sender.send(name, 1, inGroup));
      }, unhurried);

      expect(await bodies()).toEqual([1, 2]);
    },
  );

  it("that is set aside", async () => {
    const { name, serve, sender, admin, bodies } = await newShop();
    await sender.send(name, 1, inGroup);
    await admin.query("update cairn_outbox set set_aside = 'wrong'");
    const db = await serve();
    await send(db, name, 2);
    await db.resolveSetAside("send", [1]);
    await db.flush();

    expect(await bodies()).toEqual([1, 2]);
  });

  it("that lies beyond the rows which it reads", async () => {
    const { name, serve, sender, admin, bodies } = await newShop();
    await admin.query("insert into cairn_outbox (set_aside) select 'wrong' from generate_series(1, 10000)");
    await sender.send(name, 1, inGroup);
    await send(await serve(), name, 2);

    expect(await bodies()).toEqual([1, 2]);
  });

  it("that its role may not read, and commits with that role", async () => {
    const { name, serve, sender, admin, both } = await newShop();
    await admin.query(`create role ${name}; grant usage on schema ${name} to ${name};
      grant all on cairn_transactions, orders, orders_id_seq to ${name};
      create function note() returns trigger language plpgsql as 'begin update orders set item = current_user; return null; end';
      create constraint trigger note after insert on orders initially deferred for each row execute function note()`);
    await sender.send(name, 1, inGroup);
    await (await serve()).transaction(async (tx) => {
      await tx.query(`set local role ${name}`);
      await tx.query("insert into orders (item) values ('tea')");
      await tx.send(name, 2, inGroup);
    }, unhurried);

    expect(await both()).toEqual([[name], [1, 2]]);
  });

  it("that a policy hides from it", async () => {
    const { name, serve, sender, admin, newPool, bodies } = await newShop();
    await admin.query(`create role ${name} login; grant usage on schema ${name} to ${name};
      grant all on all tables in schema ${name} to ${name}; alter table cairn_outbox enable row level security;
      create policy own on cairn_outbox using (current_setting('app.tenant', true) is distinct from 'a') with check (true)`);
    await sender.send(name, 1, inGroup);
    await (await serve(newPool({ user: name }))).transaction(async (tx) => {
      await tx.query("set local app.tenant = 'a'");
      await tx.send(name, 2, inGroup);
    }, unhurried);

    expect(await bodies()).toEqual([1, 2]);
  });

  it("that another process has taken, but not yet committed in Cairn", async () => {
    const { name, serve, sender, bodies } = await newShop();
    const [db, other] = [await serve(), await serve()];
    await sender.send(name, 1, inGroup);
    const commit = holdCommit();
    const flushing = other.flush();
    await commit.reached;
    await send(db, name, 2);
    commit.resume();
    await flushing;

    expect(await bodies()).toEqual([1, 2]);
  });

  it("and still fails for a missing queue, and leaves no branch", async () => {
    const { name, serve, sender, bodies, call } = await newShop();
    const db = await serve(undefined, { serverless: true });
    await sender.send(name, 1, inGroup);
    const failing = db.transaction((tx) => Promise.all([tx.send(name, "undone", inGroup), tx.send("missing", 0)]));
    await expect(failing).rejects.toMatchObject({ code: "not-found" });
    await send(db, name, 2);

    expect([await bodies(), (await call("GET", "/dtx")).branches]).toEqual([[1, 2], []]);
  });

  it("and says if its outcome is unknown", async () => {
    const shop = await newShop();
    const { database } = await (orms.pg as (typeof orms)[string])(shop);
    const db = await shop.serve(database);
    await shop.sender.send(shop.name, 1, inGroup);
    const { transaction } = database;
    vi.spyOn(database, "transaction").mockImplementationOnce((...given) => transaction(...given).then(down));

    await expect(send(db, shop.name, 2)).rejects.toThrow(OutcomeUnknownError);
    await expect.poll(shop.bodies).toEqual([1, 2]);
  });
});

describe("a row stays behind a transaction whose commit in Cairn has failed", () => {
  async function afterFailedCommit() {
    const shop = await newShop();
    const db = await shop.serve(shop.newPool({ max: 1 }), { retryForMs: 0 });
    const end = intercept(({ path }) => path.endsWith("/commit") && down());
    await send(db, shop.name, 1);
    end();
    return { ...shop, db };
  }

  it("if the same process hands it over", async () => {
    const { name, db, sender, bodies } = await afterFailedCommit();
    await sender.send(name, 0);
    await sender.send(name, 2, inGroup);
    await db.flush();

    expect(await bodies()).toEqual([0, 1, 2]);
  });

  it("if it comes from tx.send, whichever process hands it over", async () => {
    const { name, db, sender, admin, bodies } = await afterFailedCommit();
    await db.flush();
    const otherProcess = await admin.connect();
    onTestFinished(() => otherProcess.release(true));
    await otherProcess.query(
      "begin; insert into cairn_outbox_lock (store_id) values ('') on conflict (id) do update set id = 1",
    );
    await sender.send(name, 0, { group: "other" });
    await db.transaction((tx) => Promise.all([tx.send(name, 2, inGroup), tx.send(name, 3, { group: "other" })]));

    expect(await bodies()).toEqual([1]);
  });
});

it("a transaction that waits for an earlier one of an ORM needs no second connection", async () => {
  const shop = await newShop();
  const orm = await orms.Kysely?.({ ...shop, settings: Object.assign({ max: 1 }, shop.settings) });
  const db = await shop.serve(orm?.database);
  await Promise.all([
    send(db, shop.name, 1),
    db.transaction(async (tx) => {
      await db.within(tx.client).send(shop.name, 2, inGroup);
      await tx.send(shop.name, 3, inGroup);
    }, unhurried),
  ]);

  expect(await shop.bodies()).toEqual([1, 2, 3]);
});

it("only a transaction with a group or a key has further statements, and it passes the rows of others", async () => {
  const { name, serve, sender, admin, newPool, bodies } = await newShop();
  const pool = newPool({ max: 1 });
  const client = await pool.connect();
  const requests = vi.spyOn(Object(client).connection, "emit");
  client.release();
  const db = await serve(pool);
  const roundTrips = async (options: SendOptions) => {
    requests.mockClear();
    await send(db, name, "direct", options);
    return requests.mock.calls.filter(([event]) => event === "readyForQuery").length;
  };
  // BEGIN, and the commit record with its COMMIT.
  expect([await roundTrips({}), await roundTrips(inGroup)]).toEqual([2, 3]);

  await sender.send(name, "set aside", inGroup);
  await admin.query(`update cairn_outbox set set_aside = '${EXPIRED}'`);
  await sender.send(name, "of another group", { group: "other" });
  await sender.send("other", "of another queue", inGroup);
  await sender.send(name, "of no group");
  expect([await roundTrips({}), await roundTrips(inGroup)]).toEqual([2, 4]);
  expect(await bodies()).toEqual(Array(4).fill("direct"));
});

describe("withPostgres without the outbox", () => {
  it("stays behind a row that it sees, and warns if no process takes that", async () => {
    const shop = await newShop();
    const { name, admin } = shop;
    const db = await shop.open({}, shop.newPool({ options: "-c default_transaction_isolation=serializable" }));
    await shop.sender.send(name, 1, inGroup);
    await admin.query("update cairn_outbox set created_at = now() - interval '2 minutes'");
    const warnings = watchWarnings();
    await send(db, name, 2);
    await send(db, name, 0, { group: "other" });
    expect(warnings.codes()).toEqual(["CAIRN_UNSERVED_OUTBOX"]);
    await (await shop.serve()).flush();

    expect(await shop.bodies()).toEqual([0, 1, 2]);
  });

  it.each([
    ["is missing", "drop table cairn_outbox, cairn_outbox_lock", []],
    ["belongs to another store", "insert into cairn_outbox_lock (store_id) values ('other')", []],
    ["is closed to its role", "revoke all on cairn_outbox from ROLE", ["CAIRN_HIDDEN_OUTBOX"]],
  ])("sends in two phases if the outbox %s", async (_, change, codes) => {
    const shop = await newShop();
    const { name, admin } = shop;
    await shop.sender.send(name, 1, inGroup);
    await admin.query(`create role ${name} login; grant usage on schema ${name} to ${name};
      grant all on all tables in schema ${name} to ${name}; ${change.replace("ROLE", name)}`);
    const db = await shop.open({}, shop.newPool({ user: name }));
    const warnings = watchWarnings();
    await send(db, name, 2);

    expect([await shop.bodies(), warnings.codes()]).toEqual([[2], codes]);
  });
});
