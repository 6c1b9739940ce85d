import { CfnOutput, Stack, type StackProps } from "aws-cdk-lib";
import type { Construct } from "constructs";
import { Cairn, type CairnProps } from "./cairn.ts";
import { withdrawOffers } from "./constructs/exports.ts";

/** `tags` is an option of both. */
const OF_STACK: readonly string[] = [
  "description",
  "env",
  "stackName",
  "notificationArns",
  "synthesizer",
  "terminationProtection",
  "analyticsReporting",
  "crossRegionReferences",
  "permissionsBoundary",
  "suppressTemplateIndentation",
  "propertyInjectors",
] satisfies (keyof StackProps)[];

/** The service in a stack of its own. */
export class CairnStack extends Stack {
  readonly cairn: Cairn;

  constructor(scope: Construct, id: string, props: CairnProps & StackProps = {}) {
    super(scope, id, { description: "Cairn: a message service with distributed transactions", ...props });
    const ofCairn = Object.fromEntries(Object.entries(props).filter(([name]) => !OF_STACK.includes(name)));
    // CDK omits this id from the names of the resources.
    const cairn = new Cairn(this, "Default", ofCairn);
    this.cairn = cairn;
    withdrawOffers(this);
    new CfnOutput(this, "ApiUrl", { value: cairn.baseUrl, description: "Base URL of the HTTP API" });
    new CfnOutput(this, "TableName", { value: cairn.table.tableName, description: "The table that holds all data" });
    new CfnOutput(this, "DispatcherRoleArn", {
      value: cairn.dispatcherRole.roleArn,
      description: "The role that calls the targets of subscriptions",
    });
  }
}
