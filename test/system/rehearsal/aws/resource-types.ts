/** What CloudFormation does for each type of resource. */
import { createHash } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import type { CreateTableInput } from "@aws-sdk/client-dynamodb";
import type { Services } from "./account.ts";
import { ROUTE } from "./gateway.ts";
import { FUNCTION } from "./lambda.ts";
import { ACCOUNT, arnOf, type Deployed, REGION, unknown } from "./state.ts";
import { EVENT_SOURCE, RULE, startEventSource, startRule } from "./triggers.ts";

export type Wanted = Omit<Deployed, "ref" | "attributes">;
export type Identity = Pick<Deployed, "ref" | "attributes">;

export interface ResourceType {
  /** Creates the resource, or updates `old`. Default: nothing to do, and no attributes. */
  put?(services: Services, wanted: Wanted, old: Deployed | undefined): Identity | Promise<Identity>;
  /** Runs when the resource is in the state. Returns how to stop. */
  start?(services: Services, resource: Deployed): () => unknown;
  remove?(services: Services, resource: Deployed): Promise<unknown>;
}

/** The name that CloudFormation generates. */
export const nameOf = ({ stack, id }: Wanted): string => `${stack}-${id}`;

const named =
  (property: string, arn: (name: string) => string) =>
  (_: Services, wanted: Wanted): Identity => {
    const ref = String(wanted.properties[property] ?? nameOf(wanted));
    return { ref, attributes: { Arn: arn(ref) } };
  };

/** Properties that would change what a call may do. */
function refuseAny({ type, properties }: Wanted, ...names: readonly string[]): void {
  const found = names.find((name) => JSON.stringify(properties).includes(`"${name}":`));
  if (found !== undefined) throw unknown(`${found} of ${type}`);
}

const table: ResourceType = {
  async put(services, wanted, old) {
    refuseAny(wanted, "ResourcePolicy", "KMSMasterKeyId", "StreamSpecification", "GlobalSecondaryIndexes");
    const identity = named("TableName", (name) => arnOf("dynamodb", `table/${name}`))(services, wanted);
    const { KeySchema, AttributeDefinitions } = wanted.properties as Partial<CreateTableInput>;
    if (old?.ref !== identity.ref) {
      const TableName = identity.ref;
      await services.dynamodb.createTable({
        TableName,
        KeySchema,
        AttributeDefinitions,
        BillingMode: "PAY_PER_REQUEST",
      });
    } else if (!isDeepStrictEqual(KeySchema, old.properties.KeySchema)) throw unknown("how to change a table's keys");
    return identity;
  },
  remove: ({ dynamodb }, { ref }) => dynamodb.deleteTable({ TableName: ref }),
};

const queue: ResourceType = {
  async put({ sqs }, wanted, old) {
    refuseAny(wanted, "KmsMasterKeyId");
    const { FifoQueue, QueueName: given, Tags: _, ...rest } = wanted.properties;
    const QueueName = String(given ?? `${nameOf(wanted).slice(-75)}${FifoQueue ? ".fifo" : ""}`);
    const ref = `https://sqs.${REGION}.amazonaws.com/${ACCOUNT}/${QueueName}`;
    const Attributes = Object.fromEntries(
      Object.entries(rest).map(([name, value]) => [name, typeof value === "string" ? value : JSON.stringify(value)]),
    );
    if (old?.ref === ref) await sqs.setQueueAttributes({ QueueUrl: ref, Attributes });
    else
      await sqs.createQueue({
        QueueName,
        Attributes: { ...Attributes, ...(FifoQueue === true && { FifoQueue: "true" }) },
      });
    return { ref, attributes: { Arn: arnOf("sqs", QueueName), QueueName, QueueUrl: ref } };
  },
  remove: ({ sqs }, { ref }) => sqs.deleteQueue({ QueueUrl: ref }),
};

const lambdaFunction: ResourceType = {
  put(services, wanted, old) {
    refuseAny(wanted, "Layers", "VpcConfig");
    const { megabytes } = services.lambda.quotas;
    if (Number(wanted.properties.MemorySize) > megabytes) throw new Error(`MemorySize must be at most ${megabytes}`);
    const reserved = (resource?: Wanted): number => Number(resource?.properties.ReservedConcurrentExecutions ?? 0);
    const more = reserved(wanted) - reserved(old);
    if (more > 0 && services.lambda.unreserved - more < 100) throw new Error("100 executions must stay unreserved");
    return named("FunctionName", (name) => arnOf("lambda", `function:${name}`))(services, wanted);
  },
};

const role: ResourceType = {
  put(services, wanted) {
    refuseAny(wanted, "PermissionsBoundary");
    // The CDK's default role has this policy of AWS, which allows only to write logs.
    const other = [wanted.properties.ManagedPolicyArns ?? []]
      .flat()
      .find((arn) => !String(arn).endsWith(":policy/service-role/AWSLambdaBasicExecutionRole"));
    if (other !== undefined) throw unknown(`the policy ${other}`);
    return named("RoleName", (name) => `arn:aws:iam::${ACCOUNT}:role/${name}`)(services, wanted);
  },
};

const api: ResourceType = {
  put(_, wanted) {
    const ref = createHash("sha256").update(nameOf(wanted)).digest("hex").slice(0, 10);
    return { ref, attributes: { ApiId: ref, ApiEndpoint: `https://${ref}.execute-api.${REGION}.amazonaws.com` } };
  },
};

const secret: ResourceType = {
  put: (_, { properties }) => ({ ref: arnOf("secretsmanager", `secret:${properties.Name}-a1b2c3`), attributes: {} }),
};

export const resourceTypes: Readonly<Record<string, ResourceType>> = {
  "AWS::DynamoDB::Table": table,
  "AWS::DynamoDB::GlobalTable": table,
  "AWS::SQS::Queue": queue,
  "AWS::IAM::Role": role,
  "AWS::ApiGatewayV2::Api": api,
  "AWS::SecretsManager::Secret": secret,
  "AWS::Logs::LogGroup": { put: named("LogGroupName", (name) => arnOf("logs", `log-group:${name}:*`)) },
  "AWS::CloudWatch::Alarm": { put: named("AlarmName", (name) => arnOf("cloudwatch", `alarm:${name}`)) },
  [FUNCTION]: lambdaFunction,
  [RULE]: { put: named("Name", (name) => arnOf("events", `rule/${name}`)), start: startRule },
  [EVENT_SOURCE]: { start: startEventSource },
  // The services look these up in the state.
  [ROUTE]: {},
  "AWS::ApiGatewayV2::Integration": {},
  "AWS::ApiGatewayV2::Stage": {},
  "AWS::IAM::Policy": {},
  "AWS::IAM::ManagedPolicy": {},
  "AWS::SQS::QueuePolicy": {},
  "AWS::Lambda::Permission": {},
  "AWS::Lambda::EventInvokeConfig": {},
  // No call depends on it.
  "AWS::CloudWatch::Dashboard": {},
};
