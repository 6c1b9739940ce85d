/** The function that `CairnRecovery` deploys for a table. It runs in the application's stack, as an ordinary client. */
import { DynamoDBClient } from "@aws-sdk/client-dynamodb";
import { withDynamo } from "../client/src/dynamodb.ts";
import { Cairn } from "../client/src/index.ts";

const { TABLE: table = "", KEY, TTL_ATTRIBUTE, PREFIX } = process.env;

const db = await withDynamo(new Cairn(), new DynamoDBClient(), {
  table,
  recoverEverySeconds: 0,
  ...(KEY && { key: (gtrid: string) => JSON.parse(KEY.replaceAll("{gtrid}", gtrid)) }),
  ...(TTL_ATTRIBUTE && { ttlAttribute: TTL_ATTRIBUTE }),
  ...(PREFIX && { prefix: PREFIX }),
});

export const handler = db.recoveryHandler;
