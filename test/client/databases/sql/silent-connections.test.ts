// tags: nightly nightly-on-mysql nightly-on-mariadb
/** Connections that give no answer, or take no writes. */
import type pg from "pg";
import { describe, it, vi } from "vitest";
import { openParticipant, type PostgresOptions } from "../../../../client/src/databases/postgres/participant.ts";
import { DatabaseTimeoutError, OutcomeUnknownError, type Transaction } from "../../../../client/src/postgres.ts";
import { loadOrms } from "../../support/orms.ts";
import { insert, useShops } from "../../support/shop.ts";
import { expect, onTestFinished, useSideBySide } from "../../support/side-by-side.ts";
import { COMMIT, startSilentWire } from "../../support/silent-wire.ts";
import { adapters, allAdapters, plainAdapter } from "../../support/sql/adapters.ts";
import { byDialect, driver, isPostgres } from "../../support/sql/database.ts";
import { postgresOnly } from "../../support/sql/server.ts";

useSideBySide();
if (isPostgres) await loadOrms();
const newShop = useShops();
const impatient = { databaseTimeoutMs: 400 };
const BEGIN = /begin[ ;]*\0|start transaction/i;
const ROLLBACK = /rollback(;?\0|$)/i;
const RECORD = /insert into \S+cairn_transactions/;
const SILENT = expect.stringContaining(`${byDialect({ postgres: "PostgreSQL", mysql: "MySQL" })} has not answered`);

async function start(connect: (typeof adapters)[string], options: PostgresOptions = {}, pool: pg.PoolConfig = {}) {
  const shop = await newShop();
  const wire = await startSilentWire(shop.settings.port);
  const orm = await connect({ ...shop, settings: { ...shop.settings, ...pool, port: wire.port } as never });
  onTestFinished(() => wire.cut());
  const db = await shop.open<unknown>({ ...impatient, ...options }, orm.pool ?? orm.database);
  const sell = (item: string, then?: (tx: Transaction<unknown>) => unknown) =>
    db.transaction(async (tx) => {
      await orm.add(tx.client, item);
      await then?.(tx);
      await (options.outbox ? tx.send(shop.name, item) : shop.sendInTwoPhases(tx, item));
    });
  const both = async () => [await shop.items(), await (options.outbox ? shop.bodies() : shop.sentInTwoPhases())];
  const expectSold = (...items: string[]) => expect.poll(both).toEqual([items, items]);
  return { ...shop, ...orm, wire, db, sell, expectSold };
}

// These also load the ORMs, which would stall the tests below.
it.each(Object.entries(allAdapters))("%s sells while its connection answers", async (_, connect) => {
  const { sell, expectSold } = await start(connect, { databaseTimeoutMs: 60_000 });
  await sell("coffee");

  await expectSold("coffee");
});

