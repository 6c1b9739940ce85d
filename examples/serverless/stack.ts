import { fileURLToPath } from "node:url";
import { CfnOutput, Duration, Stack } from "aws-cdk-lib";
import { AttributeType, BillingMode, Table } from "aws-cdk-lib/aws-dynamodb";
import { Role, ServicePrincipal } from "aws-cdk-lib/aws-iam";
import { Runtime } from "aws-cdk-lib/aws-lambda";
import { NodejsFunction, OutputFormat } from "aws-cdk-lib/aws-lambda-nodejs";
import { LogGroup } from "aws-cdk-lib/aws-logs";
import type { Construct } from "constructs";
import { type Cairn, CairnQueue, CairnRecovery, CairnSubscription } from "../../cdk/index.ts";

export class ShopStack extends Stack {
  constructor(scope: Construct, id: string, cairn: Cairn) {
    super(scope, id);
    const table = new Table(this, "Table", {
      partitionKey: { name: "id", type: AttributeType.STRING },
      billingMode: BillingMode.PAY_PER_REQUEST,
      timeToLiveAttribute: "expiresAt",
      pointInTimeRecoverySpecification: { pointInTimeRecoveryEnabled: true },
    });

    const addFunction = (name: string): NodejsFunction => {
      const role = new Role(this, `${name}-role`, { assumedBy: new ServicePrincipal("lambda.amazonaws.com") });
      const logGroup = new LogGroup(this, `${name}-logs`);
      logGroup.grantWrite(role);
      table.grantReadWriteData(role);
      cairn.grantTransactionManager(role);
      return new NodejsFunction(this, name, {
        entry: fileURLToPath(new URL(`functions/${name}.ts`, import.meta.url)),
        runtime: Runtime.NODEJS_26_X,
        memorySize: 512,
        timeout: Duration.seconds(30),
        environment: { CAIRN_URL: cairn.baseUrl, TABLE: table.tableName },
        // The condition makes "cairn-client" its sources in this repository.
        bundling: { format: OutputFormat.ESM, esbuildArgs: { "--conditions": "cairn-source" } },
        role,
        logGroup,
      });
    };

    new CfnOutput(this, "OrderFunction", { value: addFunction("order").functionName });
    for (const name of ["payments", "receipts"]) {
      const target = addFunction(name);
      cairn.grantConsumer(target);
      const queue = new CairnQueue(this, `${name}-queue`, { cairn, queueName: name });
      new CairnSubscription(this, `${name}-subscription`, { cairn, queue, target });
    }
    new CairnRecovery(this, "Recovery", { cairn, table });
  }
}
