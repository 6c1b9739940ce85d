// tags: nightly
import { Duration, Stack } from "aws-cdk-lib";
import { Template } from "aws-cdk-lib/assertions";
import { Certificate } from "aws-cdk-lib/aws-certificatemanager";
import { Role, ServicePrincipal } from "aws-cdk-lib/aws-iam";
import { Code, Function as LambdaFunction, Runtime } from "aws-cdk-lib/aws-lambda";
import { HostedZone } from "aws-cdk-lib/aws-route53";
import { Queue } from "aws-cdk-lib/aws-sqs";
import { AwsSolutionsChecks } from "cdk-nag";
import { describe, expect, test } from "vitest";
import { Cairn, CairnQueue, CairnSubscription } from "../../../cdk/index.ts";
import { parseReplicas } from "../../../cdk/replicas.ts";
import { emptyApp, resourcesOf } from "./synthesized.ts";

function shopApp() {
  const app = emptyApp();
  const [messages, shop] = [new Stack(app, "Messages"), new Stack(app, "Shop")];
  const cairn = new Cairn(messages, "Cairn", {
    webhooks: { "https://example.com": ["shop"] },
    sqs: true,
    replicas: parseReplicas("eu-west-1,us-east-1"),
    jwtAuthorizer: { issuer: "https://example.com", audience: ["cairn"] },
    customDomain: {
      domainName: "cairn.example.com",
      certificate: new Certificate(messages, "Certificate", { domainName: "cairn.example.com" }),
      hostedZone: new HostedZone(messages, "Zone", { zoneName: "example.com" }),
    },
  });
  const ship = new LambdaFunction(shop, "Ship", {
    code: Code.fromInline("exports.handler = async () => {}"),
    handler: "index.handler",
    runtime: Runtime.NODEJS_26_X,
    timeout: Duration.seconds(90),
    role: new Role(shop, "Role", { assumedBy: new ServicePrincipal("lambda.amazonaws.com") }),
    environment: { CAIRN_URL: cairn.baseUrl },
  });
  const deadLetterQueue = new CairnQueue(shop, "Failed", { cairn, queueName: "failed" });
  const queue = new CairnQueue(shop, "Orders", { cairn, queueName: "orders", deadLetterQueue, maxDeliveries: 3 });
  new CairnSubscription(shop, "ToFunction", { cairn, queue, target: ship });
  const dead = { queue: new Queue(shop, "Dead", { enforceSSL: true }), maxReceiveCount: 3 };
  const target = new Queue(shop, "Sqs", { enforceSSL: true, deadLetterQueue: dead });
  new CairnSubscription(shop, "ToSqs", { cairn, queue: "mails", target });
  new CairnSubscription(shop, "ToWebhook", {
    cairn,
    queue: "events",
    target: { url: "https://example.com/in", secret: "shop" },
  });
  // Only the deployment knows this URL.
  const route = { function: `https://example.com/${ship.functionName}`, secret: "shop" };
  new CairnSubscription(shop, "ToRoute", { cairn, queue: "payments", target: route });
  return { app, messages, shop, cairn, ship };
}

describe("an app with all options and all kinds of targets", () => {
  const { app, messages, shop } = shopApp();
  const [ofCairn, ofShop] = [Template.fromStack(messages), Template.fromStack(shop)];
  const find = (type: string, prefix: string) => resourcesOf(ofShop, type).find(([id]) => id.startsWith(prefix)) ?? [];

  test("passes cdk-nag, and has fewer than 280 resources in Cairn's stack, which depends on no other", () => {
    expect(new AwsSolutionsChecks(app).validateScope(app).violations).toEqual([]);
    expect(Object.keys(ofCairn.toJSON().Resources).length).toBeLessThan(280);
    expect(messages.dependencies).toEqual([]);
  });

  test("admits the dispatcher in the policies of its targets, before it subscribes", () => {
    const [permissionId, permission] = find("AWS::Lambda::Permission", "ToFunction");
    const [policyId, policy] = find("AWS::SQS::QueuePolicy", "Sqs");
    const [ordersId, orders] = find("Custom::CairnQueue", "Orders");
    const [, toFunction] = find("Custom::CairnSubscription", "ToFunction");

    expect(JSON.stringify(permission?.Properties.Principal)).toContain("PushDispatchRole");
    expect(JSON.stringify(policy)).toMatch(/sqs:SendMessage.*PushDispatchRole/);
    expect(toFunction?.DependsOn).toEqual([ordersId, permissionId]);
    expect(JSON.stringify(toFunction?.Properties.Settings)).toContain('timeoutSeconds\\":90');
    expect(find("Custom::CairnSubscription", "ToSqs")[1]?.DependsOn).toEqual([policyId]);
    expect(orders).toMatchObject({
      DependsOn: [find("Custom::CairnQueue", "Failed")[0]],
      Properties: { Queue: "orders", Settings: '{"maxDeliveries":3,"deadLetterQueue":"failed"}' },
    });
  });

  test("lets the dispatcher invoke and read only itself, and read only the listed secrets", () => {
    const statements = resourcesOf(ofCairn, "AWS::IAM::Policy")
      .filter(([, { Properties }]) => JSON.stringify(Properties.Roles).includes("PushDispatchRole"))
      .flatMap(([, { Properties }]) => (Properties.PolicyDocument as { Statement: object[] }).Statement)
      .map((statement) => JSON.stringify(statement))
      .filter((statement) => !/"(dynamodb|logs|xray):/.test(statement));

    expect(statements.toSorted()).toEqual([
      expect.stringMatching(/"secretsmanager:GetSecretValue".*:secret:shop-\?{6}"/),
      expect.stringMatching(
        /"lambda:GetFunction","lambda:InvokeFunction"\].*"Resource":\{"Fn::GetAtt":\["CairnPushDispatchFunction/,
      ),
    ]);
  });
});

test("wrong options fail the synthesis", () => {
  const { shop, cairn, ship } = shopApp();
  let count = 0;
  const subscribing = (props: object) => () =>
    new CairnSubscription(shop, `Wrong${count++}`, { cairn, queue: "other", target: ship, ...props });

  expect(subscribing({ queue: "orders" })).toThrow(/can have one CairnSubscription, and has Shop\/ToFunction/);
  expect(subscribing({ timeoutSeconds: 10 })).toThrow(/at least the function's timeout, 90/);
  expect(subscribing({ timeoutSeconds: 900 })).toThrow(/timeoutSeconds must be an integer from 1 to 600/);
  expect(subscribing({ target: { functionArn: "arn", timeout: Duration.minutes(15) } })).toThrow(/timeout is 900 s/);
  expect(subscribing({ target: { url: "https://example.com", secret: "other" } })).toThrow(/to webhooks of the Cairn/);
  const route = { function: "https://example.com/jobs", secret: "shop" };
  expect(subscribing({ target: { ...route, secret: "other" } })).toThrow(/to webhooks of the Cairn/);
  expect(subscribing({ target: { function: route.function } })).toThrow(/function: url, secret/);
  expect(subscribing({ target: route, timeoutSeconds: 300 })).toThrow(/at most 285/);
  expect(subscribing({ target: { ...route, function: ship.functionName } })).not.toThrow();
  expect(() => new CairnQueue(shop, "Name", { cairn, queueName: "a b" })).toThrow(/Shop\/Name: queue must/);
  expect(() => new Cairn(shop, "Http", { webhooks: { "http://example.com": ["a"] } })).toThrow(/HTTPS origin/);
  expect(() => new Cairn(shop, "Star", { webhooks: { "https://example.com": ["*"] } })).toThrow(/names of secrets/);
});
