// tags: nightly-on-newest-postgres
/** Cairn's tables are not the application's. */
import { randomUUID } from "node:crypto";
import { expect, it, onTestFinished, vi } from "vitest";
import { Cairn } from "../../../../client/src/index.ts";
import { tables } from "../../../../client/src/postgres.ts";
import { blocks, page } from "../../../../scripts/docs/markdown.ts";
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
  return { ...shop, newPool, owner, warnings, schemas, cure };
}

it.each(["cairn", String.raw`Ca'i"r\n; $1 ?`])("creates the schema %s, also if many start at once", async (schema) => {
  const { name, open, newPool, schemas, bodies, warnings } = await start();
  const all = await Promise.all([1, 2, 3, 4].map(() => open({ schema, outbox: true }, newPool())));
  await all[0]?.transaction((tx) => tx.send(name, 1));

  await expect.poll(bodies).toEqual([1]);
  expect([await schemas(), warnings()]).toEqual([[schema], []]);
});

it("creates no schema that would get the application's tables", async () => {
  const { name, open, owner, newPool } = await start();
  await owner.query(`create role ${name} login superuser`);
  const pool = newPool({ user: name });

  await expect(open({ schema: name }, pool)).rejects.toThrow("would become the current one");
  expect((await pool.query("select current_schema()")).rows).toEqual([{ current_schema: "public" }]);
});

it("has SQL for migrations that creates the schema, can be split, and needs no privilege if it exists", async () => {
  const { name, open, owner, newPool, schemas } = await start();
  await expect(open({ schema: "cairn", createTables: false }, owner)).rejects.toThrow('tables("cairn")');
  for (const statement of tables("cairn").split(";")) await owner.query(statement);
  await owner.query(`create role ${name} login; create schema own authorization ${name}`);
  await newPool({ user: name }).query(tables("own"));

  expect(await schemas()).toEqual(["cairn", "own"]);
});

it.each([
  ["alter default privileges in schema public grant all on tables to ROLE", "ROLE"],
  ["alter default privileges grant insert on tables to ROLE", "ROLE"],
  [`${tables(undefined, { outbox: true })} grant delete on cairn_transactions to public`, "public"],
])("warns of a role that may write its tables, with SQL that ends that: %#", async (grant, who) => {
  const { name, open, owner, warnings, cure } = await start();
  await owner.query(`create role ${name}; ${grant.replace("ROLE", name)}`);
  for (const _ of [1, 2]) await open({ ...unnamed, outbox: true }, owner);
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

it("warns of a second set of tables, unless both are named", async () => {
  const { open, owner, warnings, cure, schemas } = await start();
  const [one, two] = ["a", "b"].map((first) => first + randomUUID().slice(0, 8)) as [string, string];
  await open({ schema: one }, owner);
  await open({ schema: two }, owner);
  expect(warnings()).toEqual([]);
  await open(unnamed, owner);
  await open({ schema: one }, owner);
  expect(warnings()).toEqual([one, "public"].map((other) => expect.stringContaining(`"${other}" has a second set`)));
  await cure(warnings()[1]);

  expect(await schemas()).toEqual([one, two]);
});

it.each([false, true])("the manual's SQL moves the tables, and loses nothing (outbox: %s)", async (outbox) => {
  const { name, url, open, owner, schemas, bodies, warnings } = await start();
  const old = await open({ ...unnamed, outbox }, owner, new Cairn({ url, retryForMs: 0 }));
  await old.recover();
  const end = intercept(({ path }) => path.endsWith("/commit") && down());
  for (const body of [1, 2]) await old.transaction((tx) => tx.send(name, body));
  await old.stop({ withinMs: 200 });
  end();
  expect(await bodies()).toEqual([]);
  await owner.query(
    blocks(page("docs/operations/upgrading.md"))
      .find(({ lines }) => lines.includes("create schema if not exists cairn;"))
      ?.lines.join("\n") ?? "",
  );
  intercept(aMinuteLater);
  await (await open({ schema: "cairn", outbox }, owner)).recover();

  expect([await bodies(), await schemas(), warnings()]).toEqual([[1, 2], ["cairn"], []]);
});
