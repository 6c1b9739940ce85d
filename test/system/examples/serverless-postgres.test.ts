// tags: nightly
/** The stack of the example with PostgreSQL, and the bundles that it would deploy. `serverless.test.ts` runs the sources. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { App, Stack, Validations } from "aws-cdk-lib";
import { Template } from "aws-cdk-lib/assertions";
import { AwsSolutionsChecks } from "cdk-nag";
import { expect, onTestFinished, test } from "vitest";
import { functionsFolder } from "../../../cdk/constructs/handler-function.ts";
import { Cairn as CairnConstruct } from "../../../cdk/index.ts";
import { Cairn } from "../../../client/src/index.ts";
import { PostgresShopStack } from "../../../examples/serverless/postgres/stack.ts";
import { startCairn } from "../../../local/index.ts";
import { Workers } from "../../../local/push/workers.ts";
import { usePostgres } from "../../support/postgres.ts";
import { onlyTemplates, resourcesOf } from "../cdk/synthesized.ts";

const postgres = usePostgres();

/** Fails if cdk-nag has a finding. Returns the path of a function's bundle. */
function synthesize(): (name: string) => string {
  const outdir = mkdtempSync(join(tmpdir(), "cairn-serverless-"));
  onTestFinished(() => rmSync(outdir, { recursive: true }));
  mkdirSync(functionsFolder, { recursive: true });
  const app = new App({ ...onlyTemplates, outdir });
  const shop = new PostgresShopStack(app, "Shop", new CairnConstruct(new Stack(app, "Messages"), "Cairn"));
  Validations.of(app).addPlugins(new AwsSolutionsChecks(app));
  const template = Template.fromStack(shop);
  template.resourceCountIs("Custom::CairnSubscription", 2);
  template.resourceCountIs("AWS::Events::Rule", 1);
  return (name) => {
    const [, resource] = resourcesOf(template, "AWS::Lambda::Function").find(([id]) => id.startsWith(name)) ?? [];
    return join(outdir, `asset.${Object(resource?.Properties.Code).S3Key.replace(".zip", "")}`, "index.mjs");
  };
}

test("the recovery finishes an order that was placed while Cairn refused its message", async () => {
  const bundleOf = synthesize();
  await postgres.pool.query(readFileSync("examples/serverless/postgres/tables.sql", "utf8"));
  const invoke = (name: string, event: unknown): Promise<unknown> => {
    const env = { CAIRN_URL: service.url, DATABASE_URL: postgres.url, AWS_LAMBDA_FUNCTION_NAME: name };
    const workers = new Workers(bundleOf(name), env, console.error);
    const facts = { functionName: name, deadlineMs: Date.now() + 100_000 };
    return workers.invoke(JSON.stringify(event), facts, new AbortController().signal).finally(() => workers.stop());
  };
  const queues = ["payments", "receipts"];
  const push = Object.fromEntries(queues.map((name) => [name, (event: unknown) => invoke(name, event)]));
  const service = await startCairn({ push });
  onTestFinished(() => service.stop());
  const rows = async (text: string) => (await postgres.pool.query(text)).rows;

  // The queues don't exist yet.
  await invoke("order", { id: "o'1", item: "coffee" });
  await expect(invoke("order", { id: "o'1", item: "tea" })).rejects.toMatchObject({
    stack: expect.stringContaining("duplicate key"),
  });
  expect(await rows("select id from cairn.cairn_outbox")).toHaveLength(1);
  for (const name of queues) await new Cairn({ url: service.url }).queue(name).declare();
  await invoke("recovery", {});

  await expect
    .poll(() => rows("select id, item, payments from orders join receipts on order_id = id"), { timeout: 200_000 })
    .toEqual([{ id: "o'1", item: "coffee", payments: 1 }]);
});
