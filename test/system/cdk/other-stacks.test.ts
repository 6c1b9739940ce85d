// tags: nightly
/** Cairn's stack is deployed before those of its applications, so it must not depend on what they contain. */
import { Stack } from "aws-cdk-lib";
import { Template } from "aws-cdk-lib/assertions";
import { Alias, type IKey, Key } from "aws-cdk-lib/aws-kms";
import { type IQueue, Queue } from "aws-cdk-lib/aws-sqs";
import { AwsSolutionsChecks } from "cdk-nag";
import { describe, expect, test } from "vitest";
import { Cairn, CairnSubscription } from "../../../cdk/index.ts";
import { withApplication } from "../upgrade/stacks.ts";
import { emptyApp, resourcesOf } from "./synthesized.ts";

test.each([
  { references: "strong" },
  { references: "weak", hasDomain: true },
  { references: "both", hasDomain: true, isNested: true },
])("Cairn's stack is the same without queues, subscriptions, recovery and grants: %j", (options) => {
  const [used, unused] = [false, true].map((isEmpty) => {
    const { service, scope } = withApplication({ ...options, isEmpty });
    return [service, scope].map((stack) => Template.fromStack(stack).toJSON());
  });

  expect(unused).toEqual(used);
  expect(JSON.stringify(unused)).toContain("push/resources.handler");
});

test("two deployments can be in one stack", () => {
  const stack = new Stack(emptyApp(), "Messages");
  for (const id of ["One", "Two"]) new Cairn(stack, id);

  expect(Object.keys(Template.fromStack(stack).toJSON().Outputs)).toHaveLength(12);
});

describe("an SQS queue as a target", () => {
  const env = { account: "123456789012", region: "eu-west-1" };
  const keyArn = "arn:aws:kms:eu-west-1:123456789012:key/imported";
  const queueArn = "arn:aws:sqs:eu-west-1:123456789012:imported";

  /** Cairn is encrypted with a key from a stack of its own. */
  function subscribed(targetsOf: (shop: Stack, keys: Stack, shared: IKey) => readonly IQueue[], names = ["Shop"]) {
    const app = emptyApp();
    const [keys, messages] = [new Stack(app, "Keys", { env }), new Stack(app, "Messages", { env })];
    const encryptionKey = new Key(keys, "Shared");
    const cairn = new Cairn(messages, "Cairn", { encryptionKey });
    const shops = names.map((name) => new Stack(app, name, { env }));
    for (const shop of shops) {
      for (const [i, target] of targetsOf(shop, keys, encryptionKey).entries()) {
        new CairnSubscription(shop, `To${i}`, { cairn, queue: `${shop.stackName}${i}`, target });
      }
    }
    const templates = shops.map((shop) => Template.fromStack(shop));
    const policies = templates.flatMap((template) => resourcesOf(template, "AWS::IAM::Policy"));
    const statements = policies.flatMap(([, { Properties }]) => Object(Properties.PolicyDocument).Statement);
    const findings = new AwsSolutionsChecks(app).validateScope(app).violations.map(({ ruleName }) => ruleName);
    expect(keys.dependencies).toEqual([]);
    expect(findings.filter((rule) => rule.includes("IAM"))).toEqual([]);
    return { template: templates[0] as Template, policies, statements };
  }
  const encrypted = (shop: Stack, encryptionMasterKey: IKey) => new Queue(shop, "Queue", { encryptionMasterKey });
  const ofKey = { Effect: "Allow", Action: ["kms:Decrypt", "kms:GenerateDataKey"] };
  const ofQueue = { Effect: "Allow", Action: ["sqs:GetQueueAttributes", "sqs:SendMessage"] };

  test("with an imported key: a policy of its stack lets the dispatcher use the key, before it subscribes", () => {
    const { template, policies, statements } = subscribed((shop) => [
      encrypted(shop, Key.fromKeyArn(shop, "Key", keyArn)),
    ]);
    const [[id, policy] = []] = policies;

    expect(statements).toEqual([{ ...ofKey, Resource: keyArn }]);
    expect(JSON.stringify(policy?.Properties.Roles)).toMatch(/ImportValue":"Messages:\w+PushDispatchRole\w+Arn/);
    expect(resourcesOf(template, "Custom::CairnSubscription")[0]?.[1].DependsOn).toContain(id);
  });

  test("with the key that also encrypts Cairn: there is no cycle of stacks", () => {
    const { statements } = subscribed((shop, _keys, shared) => [encrypted(shop, shared)]);

    expect(statements).toEqual([{ ...ofKey, Resource: { "Fn::ImportValue": expect.stringMatching(/^Keys:/) } }]);
  });

  test("with an alias: the policy names it in a condition", () => {
    const { statements } = subscribed((shop) => [encrypted(shop, Alias.fromAliasName(shop, "Key", "alias/shop"))]);
    const Condition = { "ForAnyValue:StringEquals": { "kms:ResourceAliases": "alias/shop" } };

    expect(statements).toEqual([{ ...ofKey, Resource: "*", Condition }]);
  });

  test("with a key of its own stack: the key's policy admits the dispatcher", () => {
    const { template, policies } = subscribed((shop) => [encrypted(shop, new Key(shop, "Key"))]);

    expect(policies).toEqual([]);
    expect(JSON.stringify(resourcesOf(template, "AWS::KMS::Key"))).toMatch(/kms:GenerateDataKey.*PushDispatchRole/);
  });

  test("that is imported, or in a stack that Cairn depends on: the stack has one policy for all", () => {
    const { policies, statements } = subscribed((shop, keys) => [
      Queue.fromQueueAttributes(shop, "Imported", { queueArn, keyArn }),
      new Queue(keys, "Queue"),
    ]);

    expect(policies).toHaveLength(1);
    expect(statements).toEqual([
      { ...ofQueue, Resource: [queueArn, { "Fn::ImportValue": expect.stringMatching(/^Keys:/) }] },
      { ...ofKey, Resource: keyArn },
    ]);
  });

  test("of two stacks: their policies have different names, because they are on one role", () => {
    const { policies } = subscribed((shop) => [Queue.fromQueueArn(shop, "Imported", queueArn)], ["Shop", "Mail"]);

    expect(new Set(policies.map(([, { Properties }]) => Properties.PolicyName)).size).toBe(2);
  });
});
