// tags: nightly-on-newest-postgres
/** Cairn's tables are not the application's. */
import { expect, it, onTestFinished, vi } from "vitest";
import { namesIn } from "../../../../client/src/databases/postgres/tables.ts";
import { messageOf } from "../../../../client/src/errors.ts";
import { Cairn } from "../../../../client/src/index.ts";
import { tables } from "../../../../client/src/postgres.ts";
import { useInlineService } from "../../support/inline-service.ts";
import { aMinuteLater, down, intercept, useShops } from "../../support/shop.ts";

const newShop = useShops(useInlineService());
const unnamed = { schema: undefined as never };

/** A database of its own, and the warnings of this test. */
async function start() {
  const shop = await newShop();
  await shop.admin.query(`create database ${shop.name}`);
  const newPool = (more = {}) => shop.newPool({ database: shop.name, options: "", ...more });
  const owner = newPool();
  const spy = vi.spyOn(process, "emitWarning").mockReturnValue();
  onTestFinished(() => spy.mockRestore());
  const warnings = () =>
    spy.mock.calls.filter(([, options]) => Object(options).type === "CairnWarning").map(([text]) => String(text));
  const schemas = async () =>
    (await owner.query("select schemaname from pg_tables where tablename = 'cairn_transactions' order by 1")).rows.map(
      ({ schemaname }) => schemaname,
    );
  const cure = (warning = "") => owner.query(warning.slice(warning.lastIndexOf("run: ") + 5));
  const refusal = (pool = owner, options = {}): Promise<string> =>
    shop.open({ ...unnamed, ...options }, pool).then(() => "it has started", messageOf);
  const move = (advice: string) => owner.query(advice.slice(advice.indexOf("begin; ")));
  /** Leaves these jobs in the tables of the schema: in doubt, or in the outbox. */
  const leave = async (schema: string, outbox: boolean, bodies: readonly number[]) => {
    const old = await shop.open({ schema, outbox }, owner, new Cairn({ url: shop.url, retryForMs: 0 }));
    await old.recover();
    const end = intercept(({ path }) => path.endsWith("/commit") && down());
    for (const body of bodies) await old.transaction((tx) => tx.send(shop.name, body));
    await old.stop({ withinMs: 200 });
    end();
  };
  return { ...shop, newPool, owner, warnings, schemas, cure, refusal, move, leave };
}

it.each([undefined as never, String.raw`Ca'i"r\n; $1 ?`])(
  "creates the schema %s, also if many start at once",
  async (schema) => {
    const { name, open, newPool, schemas, bodies, warnings } = await start();
    const all = await Promise.all([1, 2, 3, 4].map(() => open({ schema, outbox: true }, newPool())));
    await all[0]?.transaction((tx) => tx.send(name, 1));

    await expect.poll(bodies).toEqual([1]);
    expect([await schemas(), warnings()]).toEqual([[schema ?? "cairn"], []]);
  },
);

it("creates no schema that would get the application's tables", async () => {
  const { name, open, owner, newPool } = await start();
  await owner.query(`create role ${name} login superuser`);
  const pool = newPool({ user: name });

  await expect(open({ schema: name }, pool)).rejects.toThrow("would become the current one");
  expect((await pool.query("select current_schema()")).rows).toEqual([{ current_schema: "public" }]);
});

it("has SQL for migrations that creates the schema, can be split, and needs no privilege if it exists", async () => {
  const { name, open, owner, newPool, schemas } = await start();
  await expect(open({ ...unnamed, createTables: false }, owner)).rejects.toThrow('tables("cairn")');
  for (const statement of tables().split(";")) await owner.query(statement);
  await owner.query(`create role ${name} login; create schema own authorization ${name}`);
  await newPool({ user: name }).query(tables("own"));

  expect(await schemas()).toEqual(["cairn", "own"]);
});

it.each([
  ["alter default privileges in schema public grant all on tables to ROLE", "ROLE"],
  ["alter default privileges grant insert on tables to ROLE", "ROLE"],
  [`${tables("public", { outbox: true })} grant delete on cairn_transactions to public`, "public"],
])("warns of a role that may write its tables, with SQL that ends that: %#", async (grant, who) => {
  const { name, open, owner, warnings, cure } = await start();
  await owner.query(`create role ${name}; ${grant.replace("ROLE", name)}`);
  for (const _ of [1, 2]) await open({ schema: "public", outbox: true }, owner);
  expect(warnings()).toEqual([expect.stringContaining(`commit records: ${who.replace("ROLE", name)}.`)]);
  await cure(warnings()[0]);

  const text = `select from pg_tables where tablename like 'cairn%' and has_table_privilege('${name}', tablename, 'insert, delete')`;
  expect((await owner.query(text)).rowCount).toBe(0);
});

