import { fileURLToPath } from "node:url";
import { CfnOutput, Duration, SecretValue, Stack } from "aws-cdk-lib";
import { Role, ServicePrincipal } from "aws-cdk-lib/aws-iam";
import { Runtime } from "aws-cdk-lib/aws-lambda";
import { NodejsFunction, OutputFormat } from "aws-cdk-lib/aws-lambda-nodejs";
import { LogGroup } from "aws-cdk-lib/aws-logs";
import type { Construct } from "constructs";
import { type Cairn, CairnQueue, CairnRecovery, CairnSubscription } from "../../../cdk/index.ts";

/** You bring the database, with the tables of `tables.sql`, and store its URL in the secret `shop/database-url`. */
export class PostgresShopStack extends Stack {
  constructor(scope: Construct, id: string, cairn: Cairn) {
    super(scope, id);
    // Whoever may read a function's configuration sees this URL. To avoid that, let the functions fetch the secret.
    const databaseUrl = SecretValue.secretsManager("shop/database-url").unsafeUnwrap();

    const addFunction = (name: string): NodejsFunction => {
      const role = new Role(this, `${name}-role`, { assumedBy: new ServicePrincipal("lambda.amazonaws.com") });
      const logGroup = new LogGroup(this, `${name}-logs`);
      logGroup.grantWrite(role);
      cairn.grantTransactionManager(role);
      return new NodejsFunction(this, name, {
        entry: fileURLToPath(new URL(`functions/${name}.ts`, import.meta.url)),
        runtime: Runtime.NODEJS_26_X,
        memorySize: 512,
        timeout: Duration.seconds(30),
        environment: { CAIRN_URL: cairn.baseUrl, DATABASE_URL: databaseUrl },
        bundling: {
          format: OutputFormat.ESM,
          // `pg` calls `require`, which an ES module lacks.
          banner: "import { createRequire } from 'node:module'; const require = createRequire(import.meta.url);",
          // The condition makes "cairn-client" its sources in this repository.
          esbuildArgs: { "--conditions": "cairn-source" },
        },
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
    new CairnRecovery(this, "Recovery", { cairn, function: addFunction("recovery") });
  }
}
