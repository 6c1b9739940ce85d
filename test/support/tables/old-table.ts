/** Tables that an older version wrote: `test/support/fixtures/README.md` says how they were made. */
import { deflateRawSync, inflateRawSync } from "node:zlib";
import { BatchWriteItemCommand, type DynamoDBClient, UpdateTimeToLiveCommand } from "@aws-sdk/client-dynamodb";
import { marshall } from "@aws-sdk/util-dynamodb";
import { awsEnvironment, setEnvironment } from "../../../local/storage/credentials.ts";
import { ensureTable } from "../../../local/storage/table.ts";
import { tableClient } from "../../../shared/store/client.ts";
import type { InProcess, InProcessService } from "../in-process.ts";
import type { Queued } from "../queues.ts";

type Stored = string | number | boolean | null | readonly Stored[] | { readonly [name: string]: Stored };

export interface StoredItem {
  readonly [attribute: string]: Stored;
}

/** What `test/support/fixtures/table-<commit>.json` holds. */
export interface OldTable {
  readonly writtenAt: string;
  readonly storeId: string;
  readonly changeCounter: string;
  /** By session. */
  readonly epochs: Readonly<Record<string, number>>;
  /** Delivery ids that the old version gave to consumers. */
  readonly deliveries: Readonly<Record<string, string>>;
  /** Messages that the old version left in the command queue. */
  readonly queued: readonly Queued[];
  readonly items: readonly StoredItem[];
}

const BATCH = 25;

/** Puts the items into a new table and starts a process on it, at the time of writing. */
export const serveOldTable = async (
  service: InProcessService,
  { writtenAt, items }: { readonly writtenAt: string; readonly items: readonly StoredItem[] },
): Promise<InProcess> => {
  const table = await service.newTable();
  await keepItems(service.table, table);
  await putItems(service.table, table, items);
  service.wait(Date.parse(writtenAt) - service.now());
  const process = await service.process("new");
  await process.restart(table);
  return process;
};

/** Creates a table with the items. */
export const fillTable = async (endpoint: string, table: string, items: readonly StoredItem[]): Promise<void> => {
  setEnvironment(awsEnvironment(process.env, []));
  await ensureTable(endpoint, table);
  const client = tableClient(endpoint);
  await keepItems(client, table);
  await putItems(client, table, items);
};

/** The engine would expire the items by the real clock. */
const keepItems = async (client: DynamoDBClient, TableName: string): Promise<void> => {
  const TimeToLiveSpecification = { AttributeName: "ttl", Enabled: false };
  await client.send(new UpdateTimeToLiveCommand({ TableName, TimeToLiveSpecification }));
};

export const putItems = async (client: DynamoDBClient, table: string, items: readonly StoredItem[]): Promise<void> => {
  for (let at = 0; at < items.length; at += BATCH) {
    const requests = items
      .slice(at, at + BATCH)
      .map((item) => ({ PutRequest: { Item: marshall(fromStored(item) as Record<string, unknown>) } }));
    await client.send(new BatchWriteItemCommand({ RequestItems: { [table]: requests } }));
  }
};

/** Binary values are `{"base64"}`, or `{"deflated"}` where that is shorter. */
export const toStored = (value: unknown): Stored => {
  if (value === null || typeof value !== "object") return value as Stored;
  if (Array.isArray(value)) return value.map(toStored);
  if (!(value instanceof Uint8Array)) {
    return Object.fromEntries(Object.entries(value).map(([name, inner]) => [name, toStored(inner)]));
  }
  const deflated = deflateRawSync(value);
  return deflated.length < value.length
    ? { deflated: deflated.toString("base64") }
    : { base64: Buffer.from(value).toString("base64") };
};

export const fromStored = (stored: Stored): unknown => {
  if (stored === null || typeof stored !== "object") return stored;
  if (Array.isArray(stored)) return stored.map(fromStored);
  const { base64, deflated, ...rest } = stored as { readonly [name: string]: Stored };
  if (typeof base64 === "string") return Buffer.from(base64, "base64");
  if (typeof deflated === "string") return inflateRawSync(Buffer.from(deflated, "base64"));
  return Object.fromEntries(Object.entries(rest).map(([name, value]) => [name, fromStored(value)]));
};
