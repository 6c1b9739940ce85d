// tags: nightly nightly-on-mariadb nightly-on-mysql nightly-on-newest-postgres
/** The client's own statements check what they did, and their work doesn't grow with its tables. */
import { describe, expect, it, vi } from "vitest";
import { fromPool } from "../../../../client/src/databases/postgres/adapters/pg.ts";
import { tables } from "../../../../client/src/postgres.ts";
import { type Shop, useShops } from "../../support/shop.ts";
import { byDialect, isPostgres } from "../../support/sql/database.ts";
import { postgresOnly } from "../../support/sql/server.ts";
import { secondsAgo, series } from "../../support/sql/statements.ts";

const newShop = useShops();
const outbox = { outbox: true };
const recordsIn = async (column: Shop["column"]) =>
  (await column("select count(*) from cairn_transactions")).map(Number);

postgresOnly.describe("row-level security", () => {
  async function start() {
    const shop = await newShop();
    const { name, admin } = shop;
    await admin.query(`${tables(name, outbox)}
      create role ${name} login; grant usage on schema ${name} to ${name}; grant all on all tables in schema ${name} to ${name}`);
    const secure = (table: string, ...policies: string[]) =>
      admin.query(`alter table ${table} enable row level security; create policy adding on ${table} for insert with check (true);
                   ${policies.map((policy, i) => `create policy p${i} on ${table} ${policy};`).join("")}`);
    const pool = shop.newPool({ user: name });
    return { ...shop, secure, pool, openAsRole: () => shop.open(outbox, pool) };
  }
  const reading = "for select using (true)";

  it.each([
    ["cairn_outbox", "select", []],
    ["cairn_outbox", "delete", [reading]],
    ["cairn_outbox", "update", [reading, "for delete using (true)"]],
    ["cairn_outbox", "select", ["to postgres using (true)"]],
    ["cairn_outbox", "select", ["using (current_setting('app.tenant', true) = 'a')"]],
    ["cairn_outbox_lock", "update", [reading]],
    ["cairn_transactions", "select", ["using (false)"]],
    ["cairn_databases", "select", []],
  ])("that hides %s from %s is refused, with a cure that works: %j", async (table, command, policies) => {
    const { name, admin, secure, openAsRole, bodies, errors } = await start();
    await secure(table, ...policies);
    const { message } = await openAsRole().catch((error) => error);
    expect(message).toContain(`hides the rows of "${name}".${table} from ${command}`);
    await admin.query(message.slice(message.indexOf("create policy")));
    const db = await openAsRole();
    await db.transaction((tx) => tx.send(name, 1));
    await db.flush();

    expect([await bodies(), errors]).toEqual([[1], []]);
  });

  it("is accepted if it shows all rows to the role, and reported if that depends on the row", async () => {
    const { name, secure, openAsRole, errors } = await start();
    await secure("cairn_transactions", `using (current_user = '${name}')`);
    await secure("cairn_outbox", "using (true)", "as restrictive using (queue <> 'secret')");
    await openAsRole();

    expect(errors).toEqual([expect.stringContaining(`may hide rows of "${name}".cairn_outbox from select`)]);
  });

  it("that is turned on later sends nothing twice, and hides no row in silence", async () => {
    const { name, admin, secure, openAsRole, bodies, errors } = await start();
    const db = await openAsRole();
    await secure("cairn_outbox", reading);
    await db.transaction((tx) => tx.send(name, 1));
    await expect.poll(() => errors).toEqual([expect.stringContaining("hides the rows")]);
    await admin.query("create policy updating on cairn_outbox for update using (true)");
    await expect.poll(() => errors.at(-1)).toContain("changed 0 rows");
    await admin.query("drop policy updating on cairn_outbox");
    await admin.query("drop policy p0 on cairn_outbox");
    await expect(db.flush()).rejects.toThrow("hides the rows");
    await expect(db.recover()).rejects.toThrow("hides the rows");
    await admin.query("alter table cairn_outbox disable row level security");
    await db.flush();

    expect(await bodies()).toEqual([1]);
  });

  it("lets no update miss its rows in silence", async () => {
    const { admin, secure, openAsRole } = await start();
    await admin.query("insert into cairn_outbox (queue, body, set_aside) values ('q', '1', 'by hand')");
    const db = await openAsRole();
    await secure("cairn_outbox", reading, "for delete using (true)");
    await secure("cairn_databases", reading);

    await expect(db.resolveSetAside("send")).rejects.toThrow("changed 0 rows");
    await expect(db.takeAsOwn()).rejects.toThrow("changed 0 rows");
  });

  it("doesn't make an ORM's committed transaction lose its message", async () => {
    const { name, admin, secure, open, pool, both, errors } = await start();
    await admin.query(`grant usage on all sequences in schema ${name} to ${name}`);
    const db = await open({}, fromPool(pool));
    await secure("cairn_transactions", "using (current_setting('app.tenant', true) = 'a')");
    await db.transaction(async (tx) => {
      await tx.query("set local app.tenant = 'a'; insert into orders (item) values ('coffee')");
      await tx.send(name, "coffee");
    });
    await expect.poll(() => errors.length).toBe(2);
    await admin.query("alter table cairn_transactions disable row level security");
    await db.recover();

    expect(await both()).toEqual([["coffee"], ["coffee"]]);
  });
});

