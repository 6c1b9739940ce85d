// tags: slow nightly-on-newest-postgres
/** Who may read the views, and what running their SQL changes. */
import { randomUUID } from "node:crypto";
import knex from "knex";
import type pg from "pg";
import { expect, it, onTestFinished } from "vitest";
import { storeTables, storeViews } from "../../../../local/index.ts";
import { blocks, page } from "../../../../scripts/docs/markdown.ts";
import { itInRelease } from "../../../support/suite/release-only.ts";
import { programsIn, runProgram } from "../../docs/programs.ts";
import { useApplications } from "../../embedded/rig.ts";

const newApp = await useApplications();
type App = Awaited<ReturnType<typeof newApp>>;

const guide = page("docs/guides/sql.md");
const statements = blocks(guide).flatMap(({ language, lines }) => (language === "sql" ? lines.join("\n") : []));
const DENIED = { code: "42501" };

async function withJob(table = "cairn"): Promise<App> {
  const app = await newApp();
  const cairn = await app.embed(app.pool, { table });
  await (await cairn.queue("receipts").declare()).send({ order: 17 });
  await cairn.stop();
  return app;
}

async function newRole(app: App): Promise<{ name: string; pool: pg.Pool; admit(): Promise<unknown> }> {
  const name = `Role ${randomUUID()}`;
  await app.pool.query(`create role "${name}" login`);
  const grants = String(statements.find((text) => text.startsWith("grant"))).replaceAll("dashboard", `"${name}"`);
  return { name: `"${name}"`, pool: app.newPool({ user: name, max: 1 }), admit: () => app.pool.query(grants) };
}

const bodiesIn = async (pool: pg.Pool, view = "cairn_views.jobs"): Promise<unknown[]> =>
  (await pool.query(`select * from ${view}`)).rows.map(({ body }) => body);

it("default grants admit no one, and the guide's two grants admit a reader to the views alone", async () => {
  const app = await withJob();
  const anon = await newRole(app);
  const reader = await newRole(app);
  // Supabase has such grants for the schema public. These are for all schemas.
  for (const kind of ["schemas", "tables", "functions"]) {
    await app.pool.query(`alter default privileges grant all on ${kind} to ${anon.name}`);
  }
  await app.pool.query(`alter default privileges grant usage on schemas to public;
    alter default privileges revoke execute on functions from public; ${storeViews()}`);
  for (const view of ["jobs", "failed_jobs", "timers"]) {
    for (const { pool } of [anon, reader])
      await expect(bodiesIn(pool, `cairn_views.${view}`)).rejects.toMatchObject(DENIED);
  }

  await reader.admit();
  expect(await bodiesIn(reader.pool)).toEqual([{ order: 17 }]);
  await expect(bodiesIn(reader.pool, "cairn_service.records")).rejects.toMatchObject(DENIED);
  await expect(app.pool.query("delete from cairn_views.jobs")).rejects.toThrow("cannot delete from view");
  const { rows } = await reader.pool.query(`select proname from pg_proc where pronamespace = 'cairn_views'::regnamespace
    and (prosecdef or not has_function_privilege(oid, 'execute'))`);
  expect(rows).toEqual([]);
});

it("a function on the reader's search path gets no record", async () => {
  const { pool, newPool } = await withJob();
  await pool.query(
    `${storeViews()} create function public.substr(bytea, int, int) returns bytea language sql as 'select null::bytea'`,
  );

  expect(await bodiesIn(newPool({ options: "-c search_path=public,pg_catalog" }))).toEqual([{ order: 17 }]);
});

it("an update keeps grants and dependent views, and leaves the views of a later version alone", async () => {
  const app = await withJob();
  const reader = await newRole(app);
  await Promise.all([1, 2, 3].map(() => app.pool.query(storeViews())));
  await reader.admit();
  await app.pool.query("create view mine as select * from cairn_views.jobs");
  for (const [version, body] of [
    [0, { order: 17 }],
    [1_000, 0],
  ]) {
    await app.pool.query(`comment on view cairn_views.jobs is 'Cairn views, version ${version}';
      create or replace function cairn_views._body(header jsonb, bytes bytea) returns jsonb language sql as 'select to_jsonb(0)'`);
    await app.pool.query(storeViews());

    expect(await bodiesIn(reader.pool)).toEqual([body]);
    expect(await bodiesIn(app.pool, "mine")).toEqual([body]);
  }
});

