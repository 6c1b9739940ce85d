// tags: nightly needs-lambda
/** The Lambda functions of the manual and their stack, pasted into a project that has the packed packages. */
import { globSync } from "node:fs";
import { join } from "node:path";
import flags from "aws-cdk-lib/recommended-feature-flags.json" with { type: "json" };
import { beforeAll, beforeEach, expect, test } from "vitest";
import type { MessagePage } from "../../../client/src/api.ts";
import { blocks, page } from "../../../scripts/docs/markdown.ts";
import { usePostgres } from "../../support/postgres.ts";
import { programsIn } from "../docs/programs.ts";
import { copyRepository, Project, repository, useFolder } from "../packages/project.ts";
import { type Assembly, readAssembly } from "./aws/assembly.ts";
import { DATABASE_HOST, FUNCTION } from "./aws/lambda.ts";
import { type Rehearsal, rehearse } from "./rehearsal.ts";
import { withoutPayments } from "./shop.ts";

const GUIDE = "docs/guides/serverless.md";
const HANDLER = /^export (const|(async )?function) handler\b|^def (lambda_)?handler\(event/m;

const folder = useFolder();
const project = new Project(join(folder, "project"));
const postgres = usePostgres("fsync=on");

const codeIn = (path: string, pattern: RegExp): readonly string[] =>
  blocks(page(path))
    .map(({ lines }) => lines.join("\n"))
    .filter((code) => pattern.test(code));
/** Each names its file in its first line, except the guide's first. */
const functionsIn = (path: string) =>
  programsIn(page(path))
    .filter(({ language, code }) => language === "ts" && HANDLER.test(code))
    .map(({ file = "functions/order.ts", code }) => ({ file, code }));
const stack = codeIn(GUIDE, /\baddFunction\b/).join("\n");
const [forSqs = ""] = codeIn(GUIDE, /^\/\/ handler\.mjs/);
/** The guide describes this function for a database that scales to zero. */
const closingRecovery = {
  file: "functions/recovery.ts",
  code: `
    import { openCairn } from "cairn-server";
    import pg from "pg";

    export const handler = async () => {
      const pool = new pg.Pool();
      try {
        const { db } = await openCairn(pool, { service: process.env.CAIRN_URL, outbox: true, recoverEverySeconds: 0 });
        await db.recoveryHandler();
      } finally {
        await pool.end();
      }
    };`,
};

beforeAll(async () => {
  const copy = await copyRepository(join(folder, "cairn"));
  await project.install(
    "--legacy-peer-deps",
    await copy.pack(),
    await copy.pack("--workspace=cairn-cdk"),
    "pg",
    "esbuild",
  );
  project.borrow("aws-cdk-lib", "constructs");
});

beforeEach(async () => {
  await postgres.pool.query("drop schema if exists cairn cascade; drop table if exists orders");
  await postgres.pool.query("create table orders (id text primary key, payments int not null default 0)");
});

/** With the flags of a new CDK project. A later function replaces an earlier one with the same file. */
async function synthesize(functions: readonly { file: string; code: string }[], constructs = stack): Promise<Assembly> {
  for (const { file, code } of functions) project.write(file, code);
  project.write(
    "app.mts",
    `import { App, Stack } from "aws-cdk-lib";
    import { Cairn, CairnQueue, CairnRecovery, CairnSubscription } from "cairn-cdk";
    const app = new App({ outdir: "cdk.out", context: ${JSON.stringify(flags)} });
    const stack = new Stack(app, "Shop");
    const cairn = new Cairn(stack, "Cairn");
    const databaseSettings = ${JSON.stringify({ ...postgres.env, PGHOST: DATABASE_HOST })};
    ${constructs}
    app.synth();`,
  );
  await project.run("node", "app.mts");
  return readAssembly(join(project.folder, "cdk.out"));
}

function invoke({ account }: Rehearsal, name: string, event: object): Promise<unknown> {
  return account.lambda.invoke(account.state.all(FUNCTION).find(({ id }) => id.startsWith(name))?.ref ?? name, event);
}

test("this file knows each function of the manual", () => {
  const pages = globSync(["README.md", "{cdk,cli,client,python}/README.md", "{docs,examples}/**/*.md"], {
    cwd: repository,
  });
  const shown = pages.flatMap((path) => codeIn(path, HANDLER));

  expect(shown.toSorted()).toEqual([...functionsIn(GUIDE).map(({ code }) => code), forSqs].toSorted());
});

test.each([
  ["keeps", []],
  ["closes", [closingRecovery]],
])("the guide's functions take orders and pay them, with a recovery that %s its pool", async (_, replacements) => {
  const assembly = await synthesize([...functionsIn(GUIDE), ...replacements]);

  await rehearse(
    async (rehearsal) => {
      await rehearsal.deploy(assembly);
      expect(await rehearsal.account.lambda.failedStarts()).toEqual({});
      const receipts = async () =>
        (await rehearsal.call<MessagePage>("GET /queues/receipts/messages")).messages.map(({ body }) => body);
      await withoutPayments(rehearsal, async () => {
        expect(await invoke(rehearsal, "order", { id: "1" })).not.toMatchObject({ kind: "returned" });
      });
      // As a function leaves it that dies after its commit.
      await postgres.pool.query(`insert into orders (id) values ('1');
        insert into cairn.cairn_outbox (queue, body, options) values ('payments', '{"order":"1"}', '{"contentType":"application/json"}')`);
      expect(await invoke(rehearsal, "recovery", {})).toMatchObject({ kind: "returned" });
      await rehearsal.until("the first receipt", async () => (await receipts()).length > 0);
      await invoke(rehearsal, "order", { id: "2" });
      await rehearsal.until("the second receipt", async () => (await receipts()).length > 1);

      expect(await receipts()).toEqual(['{"order":"1"}', '{"order":"2"}']);
      expect((await postgres.pool.query("select payments from orders")).rows).toEqual([
        { payments: 1 },
        { payments: 1 },
      ]);
    },
    { tolerated: /^Shop\/(order|recovery)\w+ failed/ },
  );
});

test("the guide's handler for an SQS trigger takes a pushed job", async () => {
  const assembly = await synthesize([...functionsIn(GUIDE), { file: "functions/payments.ts", code: forSqs }]);

  await rehearse(async (rehearsal) => {
    await rehearsal.deploy(assembly);
    await rehearsal.call("POST /queues/payments/messages", { messages: [{ body: "tea" }] });

    await expect
      .poll(() => rehearsal.call("GET /queues/payments"), { timeout: 300_000 })
      .toMatchObject({ stats: { settled: "1", deadLettered: "0" } });
  });
});

test("without the banner, a function fails as the guide says", async () => {
  const assembly = await synthesize(functionsIn(GUIDE), stack.replace(/banner: .*/, ""));

  await rehearse(async (rehearsal) => {
    await rehearsal.deploy(assembly);

    expect(await rehearsal.account.lambda.failedStarts()).toEqual({
      "index.handler": expect.stringMatching(/Dynamic require of .* is not supported/),
    });
  });
});
