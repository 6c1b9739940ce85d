// tags: nightly
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DeleteItemCommand, DescribeTableCommand, type DynamoDBClient, PutItemCommand } from "@aws-sdk/client-dynamodb";
import { marshall } from "@aws-sdk/util-dynamodb";
import type { DynamoDBStreamEvent } from "aws-lambda";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import type { Running } from "../../../local/shutdown.ts";
import { awsEnvironment } from "../../../local/storage/credentials.ts";
import { ensureTable } from "../../../local/storage/table.ts";
import { startFeeds } from "../../../local/triggers/feeds.ts";
import { StreamSource } from "../../../local/triggers/stream-source.ts";
import { tableClient } from "../../../shared/store/client.ts";
import { DynamoStore } from "../../../shared/store/dynamodb.ts";
import { imagesOf } from "../../../shared/store/stream.ts";
import {
  countedOn,
  expected,
  journalsOf,
  type Life,
  runLife,
  settingsLife,
  shown,
} from "../../broker/cluster/feeding.ts";
import { eventually } from "../../support/poll.ts";
import { startService } from "../../support/servers/service.ts";
import { type Engine, startTableEngine } from "../../support/servers/table-engine.ts";

const until = (isSo: () => boolean | Promise<boolean>): Promise<void> =>
  eventually(async () => expect(await isSo()).toBe(true), { everyMs: 10 });

let dataDir = "";
let engine: Engine;
let client: DynamoDBClient;

beforeEach(async () => {
  for (const [name, value] of Object.entries(awsEnvironment({}, [])))
    if (value !== undefined) process.env[name] = value;
  dataDir = await mkdtemp(join(tmpdir(), "cairn-stream-"));
  await start();
});
afterEach(async () => {
  client.destroy();
  await engine.stop();
  await rm(dataDir, { recursive: true, force: true });
});

const start = async (): Promise<void> => {
  engine = await startTableEngine(dataDir);
  client = tableClient(engine.endpoint);
};

const put = (item: object, table = "primary") =>
  client.send(new PutItemCommand({ TableName: table, Item: marshall(item) }));

/** A source in this process. It collects the changes; `fail` can make an invocation fail. */
const collecting = (fail: () => boolean = () => false) => {
  const events: DynamoDBStreamEvent[] = [];
  const log: string[] = [];
  const source = new StreamSource({
    endpoint: engine.endpoint,
    tableName: "primary",
    lambda: "stream/replicate",
    handler: (event) => {
      if (fail()) throw new Error("not now");
      events.push(JSON.parse(JSON.stringify(event)));
    },
    batchSize: 3,
    positionFile: join(dataDir, "position.json"),
    log: (line) => log.push(line),
  });
  const numbers = () => events.flatMap(({ Records }) => imagesOf(Records).map(({ n }) => n));
  return { source, events, log, numbers };
};

test("passes on the changes in order and in batches, like Lambda, and continues there after a restart", async () => {
  await ensureTable(engine.endpoint, "primary", { stream: true });
  const bytes = new Uint8Array([1, 2, 3]);
  for (let n = 0; n < 4; n++) await put({ pk: "p", sk: "s", n, b: bytes, l: [{ deep: bytes }] });
  await client.send(new DeleteItemCommand({ TableName: "primary", Key: marshall({ pk: "p", sk: "s" }) }));
  const first = collecting();
  await until(() => first.numbers().length === 4 && first.events.flatMap(({ Records }) => Records).length === 5);
  await first.source.stop();
  expect(first.numbers()).toEqual([0, 1, 2, 3]);
  expect(first.events.every(({ Records }) => Records.length <= 3)).toBe(true);
  const records = first.events.flatMap(({ Records }) => Records);
  expect(records.map(({ eventName }) => eventName)).toEqual(["INSERT", "MODIFY", "MODIFY", "MODIFY", "REMOVE"]);
  expect(records[0]).toMatchObject({ dynamodb: { NewImage: { b: { B: "AQID" } } } });
  expect(imagesOf(records)[0]).toEqual({ pk: "p", sk: "s", n: 0, b: bytes, l: [{ deep: bytes }] });

  await put({ pk: "p", sk: "s", n: 5 });
  const second = collecting();
  await put({ pk: "p", sk: "s", n: 6 });
  await until(() => second.numbers().length === 2);
  await second.source.stop();
  expect(second.numbers()).toEqual([5, 6]);
});

