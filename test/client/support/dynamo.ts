import { tmpdir } from "node:os";
import { DynamoDB, type ScalarAttributeType } from "@aws-sdk/client-dynamodb";
import { unmarshall } from "@aws-sdk/util-dynamodb";
import { afterAll, beforeAll } from "vitest";
import { type Engine, startTableEngine } from "../../support/servers/table-engine.ts";

/** A DynamoDB API for an application's own tables. */
export function useDynamo() {
  let engine: Engine;
  beforeAll(async () => {
    engine = await startTableEngine(tmpdir(), false);
  });
  afterAll(() => engine.stop());
  const [region, key] = ["us-east-1", "local"];
  const client = () =>
    new DynamoDB({ endpoint: engine.endpoint, region, credentials: { accessKeyId: key, secretAccessKey: key } });
  return {
    client,
    get env() {
      return {
        AWS_ENDPOINT_URL_DYNAMODB: engine.endpoint,
        AWS_REGION: region,
        AWS_ACCESS_KEY_ID: key,
        AWS_SECRET_ACCESS_KEY: key,
      };
    },
    createTable: (TableName: string, keys: Readonly<Record<string, ScalarAttributeType>> = { id: "S" }) =>
      client().createTable({
        TableName,
        BillingMode: "PAY_PER_REQUEST",
        AttributeDefinitions: Object.entries(keys).map(([AttributeName, AttributeType]) => ({
          AttributeName,
          AttributeType,
        })),
        KeySchema: Object.keys(keys).map((AttributeName, at) => ({
          AttributeName,
          KeyType: at === 0 ? "HASH" : "RANGE",
        })),
      }),
    scan: async (TableName: string) =>
      ((await client().scan({ TableName, ConsistentRead: true })).Items ?? []).map((item) => unmarshall(item)),
  };
}
