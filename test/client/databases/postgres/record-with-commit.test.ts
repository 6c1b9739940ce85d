// tags: slow nightly-on-newest-postgres
/** On a pool of `pg`, the commit record and the COMMIT are one request, unless other code has had the connection, or a proxy is in between. */
import type pg from "pg";
import { describe, expect, it } from "vitest";
import { DatabaseTimeoutError, TransactionAbortedError } from "../../../../client/src/postgres.ts";
import { insert, intercept, type Shop, unhurried, useShops } from "../../support/shop.ts";
import { startSilentWire } from "../../support/silent-wire.ts";
import { driver } from "../../support/sql/database.ts";

const newShop = useShops();
const BOTH = /^insert into \S+cairn_transactions .*; commit$/s;
const [sold, nothing] = [
  [["coffee"], ["coffee"]],
  [[], []],
];

/** `around` gets only the statements of `sell`. */
async function start(around = (_: string, run: () => Promise<unknown>) => run(), config: pg.PoolConfig = {}) {
  const shop = await newShop();
  const statements: string[] = [];
  let isSelling = false;
  const pool = driver.around(shop.newPool(config), (text, run) => {
    if (isSelling) statements.push(text);
    return isSelling ? around(text, run) : run();
  });
  const db = await shop.open({}, pool);
  const sell = (first?: string) => {
    isSelling = true;
    return db.transaction(async (tx) => {
      if (first !== undefined) await tx.query(first);
      await tx.query(insert, ["coffee"]);
      await tx.send(shop.name, "coffee");
    }, unhurried);
  };
  return { ...shop, pool, db, sell, statements };
}

const expectNoBranch = async ({ call, column }: Shop) => {
  const [id] = await column("select id from cairn_databases");
  await expect.poll(async () => JSON.stringify(await call("GET", "/dtx"))).not.toContain(id);
};

const atCommit = (body: string) =>
  `create function at_commit() returns trigger language plpgsql as $$ begin ${body}; return null; end $$;
   create constraint trigger at_commit after insert on orders initially deferred for each row execute function at_commit()`;

it.each(["on", "off"])("takes three round trips, with standard_conforming_strings = %s", async (setting) => {
  const { pool, sell, statements, both, column } = await start(undefined, { max: 1 });
  await pool.query(`set standard_conforming_strings = ${setting}`);
  await sell();

  expect(statements).toEqual(["begin", insert, expect.stringMatching(BOTH)]);
  expect([await both(), await column("select outcome from cairn_transactions")]).toEqual([sold, ["committed"]]);
});

it("checks deferred constraints in that request, too, before the row of a job with a key", async () => {
  const { name, admin, db, sell, statements, both } = await start(undefined, { max: 1 });
  await admin.query("alter table orders add unique (item) deferrable initially deferred");
  await sell();
  const selling = db.transaction((tx) => tx.query(insert, ["coffee"]).then(() => tx.send(name, "again", { key: "k" })));

  await expect(selling).rejects.toMatchObject({ code: "23505" });
  expect(statements.filter((text) => text.includes("set constraints"))).toEqual([
    expect.stringMatching(/^set constraints all immediate; .*cairn_outbox.*; commit$/s),
  ]);
  expect(await both()).toEqual(sold);
});

it("sends its COMMIT alone through a proxy, because Pgpool-II would not pass it on to a standby", async () => {
  const wire = await startSilentWire((await newShop()).settings.port);
  const { sell, statements, both } = await start(undefined, { port: wire.port });
  await sell();

  expect(statements).toEqual(["begin", insert, expect.stringMatching(/^insert into [^;]+$/), "commit"]);
  expect(await both()).toEqual(sold);
});

it("waits for the disk, whatever the connection's setting is", async () => {
  const { pool, admin, sell, both } = await start(undefined, { max: 1 });
  await admin.query(atCommit("assert current_setting('synchronous_commit') = 'on'"));
  await pool.query("set synchronous_commit = off");
  await sell();

  expect(await both()).toEqual(sold);
});

it("waits for the disk if the COMMIT is a request of its own, too", async () => {
  const { pool, admin, sell, both } = await start(undefined, { max: 1 });
  await admin.query(atCommit("assert current_setting('synchronous_commit') = 'on'"));
  await pool.query("set synchronous_commit = off");
  await sell("savepoint part");

  expect(await both()).toEqual(sold);
});

