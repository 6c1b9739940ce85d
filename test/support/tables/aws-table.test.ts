import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  BatchGetItemCommand,
  ConditionalCheckFailedException,
  DynamoDBClient,
  GetItemCommand,
  ProvisionedThroughputExceededException,
  PutItemCommand,
  QueryCommand,
  TransactionCanceledException,
  TransactionConflictException,
  TransactWriteItemsCommand,
} from "@aws-sdk/client-dynamodb";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { awsEnvironment } from "../../../local/storage/credentials.ts";
import { ensureTable } from "../../../local/storage/table.ts";
import { type Engine, startTableEngine } from "../servers/table-engine.ts";
import { AwsTable } from "./aws-table.ts";
import { type DynamodbProxy, startDynamodbProxy } from "./dynamodb-proxy.ts";

const TableName = "cairn";
let dataDir = "";
let engine: Engine | undefined;
let proxy: DynamodbProxy | undefined;
/** Two processes of a test. */
let one: DynamoDBClient;
let other: DynamoDBClient;

beforeAll(async () => {
  for (const [variable, value] of Object.entries(awsEnvironment({}, []))) {
    if (value === undefined) delete process.env[variable];
    else process.env[variable] = value;
  }
  dataDir = await mkdtemp(join(tmpdir(), "cairn-aws-"));
  engine = await startTableEngine(dataDir, false);
  await ensureTable(engine.endpoint, TableName);
});

beforeEach(async () => {
  await stopProxy();
  await restartWith(new AwsTable());
  return stopProxy;
});

afterAll(async () => {
  await engine?.stop();
  await rm(dataDir, { recursive: true, force: true });
});

const stopProxy = async () => {
  one?.destroy();
  other?.destroy();
  await proxy?.stop();
  proxy = undefined;
};

const restartWith = async (table: AwsTable) => {
  await stopProxy();
  proxy = await startDynamodbProxy(engine?.endpoint ?? "", table);
  // A refusal is to be seen here, not repeated.
  one = new DynamoDBClient({ endpoint: proxy.url, maxAttempts: 1 });
  other = new DynamoDBClient({ endpoint: proxy.url, maxAttempts: 1 });
};

const counts = () => {
  if (proxy?.aws === undefined) throw new Error("the proxy emulates nothing");
  return proxy.aws;
};

const keyOf = (pk: string, sk = "s") => ({ pk: { S: pk }, sk: { S: sk } });
const itemOf = (pk: string, bytes = 0) => ({ ...keyOf(pk), b: { B: new Uint8Array(bytes) } });
const put = (pk: string, bytes = 0) => new PutItemCommand({ TableName, Item: itemOf(pk, bytes) });
const puts = (...pks: string[]) =>
  new TransactWriteItemsCommand({ TransactItems: pks.map((pk) => ({ Put: { TableName, Item: itemOf(pk) } })) });
const check = (pk: string, beside: string) =>
  new TransactWriteItemsCommand({
    TransactItems: [
      { ConditionCheck: { TableName, Key: keyOf(pk), ConditionExpression: "attribute_not_exists(x)" } },
      { Put: { TableName, Item: itemOf(beside) } },
    ],
  });

const failureOf = (call: Promise<unknown>): Promise<unknown> =>
  call.then(
    () => undefined,
    (error: unknown) => error,
  );