describe("with large tables", () => {
  const ROWS = 40_000;

  /** `mostRead`: the most rows that one statement has read from a table, which only PostgreSQL shows. */
  async function start(table: string, fill: (name: string) => string, options = {}) {
    const shop = await newShop();
    await shop.open(outbox);
    await shop.admin.query(fill(shop.name));
    const seen = { mostRead: 0 };
    const expectPages = () =>
      isPostgres && expect(seen.mostRead).toSatisfy((rows: number) => rows > 0 && rows < ROWS / 2);
    const real = fromPool(shop.newPool());
    const count = `select pg_stat_get_xact_tuples_returned(oid) + pg_stat_get_xact_tuples_fetched(oid) as rows from pg_class
                   where oid = '${table}'::regclass or oid in (select indexrelid from pg_index where indrelid = '${table}'::regclass)`;
    const query: typeof real.query = async (tx, text, values) => {
      if (!text.includes(table)) return real.query(tx, text, values);
      if (tx === undefined) return real.transaction((own) => query(own, text, values));
      const read = async () => (await tx.query(count)).rows.reduce((sum, { rows }) => sum + Number(rows), 0);
      const before = await read();
      const result = await real.query(tx, text, values);
      seen.mostRead = Math.max(seen.mostRead, (await read()) - before);
      return result;
    };
    const measured = isPostgres ? { transaction: real.transaction, query } : undefined;
    return { ...shop, expectPages, db: await shop.open({ ...outbox, ...options }, measured) };
  }

  it.each(byDialect({ postgres: ["", "drop index cairn_transactions_decided_at;"], mysql: [""] }))(
    "old records are deleted in pages: %s",
    async (change) => {
      const fill = () => `${change} insert into cairn_databases (store_id, id) values ('other', 'aa');
      insert into cairn_transactions (gtrid, outcome, decided_at) select concat(case when n <= 5000 then 'aa' else 'bb' end, n), 'committed',
        ${secondsAgo("(case when n <= 5000 then 4 when n <= 6000 then 0 else 3 end) * 86400")}
      from ${series(1, ROWS)}`;
      const { db, column, expectPages } = await start("cairn_transactions", fill, { createTables: false });
      const left = () => db.recover().then(() => recordsIn(column));

      await expect.poll(left, { timeout: 200_000 }).toEqual([6_000]);
      expectPages();
    },
  );

  it.each(byDialect({ postgres: ["", "analyze cairn_outbox;"], mysql: [""] }))(
    "no statement reads all rows that wait or are set aside: %s",
    async (first) => {
      const fill = (name: string) => `${first}
      insert into cairn_outbox (queue, body, set_aside)
      select case when n % 9000 = 1 then '${name}' else 'missing' end, n, case when n % 2 = 0 then 'by hand' end
      from ${series(1, ROWS)}`;
      const { db, admin, bodies, expectPages } = await start("cairn_outbox", fill);
      await expect(db.flush({ withinMs: 200_000 })).rejects.toThrow(
        /20000 for queue missing \(ids 2, 4, .*, 20, …\), set aside.*; 19995 for queue missing \(ids 3, /,
      );
      expect(await bodies()).toEqual([1, 9001, 18_001, 27_001, 36_001]);
      expect(await db.outbox()).toMatchObject({ waiting: 19_995, setAside: 20_000 });
      await admin.query("update cairn_outbox_lock set store_id = 'former'");
      await db.takeAsOwn();

      expect(await db.resolveSetAside("delete")).toBe(ROWS - 5);
      expectPages();
    },
  );

  postgresOnly.it("a clean-up that exceeds the statement_timeout goes on with smaller pages", async () => {
    const { open, admin, column } = await newShop();
    const db = await open();
    await admin.query(`
      insert into cairn_transactions (gtrid, outcome, decided_at) select n, 'aborted', '2000-01-01' from generate_series(1, 1000) n;
      create function time_out() returns trigger language plpgsql as $$ begin
        if (select count(*) from gone) > 300 then raise query_canceled; end if; return null; end $$;
      create trigger time_out after delete on cairn_transactions referencing old table as gone execute function time_out()`);

    const left = () => db.recover().then(() => recordsIn(column));
    await expect.poll(left).toEqual([0]);
  });

  it("a clean-up that fails holds up no row of the outbox", async () => {
    const { name, open, admin, bodies } = await newShop();
    const db = await open(outbox);
    await admin.query(`insert into cairn_outbox (queue, body) values ('${name}', '1')`);
    await admin.query(
      byDialect({
        postgres: `create function refuse() returns trigger language plpgsql as $$ begin raise 'no cleaning'; end $$;
          create trigger refuse before delete on cairn_transactions execute function refuse()`,
        mysql: `insert into cairn_transactions (gtrid, outcome, decided_at) values ('old', 'aborted', '2000-01-01');
          create trigger refuse before delete on cairn_transactions for each row signal sqlstate '45000' set message_text = 'no cleaning'`,
      }),
    );

    await expect(db.recoveryHandler()).rejects.toThrow("no cleaning");
    expect(await bodies()).toEqual([1]);
  });

  it("the recovery handler doesn't wait a day to continue a clean-up", async () => {
    const { open, admin, column } = await newShop();
    const db = await open();
    await admin.query(
      `insert into cairn_transactions (gtrid, outcome, decided_at) select n, 'aborted', '2000-01-01' from ${series(1, 3_000)}`,
    );
    const left = () => db.recoveryHandler().then(() => recordsIn(column));
    let nowMs = Date.now();
    using _ = vi.spyOn(Date, "now").mockImplementation(() => (nowMs += 6_000));

    expect([await left(), await left()]).toEqual([[1_000], [0]]);
  });
});
