// tags: nightly
import { NestedStack, Stack, Validations } from "aws-cdk-lib";
import { Role, ServicePrincipal } from "aws-cdk-lib/aws-iam";
import { Queue } from "aws-cdk-lib/aws-sqs";
import { AwsSolutionsChecks } from "cdk-nag";
import type { IConstruct } from "constructs";
import { describe, expect, test } from "vitest";
import { Cairn } from "../../../cdk/cairn.ts";
import { parseReplicas } from "../../../cdk/replicas.ts";
import { emptyApp, testApp } from "./synthesized.ts";

/** Violations that are not acknowledged: rule ids with their resources. */
function findings(root: IConstruct): readonly string[] {
  const report = new AwsSolutionsChecks(root).validateScope(root);
  return report.violations.flatMap(({ ruleName, violatingResources }) =>
    violatingResources.map(({ constructPath }) => `${ruleName} at ${constructPath}`),
  );
}

/** Every acknowledgement below `root`: the rule's id and the reason given. */
function acknowledgements(root: IConstruct): readonly (readonly [id: string, reason: string])[] {
  return root.node
    .findAll()
    .flatMap((construct) => construct.node.metadata)
    .filter((entry) => entry.type === Validations.ACKNOWLEDGED_RULES_METADATA_KEY)
    .flatMap((entry) => Object.entries(entry.data as Record<string, string>));
}

describe("the AwsSolutions rule pack", () => {
  test("finds only acknowledged violations", () => {
    expect(findings(testApp().app)).toEqual([]);
    expect(findings(testApp({ replicas: parseReplicas("eu-west-1,us-east-1") }).app)).toEqual([]);
  });

  test.each(["strong", "weak"])("finds nothing in grants to roles of other stacks, with %s references", (strength) => {
    const app = emptyApp();
    app.node.setContext("@aws-cdk/core:defaultCrossStackReferences", strength);
    const stack = new Stack(app, "Messages");
    const cairn = new Cairn(stack, "Cairn");
    for (const scope of [new Stack(app, "Shop"), new NestedStack(stack, "Nested")]) {
      const role = new Role(scope, "Role", { assumedBy: new ServicePrincipal("lambda.amazonaws.com") });
      cairn.grantProducer(role);
      cairn.grantOperator(role);
    }
    app.synth();

    expect(findings(app)).toEqual([]);
  });

  test("finds an unencrypted queue", () => {
    const { app, stack } = testApp();
    new Queue(stack, "Plain");

    expect(findings(app)).toContain("AwsSolutions-SQS3 at Cairn/Plain/Resource");
  });

  test("is acknowledged only for these rules, each with a reason", () => {
    const acknowledged = acknowledgements(testApp().app);

    expect([...new Set(acknowledged.map(([id]) => id.replace(/^annotation::/i, "")))].sort()).toEqual([
      "AwsSolutions-APIG4",
      "AwsSolutions-IAM5[Resource::*]",
    ]);
    for (const [, reason] of acknowledged) expect(reason.length).toBeGreaterThan(40);
  });
});