test("retries a failed batch before it continues, and logs that once", async () => {
  await ensureTable(engine.endpoint, "primary", { stream: true });
  for (let n = 0; n < 5; n++) await put({ pk: "p", sk: "s", n });
  let failures = 3;
  const { source, log, numbers } = collecting(() => failures-- > 0);
  await until(() => numbers().length === 5);
  await source.stop();
  expect(numbers()).toEqual([0, 1, 2, 3, 4]);
  expect(log).toEqual(["stream/replicate is behind: not now"]);
});

test("waits until the stream exists; enabling it twice keeps the first one", async () => {
  await ensureTable(engine.endpoint, "primary");
  const { source, log, numbers } = collecting();
  await until(() => log.length > 0);
  expect(log).toEqual(["stream/replicate is behind: the table primary has no stream"]);
  const arn = async () =>
    (await client.send(new DescribeTableCommand({ TableName: "primary" }))).Table?.LatestStreamArn;
  await ensureTable(engine.endpoint, "primary", { stream: true });
  const before = await arn();
  await ensureTable(engine.endpoint, "primary", { stream: true });
  expect(await arn()).toBe(before);
  await put({ pk: "p", sk: "s", n: 1 });
  await until(() => numbers().length === 1);
  await source.stop();
});

const lives = (): readonly Life[] => [
  runLife(3, [1, 1], true),
  runLife(2, [1], false),
  settingsLife(3),
  settingsLife(4),
];

/** Like the primary's records, except that deleted ones stay. */
const write = async (all: readonly Life[]): Promise<void> => {
  for (const life of all) for (const item of [...journalsOf(life), ...life.images]) await put(item);
};

test("two feeds update two replicas, also after they and the engine were restarted", async () => {
  await ensureTable(engine.endpoint, "primary", { stream: true });
  const replicas = ["first", "second"].map((tableName) => ({ tableName, endpoint: undefined }));
  for (const { tableName } of replicas) await ensureTable(engine.endpoint, tableName);
  const feeding = (): Running =>
    startFeeds({ replicas, tableName: "primary", dynamodbEndpoint: engine.endpoint, dataDir });
  let feeds = feeding();
  onTestFinished(() => feeds.stop());
  const all: Life[] = [];
  const expectFed = async () => {
    for (const { tableName } of replicas) {
      const replica = new DynamoStore(client, tableName);
      await eventually(
        async () => {
          for (const life of all) expect(await shown(replica, life)).toEqual(expected(life));
        },
        { everyMs: 100 },
      );
      expect(await countedOn(replica)).toBe(all.reduce((sum, { changes }) => sum + changes, 0));
    }
  };
  const more = async () => {
    const next = lives();
    all.push(...next);
    await write(next);
  };
  await more();
  await expectFed();
  const writing = more();
  await feeds.stop();
  feeds = feeding();
  await writing;
  await expectFed();

  await feeds.stop();
  await more();
  client.destroy();
  await engine.stop();
  await start();
  feeds = feeding();
  await more();
  await expectFed();
});

test("npm start creates and updates the replicas, also after a kill -9", async () => {
  const env = {
    CAIRN_REPLICAS: "copy",
    CAIRN_SCHEDULE_SECONDS: "0",
    DYNAMODB_ENDPOINT: engine.endpoint,
    SQS_ENDPOINT: undefined,
  };
  for (const queue of ["first", "second"]) {
    const service = await startService({ dataDir: join(dataDir, "service"), env });
    onTestFinished(() => service.kill9());
    await fetch(`${service.baseUrl}/queues/${queue}`, {
      method: "PUT",
      body: "{}",
      headers: { "content-type": "application/json" },
    });
    const replica = new DynamoStore(client, "copy");
    await until(async () => (await replica.read({ pk: `QUEUE#${queue}`, sk: "SETTINGS" })) !== undefined);
    await service.kill9();
  }
});
