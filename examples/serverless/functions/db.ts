import { DynamoDBClient } from "@aws-sdk/client-dynamodb";
import { Cairn } from "cairn-client";
import { withDynamo } from "cairn-client/dynamodb";

export const db = await withDynamo(new Cairn(), new DynamoDBClient(), { table: process.env.TABLE ?? "shop" });