it("doesn't warn of its own role, of readers, of a grant by hand, or of a role that can't reach the schema", async () => {
  const { name, open, owner, newPool, warnings } = await start();
  const [group, reader, sender, visitor] = [1, 2, 3, 4].map((n) => `${name}_${n}`);
  await owner.query(`create role ${group}; create role ${reader}; create role ${sender}; create role ${visitor};
    create role ${name} login in role ${group}; create schema cairn; grant usage on schema cairn to ${group}, ${reader}, ${sender};
    alter default privileges grant all on tables to ${name}, ${group}, ${visitor}; alter default privileges grant select on tables to ${reader};
    ${tables("cairn", { outbox: true })} grant insert on cairn.cairn_outbox to ${sender}`);
  await open({ schema: "cairn", outbox: true }, newPool({ user: name }));

  expect(warnings()).toEqual([]);
});

it("says what a role needs that may not create the schema, and uses one that was made for it", async () => {
  const { name, owner, newPool, refusal, schemas } = await start();
  await owner.query(`create role ${name} login; grant all on schema public to ${name}`);
  const pool = newPool({ user: name });
  expect(await refusal(pool)).toMatch(/run the SQL of tables\("cairn"\).*permission denied for database/);
  await owner.query(`create schema cairn authorization ${name}; revoke usage on language plpgsql from public`);

  expect([await refusal(pool), await schemas()]).toEqual(["it has started", ["cairn"]]);
});

it.each([
  { former: "public", outbox: false, path: "public", isMigrated: false },
  { former: "public", outbox: true, path: "elsewhere", isMigrated: false },
  { former: "App", outbox: true, path: '"App",public', isMigrated: false },
  { former: "public", outbox: true, path: "public", isMigrated: true },
])(
  "refuses to leave former tables behind, and its statements move all: %j",
  async ({ former, outbox, path, isMigrated }) => {
    const { open, owner, newPool, schemas, bodies, warnings, refusal, move, leave } = await start();
    await leave(former, outbox, [1, 2]);
    // A migration has made new tables, which no process has used.
    if (isMigrated) await owner.query(tables("cairn", { outbox }));
    const pool = newPool({ options: `-c search_path=${path}` });
    const advice = await refusal(pool);
    expect(advice).toContain(`pass { schema: "${former}" }`);
    expect([await refusal(pool, { createTables: false }), await bodies()]).toEqual([advice, []]);
    if (isMigrated) await owner.query(`drop table ${Object.values(namesIn("cairn"))}`);
    await move(advice);
    intercept(aMinuteLater);
    await (await open({ ...unnamed, outbox, createTables: false }, pool)).recover();

    expect([await bodies(), await schemas(), warnings()]).toEqual([[1, 2], ["cairn"], []]);
    expect((await owner.query("select count(sent) from cairn.cairn_transactions")).rowCount).toBe(1);
    await expect(pool.query("insert into cairn_outbox (queue) values ('late')")).rejects.toThrow("does not exist");
  },
);

it("refuses to choose between two sets that are in use, and each goes on if it is named", async () => {
  const { open, owner, schemas, bodies, warnings, refusal, move, leave } = await start();
  await leave("cairn", true, [1]);
  await leave("public", false, [2]);
  const advice = await refusal();
  expect(advice).toMatch(/"public" and "cairn" both have .* If those in "cairn" have no rows/);
  await expect(move(advice)).rejects.toThrow("already exists");
  intercept(aMinuteLater);
  await (await open({ schema: "cairn", outbox: true }, owner)).recover();
  expect(warnings()).toEqual([expect.stringContaining(`for programs that use the other tables: ${advice}`)]);
  await (await open({ schema: "public" }, owner)).recover();

  expect([await bodies(), await schemas()]).toEqual([
    [1, 2],
    ["cairn", "public"],
  ]);
});

it("moves the tables out of the reach of other roles, but not of their owner and of the role that was refused", async () => {
  const { name, open, owner, newPool, bodies, warnings, refusal, move } = await start();
  const [anon, migrator] = ["anon", "migrator"].map((role) => `${name}_${role}`);
  await owner.query(`create role ${name} login; create role ${anon} login; create role ${migrator} login;
    grant create on schema public to ${migrator}`);
  await newPool({ user: migrator }).query(
    `alter default privileges in schema public grant all on tables to ${anon}, ${name}; ${tables("public")}`,
  );
  const pool = newPool({ user: name });
  await move(await refusal(pool));
  const insert = (user?: string) =>
    newPool({ user }).query(`insert into cairn.cairn_outbox (queue, body) values ('${name}', '1')`);
  await insert(migrator);
  await expect(insert(anon)).rejects.toThrow("permission denied for schema cairn");
  await (await open({ ...unnamed, outbox: true }, pool)).flush();

  expect([await bodies(), warnings()]).toEqual([[1], []]);
});
