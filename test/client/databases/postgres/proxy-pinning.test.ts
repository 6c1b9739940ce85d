// tags: slow nightly-on-mysql nightly-on-mariadb nightly-on-newest-postgres
/**
 * Lists the client's statements at which RDS Proxy would pin a connection. The rules are those of "Avoiding pinning an RDS Proxy" in
 * AWS's user guide. No RDS Proxy takes part.
 */
import { expect, it, onTestFinished, vi } from "vitest";
import { fromPool } from "../../../../client/src/databases/postgres/adapters/pg.ts";
import type { Transaction, Transactions } from "../../../../client/src/postgres.ts";
import { eventOf } from "../../support/events.ts";
import { aMinuteLater, down, insert, intercept, type Shop, useShops } from "../../support/shop.ts";
import { startSilentWire } from "../../support/silent-wire.ts";
import { byDialect, driver, isPostgres } from "../../support/sql/database.ts";
import { postgresOnly } from "../../support/sql/server.ts";

const newShop = useShops();

/** The variables of MySQL that the proxy tracks, as far as the client sets them. */
const TRACKED = "autocommit|wait_timeout|net_write_timeout";

const RULES = byDialect<Readonly<Record<string, RegExp>>>({
  postgres: {
    SET: /(^|;)\s*(set(?!\s+local\b)|reset)\b/i,
    set_config: /\bset_config\s*\(/i,
    "a prepared statement, a cursor or another state of the session":
      /^\s*(prepare|execute|deallocate|discard|declare|listen|load)\b/i,
    "a temporary object": /\bcreate\s+temp/i,
    "a function of sequences": /\b(nextval|setval|currval|lastval)\s*\(/i,
    "an advisory lock of the session": /\bpg_(try_)?advisory_(un)?lock/i,
  },
  mysql: {
    "a user variable": /^set\b.*(?<!@)@\w+ =/i,
    "a variable that the proxy doesn't track": new RegExp(`(^set|\\bsession) (?!(${TRACKED}) )\\w+ =`, "i"),
    "the isolation level of one transaction": /^set transaction\b/i,
    "a named lock": /\bget_lock\s*\(/i,
    "a lock of a table": /^(lock|flush) tables?\b/i,
    "a temporary table": /^create temporary\b/i,
    "a prepared statement": /^prepare\b/i,
    "a count of rows": /\b(row_count|found_rows)\s*\(/i,
    "an executable comment": /\/\*M?!/,
  },
});

/** `pinsOf` returns the rules that the statements of some work meet. */
async function start(options: { outbox: boolean; isOrm?: boolean }) {
  const shop = await newShop();
  const wire = await startSilentWire(shop.settings.port);
  const [pins, open] = [new Set<string>(), new WeakSet<object>()];
  let statements = 0;
  const pool = driver.around(shop.newPool({ port: wire.port }), (text, run, connection) => {
    statements++;
    for (const [name, rule] of Object.entries(RULES)) if (rule.test(text)) pins.add(name);
    if (Buffer.byteLength(text) > 16_000) pins.add("more than 16 KB");
    if (/^(begin|start transaction)/.test(text)) open.add(connection);
    if (/^(commit|rollback)$/.test(text)) open.delete(connection);
    if (/\bset local\b/.test(text) && !open.has(connection)) pins.add("SET LOCAL outside a transaction");
    return run();
  });
  // In Lambda, a call also hands over, collects and recovers.
  vi.stubEnv("AWS_LAMBDA_FUNCTION_NAME", "shop");
  const on = options.isOrm ? fromPool(pool) : pool;
  const db: Transactions<unknown> = await shop.open({ outbox: options.outbox }, on as never);
  const pinsOf = async (work: () => Promise<unknown>) => {
    pins.clear();
    statements = 0;
    await work();
    expect(statements).toBeGreaterThan(0);
    return [...pins].sort();
  };
  return { shop, db, pinsOf, atStart: [...pins].sort() };
}

const workOn = (shop: Shop, db: Transactions<unknown>): Record<string, () => Promise<unknown>> => {
  const { name, queue } = shop;
  const sell = async (tx: Transaction<unknown>) => {
    await tx.query(insert, ["tea"]);
    await tx.send(name, "tea");
    await tx.send(name, "tea", { group: "g" });
  };
  return {
    transaction: () => db.transaction(sell),
    "a large message": () => db.transaction((tx) => tx.send(name, "x".repeat(20_000))),
    savepoints: () =>
      db.transaction(async (tx) => {
        for (let left = 40; left > 0; left--) await tx.query("savepoint part").then(() => sell(tx));
      }),
    "many messages": () =>
      db.transaction(async (tx) => {
        for (let left = 150; left > 0; left--) {
          await tx.send(name, new Uint8Array(1), { group: "g", delaySeconds: 600 });
          await tx.publish("amq.topic", "key", "tea");
        }
      }),
    handler: async () => {
      await queue.send("job");
      await db.handler((_, tx) => sell(tx))(await eventOf(shop, false, 0, 1));
    },
    "batch handler": async () => {
      await queue.sendAll([{ body: "job" }, { body: "job" }]);
      await db.batchHandler((_, tx) => sell(tx))(await eventOf(shop));
    },
    recovery: async () => {
      const end = intercept(({ path }) => path.endsWith("/commit") && down());
      await db.transaction((tx) => shop.sendInTwoPhases(tx, "tea"), {
        context: { getRemainingTimeInMillis: () => 600 },
      });
      end();
      intercept(aMinuteLater);
      await db.recover();
    },
  };
};

const OWN = ["a user variable", "a variable that the proxy doesn't track", "the isolation level of one transaction"];

it.each(
  byDialect({
    postgres: [false, true].flatMap((outbox) => [false, true].map((isOrm) => ({ outbox, isOrm }))),
    mysql: [{ outbox: true, isOrm: false }],
  }),
)("the statements that would pin, with %o", async (options) => {
  const { shop, db, pinsOf, atStart } = await start(options);
  const found = new Set(atStart);
  for (const work of Object.values(workOn(shop, db))) for (const pin of await pinsOf(work)) found.add(pin);

  // The comment is in the definition of the outbox.
  const ofMysql = [...OWN, "a named lock", "more than 16 KB", "an executable comment"];
  expect([...found].sort()).toEqual(isPostgres ? [] : ofMysql.sort());
});

postgresOnly.it.each([true, false])(
  "a hand-over has its settings, if the right to use PL/pgSQL is %s",
  async (mayDo) => {
    const { name, admin, open, newPool, createUser, column, bodies, settings } = await newShop();
    const pool = newPool({ user: await createUser(), options: `${settings.options} -c synchronous_commit=off` });
    const names = [
      "transaction_isolation",
      "synchronous_commit",
      "lock_timeout",
      "idle_in_transaction_session_timeout",
      "jit",
    ];
    await admin.query(`${driver.tables} create table seen (settings text); grant all on all tables in schema ${name} to ${name};
    create function note() returns trigger language plpgsql as $$ begin
      insert into seen values (concat_ws(', ', ${names.map((one) => `current_setting('${one}')`)})); return null; end $$;
    create trigger note after delete on cairn_outbox for each row execute function note()`);
    onTestFinished(async () => void (await admin.query("grant usage on language plpgsql to public")));
    if (!mayDo) await admin.query("revoke usage on language plpgsql from public");
    const db = await open({ outbox: true }, pool);
    await db.transaction(async (tx) => {
      for (let n = 1; n <= 40; n++) {
        await tx.query("savepoint part");
        await tx.send(name, n, { group: "g" });
        if (n !== 37) await tx.query("rollback to part");
      }
    });
    await db.flush();

    expect([await bodies(), await column("select * from seen")]).toEqual([[37], ["read committed, on, 15s, 10s, off"]]);
  },
);
