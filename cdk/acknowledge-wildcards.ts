import { Stack, Validations } from "aws-cdk-lib";
import type { IGrantable } from "aws-cdk-lib/aws-iam";
import { Construct } from "constructs";

/** A text in a CloudFormation template. */
type Expression =
  | string
  | { readonly Ref: string }
  | { readonly "Fn::GetAtt": readonly string[] }
  | { readonly "Fn::ImportValue": Expression }
  | { readonly "Fn::Join": readonly [string, readonly Expression[]] };

/** cdk-nag has a finding for each resource with a wildcard. Its id contains the ARN as the grantee's template has it. */
export function acknowledgeWildcards({ grantPrincipal }: IGrantable, arns: readonly string[]): void {
  if (!Construct.isConstruct(grantPrincipal)) return;
  const acknowledged = new Set<string>();
  const acknowledge = (): void => {
    for (const arn of arns) {
      const id = `AwsSolutions-IAM5[Resource::${textInFinding(Stack.of(grantPrincipal).resolve(arn))}]`;
      if (acknowledged.has(id)) continue;
      acknowledged.add(id);
      Validations.of(grantPrincipal).acknowledge({
        id,
        reason: "The wildcards stand for the stage, and for names of queues, exchanges, sessions and transactions.",
      });
    }
  };
  acknowledge();
  // A reference to another stack gets its form during synthesis. Validations run after that, and before cdk-nag.
  grantPrincipal.node.addValidation({
    validate: () => {
      acknowledge();
      return [];
    },
  });
}

function textInFinding(value: Expression): string {
  if (typeof value === "string") return value;
  if ("Ref" in value) return `<${value.Ref}>`;
  if ("Fn::GetAtt" in value) return `<${value["Fn::GetAtt"].join(".")}>`;
  if ("Fn::ImportValue" in value) return textInFinding(value["Fn::ImportValue"]);
  if ("Fn::Join" in value) return value["Fn::Join"][1].map(textInFinding).join(value["Fn::Join"][0]);
  return JSON.stringify(value);
}