it.each([
  ["LATIN1", "é?\\???"],
  ["WIN1252", "é€\\???"],
  ["EUC_JP", "é?\\語??"],
])("in a database in %s, a question mark stands for each character that it lacks", async (encoding, shown) => {
  const app = await newApp(encoding);
  const cairn = await app.embed();
  await app.pool.query(storeViews());
  const text = "é€\\語😀\0";
  const escaped = String.raw`"\u00e9\u20AC\\\u8a9e\uD83D\ude00\u0000"`;
  const queue = await cairn.queue("receipts").declare();
  await queue.send(text, { key: text, headers: { text } });
  for await (const job of queue.deliveries()) {
    await job.reject(text);
    break;
  }
  const messages = [
    { body: "next to it" },
    { body: escaped, contentType: "application/json", headers: { text } },
    { body: text.slice(0, -1).repeat(5_000) },
  ];
  await cairn.connection.call("POST", "/queues/receipts/messages", { body: { messages } });
  await queue.schedule(text, text, { inSeconds: 3_600 });
  const rowsOf = async (view: string): Promise<readonly Record<string, unknown>[]> =>
    (await app.pool.query(`select * from cairn_views.${view}`)).rows;

  expect(await rowsOf("failed_jobs")).toMatchObject([
    { key: shown, body: shown, error: shown, headers: { text: shown } },
  ]);
  expect(await rowsOf("timers")).toMatchObject([{ state: "waiting", key: shown, body: shown }]);
  const [first, second, long] = await rowsOf("jobs where state = 'waiting' order by message_id");
  expect([first, second]).toMatchObject([{ body: "next to it" }, { body: shown, body_bytes: Buffer.from(escaped) }]);
  expect(long?.body === shown.slice(0, -1).repeat(5_000)).toBe(true);
});

it("an odd name stays a name, even in a migration tool that splits statements and looks for parameters", async () => {
  const table = "1.My--service".padEnd(55, "-");
  const app = await withJob(table);
  const migrations = knex({ client: "pg", connection: app.url });
  onTestFinished(() => migrations.destroy());
  for (const statement of storeViews(table).split(";").filter(Boolean)) await migrations.raw(statement, []);

  expect(await bodiesIn(app.pool, `"${table}_views".jobs`)).toEqual([{ order: 17 }]);
  for (const name of ['my"jobs', "bob's", "$body$", "a\\b", "jobs\n", ""])
    expect(() => storeViews(name)).toThrow("must be 3 to 55");
});

it("the SQL says that it needs a store, and the guide's queries run on one that was created again", async () => {
  const { pool } = await newApp();
  await expect(pool.query(storeViews())).rejects.toThrow("storeTables()");
  await pool.query(`${storeTables()} ${storeViews()} drop schema cairn_service cascade`);
  await pool.query(`${storeTables()} ${storeViews()} create table orders (id int, email text)`);
  const queries = statements.filter((text) => text.startsWith("select"));

  expect(queries).not.toEqual([]);
  for (const query of queries) expect((await pool.query(query)).rows).toEqual([]);
  const { fields } = await pool.query("select * from cairn_views.jobs, cairn_views.timers");
  for (const { name } of fields) expect(guide).toContain(`\`${name}\``);
});

itInRelease("the guide's program prints what is below it", async () => {
  const { host, port, user, database } = (await newApp()).server.connection;
  const env = { PGHOST: host, PGPORT: String(port), PGUSER: user, PGDATABASE: database };
  const [program] = programsIn(guide);

  expect(await runProgram(String(program?.code), env)).toEqual({ stdout: program?.output, stderr: "" });
});
