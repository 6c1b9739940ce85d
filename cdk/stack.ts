import { CfnOutput, Stack, type StackProps } from "aws-cdk-lib";
import type { Construct } from "constructs";
import { Cairn, type CairnProps } from "./cairn.ts";

/** The service in a stack of its own. */
export class CairnStack extends Stack {
  constructor(scope: Construct, id: string, props: CairnProps & StackProps = {}) {
    super(scope, id, { description: "Cairn: a message service with distributed transactions", ...props });
    // CDK omits this id from the names of the resources.
    const cairn = new Cairn(this, "Default", props);
    new CfnOutput(this, "ApiUrl", { value: cairn.baseUrl, description: "Base URL of the HTTP API" });
    new CfnOutput(this, "TableName", { value: cairn.table.tableName, description: "The table that holds all data" });
  }
}
