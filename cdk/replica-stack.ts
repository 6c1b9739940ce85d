import { CfnOutput, Stack } from "aws-cdk-lib";
import type { Construct } from "constructs";
import { refuseUnknownOptions } from "../client/src/unknown-options.ts";
import { MessageTable } from "./constructs/message-table.ts";
import type { Replica } from "./replicas.ts";

/** The table of one replica, in its own region. The function that updates it is in the main stack. */
export class ReplicaStack extends Stack {
  constructor(scope: Construct, id: string, replica: Replica) {
    const { region, tableName } = replica;
    super(scope, id, { description: "Cairn: a replica of the table of another region", env: { region } });
    refuseUnknownOptions(this.node.path, replica, ["region", "tableName"]);
    const table = new MessageTable(this, "Table", { tableName });
    new CfnOutput(this, "TableName", { value: table.tableName, description: "The replica's table" });
  }
}