describe("commits nothing", () => {
  it("after a recovery has aborted the transaction", async () => {
    const shop = await start();
    const abort = (xid = "") =>
      shop.admin.query("insert into cairn_transactions (gtrid, outcome) values ($1, 'aborted')", [xid.split(".")[1]]);
    intercept(({ path, pass }) => path.endsWith("/prepare") && abort(path.split("/")[2]).then(pass));

    await expect(shop.sell()).rejects.toThrow(TransactionAbortedError);
    await expectNoBranch(shop);
    expect(await shop.both()).toEqual(nothing);
  });

  it("if the transaction is older than a record of its abort may be", async () => {
    const shop = await start();
    await shop.admin.query(
      "create function clock_timestamp() returns timestamptz language sql as $$ select now() + interval '9 days' $$",
    );
    const late = `select set_config('search_path', '${shop.name}, pg_catalog', true)`;

    await expect(shop.sell(late)).rejects.toThrow(/may take at most \d+ hours/);
    expect(shop.statements).toContainEqual(expect.stringMatching(BOTH));
    await expectNoBranch(shop);
    expect(await shop.both()).toEqual(nothing);
  });

  it.each([
    [
      "23505",
      "alter table orders add unique (item) deferrable initially deferred",
      `insert into orders (item) values ('coffee')`,
    ],
    ["23505", atCommit("insert into cairn_transactions values ('a', 'aborted'), ('a', 'aborted')"), undefined],
    ["42501", atCommit("raise insufficient_privilege"), undefined],
  ])("and keeps the application's own error %s at the COMMIT", async (code, setUp, first) => {
    const shop = await start();
    await shop.admin.query(setUp);

    await expect(shop.sell(first)).rejects.toMatchObject({ code, severity: "ERROR" });
    await expectNoBranch(shop);
    expect(await shop.both()).toEqual(nothing);
  });

  it("and names the grants that the role lacks", async () => {
    const { name, admin, sell, both } = await start();
    await admin.query(
      `create role ${name}; grant usage on schema ${name} to ${name}; grant all on orders, orders_id_seq to ${name}`,
    );

    await expect(sell(`select set_config('role', '${name}', true)`)).rejects.toThrow("grant select, insert on");
    expect(await both()).toEqual(nothing);
  });

  it("and gives up a connection that can't write", async () => {
    const { name, db, pool, bodies } = await start(undefined, { max: 1 });
    await pool.query("set session characteristics as transaction read only");
    const send = (body: string) => db.transaction((tx) => tx.send(name, body), unhurried);
    await expect(send("lost")).rejects.toThrow(/read.only/);
    await send("coffee");

    expect(await bodies()).toEqual(["coffee"]);
  });

  it("and needs no database to know that, if the connection has broken during the prepare", async () => {
    const shop = await start(undefined, { max: 1 });
    const broken = new Promise((resolve) => shop.pool.once("acquire", (client) => client.once("error", resolve)));
    intercept(
      ({ path, pass }) =>
        path.endsWith("/prepare") &&
        shop
          .endConnections()
          .then(() => broken)
          .then(pass),
    );

    await expect(shop.sell()).rejects.toThrow();
    await expectNoBranch(shop);
    expect([await shop.both(), await shop.column("select outcome from cairn_transactions")]).toEqual([nothing, []]);
  });
});

it.each([false, true])("follows the record when the request or its answer is lost, outbox: %s", async (outbox) => {
  const shop = await newShop();
  const wire = await startSilentWire(shop.settings.port);
  // Only connections that are opened after the start use the wire, so the client takes them for direct ones.
  const pool = shop.newPool({ maxUses: 1 });
  const db = await shop.open({ databaseTimeoutMs: 400, outbox }, pool);
  Object.assign(pool.options, { port: wire.port });
  const sell = (item: string, server: "executed" | "nothing") => {
    wire.next = { at: /cairn_transactions .*\0commit\0/s, server };
    return db.transaction((tx) => tx.query(insert, [item]).then(() => tx.send(shop.name, item)), unhurried);
  };
  await sell("coffee", "executed");
  await expect(sell("lost", "nothing")).rejects.toThrow(DatabaseTimeoutError);
  await db.flush();
  wire.cut();

  await expectNoBranch(shop);
  expect(await shop.both()).toEqual(sold);
});

describe("a test helper's outer transaction", () => {
  const SAVEPOINTS: Record<string, string> = { begin: "savepoint t", commit: "release t", rollback: "rollback to t" };

  async function startInside(
    answer: (result: pg.QueryResult) => object,
    replaced = SAVEPOINTS,
    showsConnection = false,
  ) {
    const shop = await newShop();
    const pool = shop.newPool();
    const db = await shop.open({}, pool);
    const client = await pool.connect();
    const query = client.query.bind(client) as (text: string, values?: unknown[]) => Promise<pg.QueryResult>;
    await query("begin");
    const helper = {
      query: (text: string, values?: unknown[]) =>
        replaced[text] ? query(replaced[text]).then(answer) : query(text, values),
      on: client.on.bind(client),
      off: client.off.bind(client),
      ...(showsConnection && { connection: Object(client).connection }),
      release() {},
    };
    const { connect } = pool;
    const sell = (options = {}) =>
      db.transaction((tx) => tx.query(insert, ["coffee"]).then(() => tx.send(shop.name, "coffee", options)), unhurried);
    Object.assign(pool, { connect: async () => Object.assign(pool, { connect }) && helper });
    return { ...shop, sell, end: (verb: string) => query(verb).finally(() => client.release()) };
  }

  it.each(["commit", "rollback"])("decides the messages with its %s", async (verb) => {
    const shop = await startInside((result) => result);
    await shop.sell();
    const before = await shop.both();
    await shop.end(verb);

    await expectNoBranch(shop);
    expect([before, await shop.both()]).toEqual([nothing, verb === "commit" ? sold : nothing]);
  });

  it("is not committed if the helper lets BEGIN pass, and drops COMMIT", async () => {
    const { sell, end, items } = await startInside((result) => result, { commit: "select" });
    await sell();
    await end("rollback");

    expect(await items()).toEqual([]);
  });

  it.each([{}, { group: "g" }])("is not committed if the helper answers as BEGIN would, with %j", async (options) => {
    const shop = await startInside(() => ({ command: "BEGIN" }), SAVEPOINTS, true);
    await shop.sell(options);
    await shop.end("rollback");

    await expectNoBranch(shop);
    expect(await shop.both()).toEqual(nothing);
  });
});
