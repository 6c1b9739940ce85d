// tags: nightly
/** An application's tests with the packed package, in each runner and under its fake timers. */
import { join } from "node:path";
import { beforeAll, expect, it } from "vitest";
import { usePostgres } from "../../support/postgres.ts";
import { useService } from "../../support/service.ts";
import { compile } from "./compile.ts";
import { copyRepository, jest, Project, useFolder } from "./project.ts";

const folder = useFolder();
const postgres = usePostgres("fsync=on");
const service = useService();
const project = new Project(join(folder, "shop"));

beforeAll(async () => {
  const copy = await copyRepository(join(folder, "cairn"));
  await project.install(jest, await copy.pack());
  project.borrow("vitest", "pg");
  await postgres.pool.query("create table orders (state text)");
  Object.assign(project.env, postgres.env, { NODE_ENV: "test", SERVICE: service.baseUrl });
});

/** `fake` and `restore` are the runner's statements for its timers. */
const usersTests = (name: string, fake: string, restore: string) => `
test("in a transaction", async () => {
  const client = new pg.Client();
  await client.connect();
  await client.query("begin");
  ${fake};
  const { cairn, db, sentJobs, runJobs } = testCairn(client);
  const payments = await cairn.queue("payments").declare();
  db.consume(payments, async (_, tx) => void (await tx.query("update orders set state = 'paid'")));
  await Promise.all([1, 2].map((n) => db.transaction(async (tx) => {
    await tx.query("insert into orders values ('new')");
    await tx.send(payments, n, { cohort: await tx.beginCohort(payments, "final") });
  })));
  await payments.send("later", { delaySeconds: 60 });
  assert.equal((await runJobs()).length, 4);
  assert.equal((await sentJobs())[0].options.delaySeconds, 60);
  assert.equal((await client.query("select from orders where state = 'paid'")).rowCount, 2);
  ${restore};
  await client.end();
}, 120_000);

for (const way of ["embedded", "separate"]) test(way, async () => {
  const pool = new pg.Pool();
  const schema = "${name}_" + way;
  const { cairn, db } = await openCairn(pool, { schema, ...(way === "separate" ? { service: process.env.SERVICE } : { table: schema }) });
  const queue = await cairn.queue(schema).declare();
  ${fake};
  for (const n of [1, 2, 3]) await db.transaction((tx) => tx.send(queue, n));
  await Promise.all([1, 2, 3].map((n) => db.transaction((tx) => tx.schedule(queue, "t" + n, n, { inSeconds: 600 }))));
  await queue.send(4);
  await db.flush();
  assert.equal((await queue.stats()).available, 4);
  if (way === "embedded") {
    await emptyCairn(cairn, db);
    assert.equal((await queue.stats()).available, 0);
  }
  ${restore};
  await cairn.stop();
  await pool.end();
}, 120_000);`;

const imports = `import assert from "node:assert/strict";
import { openCairn } from "cairn-server";
import { emptyCairn, testCairn } from "cairn-server/testing";
import pg from "pg";`;

it("Vitest", async () => {
  const tests = usersTests("vitest", "vi.useFakeTimers()", "vi.useRealTimers()");
  project.write("imported.test.mjs", `import { test, vi } from "vitest";\n${imports}${tests}`);

  expect(await project.run("node", "node_modules/vitest/vitest.mjs", "run", "imported")).toMatch(/Tests +3 passed/);
});

it("Jest", async () => {
  const requires = imports.replaceAll(/import (.*) from (.*);/g, "const $1 = require($2);");
  const tests = usersTests("jest", 'jest.useFakeTimers({ doNotFake: ["nextTick"] })', "jest.useRealTimers()");
  project.write("required.test.js", requires + tests);
  const report = await project.npx("jest", "required", "--json", `--cacheDirectory=${folder}/jest`);

  expect(JSON.parse(report)).toMatchObject({ numPassedTests: 3 });
});

it("Node's runner", async () => {
  const tests = usersTests("node", "mock.timers.enable({ now: Date.now() })", "mock.timers.reset()");
  project.write("node.mjs", `import { mock, test } from "node:test";\n${imports}${tests}`);

  expect(await project.run("node", "--test", "--test-timeout=120000", "--test-reporter=tap", "node.mjs")).toContain(
    "# pass 3\n# fail 0",
  );
});

it("its types are those of openCairn, for import and for require", () => {
  const program = `import type { OpenedCairn } from "cairn-server";
  import type { Database } from "cairn-server/client/postgres";
  import { testCairn } from "cairn-server/testing";
  declare const adapter: Database<{ id: 1 }>;
  const kit = testCairn({ id: 1 }, { adapter });
  export const app: Pick<OpenedCairn<{ id: 1 }>, "cairn" | "db"> = kit;
  export const bodies: Promise<{ body: number }[]> = kit.sentJobs(kit.cairn.queue<number>("numbers"));`;
  for (const file of ["typed.mts", "typed.cts"]) project.write(file, program);

  expect(compile(project, ["typed.mts", "typed.cts"], { module: "nodenext", noEmit: true })).toBe("");
});
