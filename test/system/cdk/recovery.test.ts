// tags: nightly
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { Stack } from "aws-cdk-lib";
import { Match, Template } from "aws-cdk-lib/assertions";
import { Table } from "aws-cdk-lib/aws-dynamodb";
import { Code, Function as LambdaFunction, Runtime } from "aws-cdk-lib/aws-lambda";
import { expect, onTestFinished, test } from "vitest";
import { bundleFunctions } from "../../../cdk/bundle.ts";
import { CairnRecovery, Cairn as Service } from "../../../cdk/index.ts";
import { withDynamo } from "../../../client/src/dynamodb.ts";
import { Cairn } from "../../../client/src/index.ts";
import { useDynamo } from "../../client/support/dynamo.ts";
import { down, intercept } from "../../client/support/shop.ts";
import { useService } from "../../support/service.ts";
import { emptyApp, resourcesOf } from "./synthesized.ts";

const service = useService();
const dynamo = useDynamo();

const app = emptyApp();
const cairn = new Service(new Stack(app, "Messages"), "Cairn");
const [onTable, onPostgres] = [new Stack(app, "OnTable"), new Stack(app, "OnPostgres")];
const table = Table.fromTableName(onTable, "Table", "shop");
const options = { key: (gtrid: string) => ({ pk: `TX#${gtrid}`, sk: 1 }), ttlAttribute: "ttl" };
new CairnRecovery(onTable, "Recovery", { cairn, table, ...options });
const own = new LambdaFunction(onPostgres, "Own", {
  code: Code.fromInline("//"),
  handler: "index.handler",
  runtime: Runtime.NODEJS_26_X,
});
new CairnRecovery(onPostgres, "Recovery", { cairn, function: own });
const templates = [Template.fromStack(onTable), Template.fromStack(onPostgres)] as const;

const alarmOf = (template: Template): readonly string[] =>
  Object.values(template.findResources("AWS::CloudWatch::Alarm"))
    .flatMap(({ Properties }) => Properties.Metrics)
    .map(
      ({ Id, Expression, MetricStat: of }) =>
        Expression ?? `${Id}: ${of.Stat} of ${of.Metric.MetricName} in ${of.Period} s`,
    );

test("everyMinutes is the period of the runs and of the alarm", () => {
  const stack = new Stack(emptyApp(), "Shop");
  const table = Table.fromTableName(stack, "Table", "shop");
  new CairnRecovery(stack, "Recovery", {
    cairn: new Service(stack, "Cairn", { metrics: false }),
    table,
    everyMinutes: 30,
  });
  const template = Template.fromStack(stack);

  template.hasResourceProperties("AWS::Events::Rule", { ScheduleExpression: "rate(30 minutes)" });
  expect(alarmOf(template)).toContain("throttles: Sum of Throttles in 1800 s");
  template.hasResourceProperties("AWS::Lambda::Function", {
    Environment: { Variables: { CAIRN_RECOVERY_SECONDS: "1800" } },
  });
});

test("the function runs each minute, with access to Cairn and an alarm", () => {
  for (const template of templates) {
    template.hasResourceProperties("AWS::Events::Rule", { ScheduleExpression: "rate(1 minute)" });
    template.hasResourceProperties("AWS::Lambda::Function", {
      Environment: { Variables: { CAIRN_URL: Match.anyValue() } },
    });
    expect(alarmOf(template)).toEqual([
      "errors + throttles",
      "errors: Sum of Errors in 60 s",
      "throttles: Sum of Throttles in 60 s",
    ]);
    expect(JSON.stringify(template)).toContain("/POST/dtx/*/commit");
  }
  expect(JSON.stringify(templates[0]).match(/dynamodb:\w+/g)).toEqual([
    "dynamodb:DescribeTable",
    "dynamodb:UpdateItem",
  ]);
});

test("the bundled function finishes a transaction, with the environment of its template", async () => {
  const folder = mkdtempSync(join(tmpdir(), "cairn-recovery-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  await Promise.all([bundleFunctions(folder), dynamo.createTable("shop", { pk: "S", sk: "N" })]);
  // Lambda's runtime has the SDK.
  symlinkSync(resolve("node_modules"), join(folder, "node_modules"));
  const client = new Cairn({ url: service.baseUrl, retryForMs: 0 });
  await client.queue("orders").declare();
  const db = await withDynamo(client, dynamo.client(), { table: "shop", recoverEverySeconds: 0, ...options });
  intercept(({ path }) => path.endsWith("/commit") && down());
  await db.transaction((tx) => tx.send("orders", 1));
  // Recovery leaves younger transactions alone.
  await new Promise((done) => setTimeout(done, 11_500));

  const { Handler, Environment } = resourcesOf(templates[0], "AWS::Lambda::Function")[0]?.[1].Properties ?? {};
  const [file, name] = String(Handler).split(".");
  const env = { ...process.env, ...dynamo.env, ...Object(Environment).Variables, CAIRN_URL: service.baseUrl };
  execFileSync(process.execPath, ["--eval", `import("./${file}.mjs").then((code) => code.${name}())`], {
    cwd: folder,
    env,
  });

  expect(await dynamo.scan("shop")).toMatchObject([{ cairnOutcome: "committed", ttl: expect.any(Number) }]);
  expect(await service.client.recover()).toEqual([]);
});

test.each<readonly [string, object]>([
  ["needs the table", {}],
  ["not both", { table, function: own }],
  ...[0, 1.5, 1_441].map((everyMinutes) => ["from 1 to 1440", { table, everyMinutes }] as const),
  ["the whole gtrid", { table, key: (gtrid: string) => ({ pk: gtrid.slice(-1), sk: gtrid }) }],
])("wrong properties are refused: %s", (text, props) => {
  expect(() => new CairnRecovery(new Stack(), "Recovery", { cairn, ...props })).toThrow(text);
});
