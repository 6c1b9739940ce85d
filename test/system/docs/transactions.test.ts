// tags: slow
import { expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { embedCairn, openCairn } from "../../../local/index.ts";
import { blocks, page } from "../../../scripts/docs/markdown.ts";
import { generatedPrisma } from "../../client/support/prisma.ts";
import { usePostgres } from "../../support/postgres.ts";
import { callCairn } from "../cli/cairn.ts";
import { useOwnService } from "./own-service.ts";
import { programsIn, runProgram } from "./programs.ts";

const service = useOwnService();
const postgres = usePostgres("fsync=on");

const run = (code = "") => runProgram(code, postgres.env);
const programsOf = (guide: string) => programsIn(page(`docs/guides/${guide}.md`));

/** orms.md says that Knex needs the option `direct`, and that Kysely with its pool needs none. */
const withKnex = `
  import { openCairn } from "cairn-server";
  import { fromKnex } from "cairn-server/client/knex";
  import knex from "knex";
  import pg from "pg";

  const orm = knex({ client: "pg", connection: {} });
  const { cairn, db } = await openCairn(fromKnex(orm), { direct: new pg.Pool() });
  await db.transaction(async (tx) => {
    const [{ id }] = await tx.client("orders").insert({ item: "tea" }, "id");
    await tx.send("payments", { order: id });
  });
  await cairn.stop();
  await orm.destroy();`;
const withKysely = `
  import { openCairn } from "cairn-server";
  import { fromKysely } from "cairn-server/client/kysely";
  import { type Generated, Kysely, PostgresDialect } from "kysely";
  import pg from "pg";

  interface Tables {
    orders: { id: Generated<number>; item: string };
  }
  const pool = new pg.Pool();
  const orm = new Kysely<Tables>({ dialect: new PostgresDialect({ pool }) });
  const { cairn, db } = await openCairn(fromKysely(orm, { pool }));

  await orm.transaction().execute(async (trx) => {
    const { id } = await trx.insertInto("orders").values({ item: "tea" }).returning("id").executeTakeFirstOrThrow();
    await db.within(trx).send("payments", { order: id });
  });

  await cairn.stop();
  await orm.destroy();`;

it("the examples of transactions.md, consumers.md and orms.md run in their order on an empty database, and end on their own", async () => {
  const [first] = programsOf("transactions");

  expect(await run(first?.code)).toEqual({ stdout: first?.output, stderr: "" });
  expect((await postgres.pool.query("select state from orders")).rows).toEqual([{ state: "paid" }]);

  // The worker of consumers.md gets SIGTERM during its slow work, and finishes the job.
  const [worker] = programsOf("consumers");
  const working = run(worker?.code);
  working.child.stdout?.once("data", () => working.child.kill("SIGTERM"));
  expect(await working).toEqual({ stdout: worker?.output, stderr: "" });
  expect((await postgres.pool.query("select state from orders")).rows).toEqual([{ state: "shipped" }]);

  const prisma = await generatedPrisma();
  const cairn = await embedCairn(postgres.pool);
  onTestFinished(() => cairn.stop());
  expect(programsOf("orms")).not.toEqual([]);
  for (const code of [...programsOf("orms").map((program) => program.code), withKnex, withKysely]) {
    expect(await run(code.replace("./generated", prisma))).toEqual({ stdout: "", stderr: "" });

    const { rows } = await postgres.pool.query('select max(id) as "order" from orders');
    expect(await Array.fromAsync(cairn.queue("payments").messages())).toMatchObject([{ body: rows[0] }]);
    await cairn.queue("payments").purge();
  }
});

it("the example of long-jobs.md prints its result, and ends on its own", async () => {
  const [example] = programsOf("long-jobs");

  expect(await run(example?.code)).toEqual({ stdout: example?.output, stderr: "" });
});

it("the command of postgresql.md lets a database without its store start again", async () => {
  await (await openCairn(postgres.pool)).cairn.stop();
  await postgres.pool.query("drop schema cairn_service cascade");
  await expect(openCairn(postgres.pool)).rejects.toThrow("another Cairn store");

  expect(await callCairn(["database", "adopt", "--delete-jobs", "--force", "--database", postgres.url])).toMatchObject({
    code: 0,
  });
  await (await openCairn(postgres.pool)).cairn.stop();
  const { rows } = await postgres.pool.query(String(blocks(page("docs/operations/retention.md"))[0]?.lines.join(" ")));
  expect(rows).toContainEqual(expect.objectContaining({ relname: "records" }));
});

it("stop() reports nothing if it meets the first recovery, and a hand-over takes longer than outboxWaitMs", async () => {
  const errors: unknown[] = [];
  const options = { schema: "other", outbox: true, outboxWaitMs: 1, onError: (error: unknown) => errors.push(error) };
  await (await withPostgres(new Cairn({ url: service.baseUrl }), postgres.pool, options)).stop();

  expect(errors).toEqual([]);
});