describe.concurrent.each(Object.entries(allAdapters))("%s", (title, connect) => {
  it.each([
    // It shows a transaction's connection only with the first statement after BEGIN.
    ["BEGIN", BEGIN, !title.includes("postgres.js")],
    ["the commit record", RECORD, true],
  ])("gives up a connection that is silent at %s", async (_, at, isClosed) => {
    const { wire, sell, expectSold } = await start(connect);
    wire.next = { at, server: "gone" };
    await expect(sell("lost")).rejects.toThrow(DatabaseTimeoutError);
    await sell("coffee");

    await expectSold("coffee");
    await expect.poll(() => wire.silent.size).toBe(isClosed ? 0 : 1);
  });

  it("follows the commit record when COMMIT has no answer, and reports that", async () => {
    const { wire, sell, expectSold, errors, waitForLocks } = await start(connect);
    wire.next = { at: COMMIT, server: "executed" };
    await sell("coffee");
    wire.next = { at: COMMIT, server: "nothing" };
    await expect(sell("lost")).rejects.toThrow(DatabaseTimeoutError);
    await waitForLocks();

    await expectSold("coffee");
    expect(errors).toEqual([SILENT, SILENT]);
  });

  it("goes on with the outbox after a silent hand-over", async () => {
    const { wire, sell, expectSold, errors } = await start(connect, { outbox: true });
    wire.next = { at: /cairn_outbox_lock/, server: "gone" };
    await sell("coffee");

    await expectSold("coffee");
    expect(errors).toEqual([SILENT]);
  });

  it("gives up a silent statement outside of transactions", async () => {
    const { wire, db } = await start(connect, { outbox: true });
    wire.next = { at: /as aside/, server: "gone" };

    await expect(db.outbox()).rejects.toThrow(DatabaseTimeoutError);
    expect(await db.outbox()).toMatchObject({ waiting: 0 });
    await expect.poll(() => wire.silent.size).toBe(0);
  });

  it("waits for a COMMIT that waits for a lock, and behind a long statement", async () => {
    const { db, name, admin, sell, expectSold, errors } = await start(connect, { outbox: true });
    await admin.query(`alter table orders add unique (item) ${isPostgres ? "deferrable initially deferred" : ""}`);
    const pause = byDialect({ postgres: "select pg_sleep(3)::text", mysql: "select sleep(3)" });
    const other = await admin[driver.connect]();
    await other.query("begin; insert into orders (item) values ('coffee')");
    await Promise.all([
      other.query(`${pause}; rollback`).finally(() => other.release()),
      sell("coffee"),
      db.transaction((tx) => Promise.all([tx.query(pause), tx.send(`${name}-other`, 1)])),
    ]);

    await expectSold("coffee");
    expect(errors).not.toContainEqual(SILENT);
  });

  postgresOnly.it("gives up connections that can't write", async () => {
    const { name, admin, settings } = await newShop();
    await admin.query(`create role ${name} login superuser`);
    const { sell, expectSold, endConnections, db } = await start(connect, {}, { user: name } as typeof settings);
    await admin.query(`alter role ${name} set default_transaction_read_only = on`);
    await endConnections();
    await expect.poll(() => db.transaction(async () => "up")).toBe("up");
    await admin.query(`alter role ${name} reset default_transaction_read_only`);

    await expect.poll(() => sell("coffee").then(() => "sold")).toBe("sold");
    await expectSold("coffee");
  });
});