describe("transactions", () => {
  // Long enough for a busy machine to be late.
  beforeEach(() => restartWith(new AwsTable(20)));

  it.each([
    ["writes", () => puts("a", "c")],
    ["checks", () => check("a", "c")],
  ])("one that %s an item of another one is cancelled, and says at which item", async (_, second) => {
    const running = one.send(check("a", "b"));
    const [, error] = await Promise.all([running, failureOf(other.send(second()))]);
    expect(error).toBeInstanceOf(TransactionCanceledException);
    const codes = (error as TransactionCanceledException).CancellationReasons?.map(({ Code }) => Code);
    expect(codes).toEqual(["TransactionConflict", "None"]);
    await other.send(second());
  });

  it("a plain write of an item in a transaction is refused, and one of another item is not", async () => {
    const [, refused, done] = await Promise.all([
      one.send(puts("a", "b")),
      failureOf(other.send(put("a"))),
      failureOf(other.send(put("c"))),
    ]);
    expect(refused).toBeInstanceOf(TransactionConflictException);
    expect(done).toBeUndefined();
  });

  it("conflicts with no read, and plain writes do not with each other", async () => {
    const query = new QueryCommand({
      TableName,
      KeyConditionExpression: "pk = :p",
      ExpressionAttributeValues: { ":p": { S: "a" } },
    });
    await Promise.all([
      one.send(puts("a", "b")),
      other.send(new GetItemCommand({ TableName, Key: keyOf("a") })),
      other.send(new BatchGetItemCommand({ RequestItems: { [TableName]: { Keys: [keyOf("a"), keyOf("b")] } } })),
      other.send(query),
      one.send(put("c")),
      other.send(put("c")),
    ]);
    expect(counts().conflicts).toBe(0);
  });
});

describe("the limits of a partition key", () => {
  let nowMs = 0;
  /** A hundredth of what AWS gives: 10 units of writes and 30 of reads a second. */
  const scarce = () => restartWith(new AwsTable(1, 100, () => nowMs));

  it("refuse writes past them, and only of that key, until time has passed", async () => {
    await scarce();
    await one.send(put("a", 20 * 1024));
    expect(await failureOf(one.send(put("a")))).toBeInstanceOf(ProvisionedThroughputExceededException);
    const error = await failureOf(other.send(puts("b", "a")));
    expect((error as TransactionCanceledException).CancellationReasons?.map(({ Code }) => Code)).toEqual([
      "None",
      "ThrottlingError",
    ]);
    await other.send(put("b"));
    nowMs += 1_000;
    expect(await failureOf(one.send(put("a")))).toBeInstanceOf(ProvisionedThroughputExceededException);
    nowMs += 1_000;
    await one.send(put("a"));
  });

  it("leave keys of a batch unread", async () => {
    await one.send(put("large", 300 * 1024));
    await scarce();
    const read = (...pks: string[]) =>
      one.send(new BatchGetItemCommand({ RequestItems: { [TableName]: { Keys: pks.map((pk) => keyOf(pk)) } } }));
    await one.send(new GetItemCommand({ TableName, Key: keyOf("large"), ConsistentRead: true }));
    const answer = await read("large", "small");
    expect(answer.UnprocessedKeys?.[TableName]?.Keys).toEqual([keyOf("large")]);
  });
});

describe("what is billed", () => {
  it("is a failed condition, by the larger of both items, and each item of a cancelled transaction twice", async () => {
    await one.send(put("a", 2_500));
    const before = counts().wru;
    const failing = { ConditionExpression: "attribute_not_exists(pk)" };
    const plain = await failureOf(one.send(new PutItemCommand({ TableName, Item: itemOf("a"), ...failing })));
    expect(plain).toBeInstanceOf(ConditionalCheckFailedException);
    expect(counts().wru - before).toBe(3);
    const TransactItems = [
      { Put: { TableName, Item: itemOf("a"), ...failing } },
      { Put: { TableName, Item: itemOf("b") } },
    ];
    await failureOf(one.send(new TransactWriteItemsCommand({ TransactItems })));
    expect(counts().wru - before).toBe(3 + 2 * (3 + 1));
  });
});

it("takes as long as AWS does, times a factor", async () => {
  const msOf = async (command: PutItemCommand | TransactWriteItemsCommand): Promise<number> => {
    const startMs = performance.now();
    await one.send(command as PutItemCommand);
    return performance.now() - startMs;
  };
  await restartWith(new AwsTable(10));
  expect(await msOf(put("a"))).toBeGreaterThan(45);
  expect(await msOf(puts("a"))).toBeGreaterThan(95);
});
