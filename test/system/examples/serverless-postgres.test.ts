// tags: nightly needs-lambda
/** The stack of the example with PostgreSQL, in the rehearsal. `serverless.test.ts` runs the sources. */
import { readFileSync } from "node:fs";
import { Stack, Validations } from "aws-cdk-lib";
import { AwsSolutionsChecks } from "cdk-nag";
import { expect, test } from "vitest";
import { Cairn } from "../../../cdk/index.ts";
import { PostgresShopStack } from "../../../examples/serverless/postgres/stack.ts";
import { usePostgres } from "../../support/postgres.ts";
import type { Assembly } from "../rehearsal/aws/assembly.ts";
import { DATABASE_HOST } from "../rehearsal/aws/lambda.ts";
import { rehearse } from "../rehearsal/rehearsal.ts";
import { withoutPayments } from "../rehearsal/shop.ts";
import { useSynthesis } from "../rehearsal/synthesize.ts";

const postgres = usePostgres();
const synthesize = useSynthesis();

/** Fails if cdk-nag has a finding. The test's database takes the place of the secret. */
function synthesizeShop(): Assembly {
  const assembly = synthesize((app) => {
    new PostgresShopStack(app, "Shop", new Cairn(new Stack(app, "Messages"), "Cairn"));
    Validations.of(app).addPlugins(new AwsSolutionsChecks(app));
  });
  const { href } = Object.assign(new URL(postgres.url), { hostname: DATABASE_HOST });
  return JSON.parse(
    JSON.stringify(assembly).replaceAll(/\{\{resolve:secretsmanager:shop\/database-url:.*?\}\}/g, href),
  );
}

test("the recovery finishes an order that was placed while Cairn refused its message", async () => {
  const assembly = synthesizeShop();
  await postgres.pool.query(readFileSync("examples/serverless/postgres/tables.sql", "utf8"));
  const rows = async (text: string) => (await postgres.pool.query(text)).rows;

  await rehearse(
    async (rehearsal) => {
      await rehearsal.deploy(assembly);
      const order = (item: string) =>
        rehearsal.account.lambda.invoke(rehearsal.output("Shop", "OrderFunction"), { id: "o'1", item });
      await withoutPayments(rehearsal, async () => {
        expect(await order("coffee")).toMatchObject({ kind: "returned" });
        expect(await order("tea")).toMatchObject({ error: expect.stringContaining("duplicate key") });
        expect(await rows("select id from cairn.cairn_outbox")).toHaveLength(1);
      });
      await rehearsal.runSchedules();

      await expect
        .poll(() => rows("select id, item, payments from orders join receipts on order_id = id"), { timeout: 200_000 })
        .toEqual([{ id: "o'1", item: "coffee", payments: 1 }]);
    },
    { tolerated: /^Shop\/(order\w+ failed: .*duplicate key|recovery\w+ failed)/ },
  );
});