describe.concurrent("a pool of one connection", () => {
  const startAlone = (options?: PostgresOptions) => start(adapters[plainAdapter] as never, options, { max: 1 });

  it("gets its place back from a silent handshake", async () => {
    const { wire, sell, expectSold, endConnections, pool } = await startAlone();
    await endConnections();
    await expect
      .poll(() => byDialect({ postgres: pool?.totalCount, mysql: Object(pool).pool?._allConnections.length }))
      .toBe(0);
    wire.next = { at: /application_name|_client_name/, server: "gone" };
    // mysql2 has a timeout of its own for this.
    await expect(sell("lost")).rejects.toThrow(byDialect({ postgres: "silent", mysql: "ETIMEDOUT" }));
    await sell("coffee");

    await expectSold("coffee");
  });

  it("fails its callers while nothing answers, and works afterwards", async () => {
    const { wire, sell, expectSold } = await startAlone();
    wire.isDown = true;
    const results = await Promise.all([sell("a"), sell("b")].map((selling) => selling.catch((error) => error)));
    expect(results).toEqual([expect.any(DatabaseTimeoutError), expect.any(DatabaseTimeoutError)]);
    wire.isDown = false;

    await expect.poll(() => sell("coffee").then(() => "sold")).toBe("sold");
    await expectSold("coffee");
  });

  it("lets a caller wait for the connection, behind a slow COMMIT", async () => {
    const { admin, sell, expectSold, errors } = await startAlone();
    await admin.query(
      byDialect({
        postgres: `create function slow() returns trigger language plpgsql as $$ begin perform pg_sleep(8); return null; end $$;
          create constraint trigger slow after insert on orders initially deferred for each row when (new.item = 'a') execute function slow()`,
        mysql: `create trigger slow after insert on cairn_transactions for each row
          if new.outcome = 'committed' and not exists (select 1 from orders where item = 'b') then do sleep(8); end if`,
      }),
    );
    await Promise.all([sell("a"), sell("b")]);

    expect(errors).toEqual([]);
    await expectSold("a", "b");
  });

  it("gives up its connection when that can't write", async () => {
    const { pool, sell, expectSold } = await startAlone();
    await pool?.query(`set session ${isPostgres ? "characteristics as" : ""} transaction read only`);
    await expect(sell("lost")).rejects.toThrow(/read.only/i);
    await sell("coffee");

    await expectSold("coffee");
  });

  postgresOnly.it("gets its place back if the end of the server's answer arrives after it has given up", async () => {
    const { pool, wire, sell, expectSold } = await startAlone();
    await pool?.query("set session characteristics as transaction read only");
    // PostgreSQL sends an error at once, and "ready for query" after it. Here that arrives only with the client's goodbye.
    let failed: unknown;
    wire.rewrite = (answer, client) => {
      if (answer.includes("C25006")) failed = client;
      const ready = answer.indexOf("Z\0\0\0\x05");
      if (client !== failed || ready < 0) return answer;
      client.once("data", () => client.write(answer.subarray(ready)));
      return answer.subarray(0, ready);
    };
    const [lost, sold] = [sell("lost"), sell("coffee")];
    await expect(lost).rejects.toThrow(/read.only/i);
    await sold;

    await expectSold("coffee");
  });

  it("keeps the function's error when ROLLBACK has no answer", async () => {
    const { wire, sell, errors } = await startAlone();
    wire.next = { at: ROLLBACK, server: "gone" };

    await expect(sell("latte", () => Promise.reject(new Error("no milk")))).rejects.toThrow("no milk");
    expect(errors).toEqual([SILENT]);
  });

  it("doesn't guess the outcome of a silent COMMIT with the outbox", async () => {
    const { wire, db, sell, expectSold } = await startAlone({ outbox: true });
    wire.next = { at: COMMIT, server: "executed" };

    await (isPostgres ? sell("coffee") : expect(sell("coffee")).rejects.toThrow(OutcomeUnknownError));
    await db.flush();
    await expectSold("coffee");
  });

  it("doesn't stop a consumer", async () => {
    const { name, wire, db, queue, quick, both } = await startAlone();
    await queue.send("coffee");
    wire.next = { at: BEGIN, server: "nothing" };
    await using _ = db.consume(name, async ({ body }, tx) => void (await tx.query(insert, [body])), quick);

    await expect.poll(both).toEqual([["coffee"], []]);
  });
});

postgresOnly.it(
  "the probe writes with the grant of a commit record, leaves nothing, and fails while the database is read-only",
  async () => {
    const { name, cairn, open, admin, newPool, column } = await newShop();
    await open();
    await admin.query(`create role ${name} login; grant usage on schema ${name} to ${name}; grant insert on cairn_transactions to ${name};
                     alter role ${name} set default_transaction_read_only = on`);
    const { health } = await openParticipant(cairn.connection, newPool({ user: name }) as never, { schema: name });
    const error = await health.probe().catch((failure) => failure);
    expect(error).toMatchObject({ code: "25006" });
    expect([health.blame(error), health.blame(new Error("no milk"))]).toEqual(["busy", "unknown"]);
    await admin.query(`alter role ${name} reset default_transaction_read_only`);

    await vi.waitFor(() => health.probe(), 30_000);
    expect(await column("select gtrid from cairn_transactions")).toEqual([]);
  },
);

it("refuses a timeout that is no number", async () => {
  const { open } = await newShop();

  await expect(open({ databaseTimeoutMs: "5s" as never })).rejects.toThrow("databaseTimeoutMs must be a number");
});
