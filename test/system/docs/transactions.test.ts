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
  // The worker, which keeps running, has its test in readme-code.test.ts.
  const ofOrms = [...programsOf("orms"), ...programsIn(page("docs/reference/adapters.md"))];
  for (const { code } of ofOrms.filter(({ code }) => !code.includes("db.consume("))) {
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

  expect(await callCairn(["database", "adopt", "--force", "--database", postgres.url])).toMatchObject({ code: 0 });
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
