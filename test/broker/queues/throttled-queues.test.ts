import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { awsEnvironment, setEnvironment } from "../../../local/storage/credentials.ts";
import { QueueGrower } from "../../../shared/broker/queues/grow.ts";
import { listQueues } from "../../../shared/broker/queues/inspect/list.ts";
import { getQueue } from "../../../shared/broker/queues/inspect/statistics.ts";
import { partitionsOf, type Queue, type QueueSettings } from "../../../shared/domain/queue.ts";
import { batchPk, counterKey, settingsKey } from "../../../shared/records/keys.ts";
import { countSettled } from "../../../shared/records/queue.ts";
import { type Key, update } from "../../../shared/records/write.ts";
import { tableClient, takeTroubles } from "../../../shared/store/client.ts";
import { DynamoStore } from "../../../shared/store/dynamodb.ts";
import { Backoff } from "../../../shared/store/port.ts";
import { answered } from "../../support/steps/branches.ts";
import { declared } from "../../support/steps/messages.ts";
import { useTable } from "../../support/tables/table.ts";

const table = useTable();

const current = async (queue: Queue): Promise<Queue> => answered(await getQueue(table.call(), queue.name)).queue;

/** Counts changes on the newest partitions of the queue, as settles do. */
const work = async (queue: Queue, changes: number, busy = queue.settings.partitions): Promise<void> => {
  for (const partition of partitionsOf(queue).slice(-queue.settings.partitions).slice(0, busy)) {
    await table.call().store.incrementCounter(countSettled(partition, changes, 0));
  }
};

/** A process notices that requests with this key were throttled, at the beginning and the end of some seconds. */
const throttle = async (key: Key, seconds: number, during: () => Promise<void>): Promise<void> => {
  await new QueueGrower().grow(table.call(), [key]);
  await during();
  table.wait(seconds * 1000);
  await Promise.all([0, 1].map(() => new QueueGrower().grow(table.call(), [key])));
};

describe("a queue that is throttled", () => {
  it.each([
    ["counter", (queue: Queue) => partitionsOf(queue).map(counterKey).at(-1)],
    [
      "messages",
      (queue: Queue) =>
        partitionsOf(queue)
          .map((p) => ({ pk: batchPk(p), sk: "" }))
          .at(-1),
    ],
  ])("at the key of its %s gets four times as many partitions, as long as it is busy", async (_, keyOf) => {
    const queue = await declared(table.call());
    const found = [];
    for (let i = 0; i < 5; i++) {
      const now = await current(queue);
      found.push(now.settings.partitions);
      await throttle(keyOf(now) ?? settingsKey(""), 5, () => work(now, 30));
    }
    expect(found).toEqual([1, 4, 16, 64, 64]);
    const { queues } = await listQueues(table.call(), { prefix: queue.name, limit: 1 });
    expect(table.call().now() - (queues[0]?.queue.throttledAtMs ?? 0)).toBeLessThan(60_000);
  });

  it.each<[string, Partial<QueueSettings>, number, (queue: Queue) => Promise<void>]>([
    ["for a moment", {}, 1, (queue) => work(queue, 30)],
    ["twice in an hour", {}, 3600, (queue) => work(queue, 100_000)],
    ["because of another queue", {}, 5, (queue) => work(queue, 20)],
    ["by few sessions", { partitions: 5 }, 5, (queue) => work(queue, 10_000, 2)],
    ["and has a limit", { maxMessages: 10 }, 5, (queue) => work(queue, 10_000)],
  ])("%s stays as it is", async (_, settings, seconds, during) => {
    const queue = await declared(table.call(), settings);
    const [partition] = partitionsOf(queue);
    await throttle(counterKey(partition ?? { ...queue, partition: 0 }), seconds, () => during(queue));
    expect((await current(queue)).settings).toEqual(queue.settings);
  });
});

describe("a throttled request", () => {
  const key = (pk: string): Key => ({ pk, sk: "s" });
  const put = (pk: string) => ({ kind: "put", key: key(pk), item: {}, require: [] }) as const;
  const cancelled = {
    __type: "x#TransactionCanceledException",
    CancellationReasons: [{ Code: "None" }, { Code: "ThrottlingError" }],
  };

  /** Each call gets the given response first, and succeeds when it is repeated. Returns the troubles of the call. */
  const throttlingTable = async () => {
    const responses: object[] = [];
    const server = createServer(async (request, response) => {
      await request.toArray();
      const body = responses.shift() ?? {};
      response.statusCode = "__type" in body ? 400 : 200;
      response.end(JSON.stringify(body));
    });
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    setEnvironment(awsEnvironment(process.env, [endpoint]));
    const client = tableClient(endpoint);
    const noPauses = vi.spyOn(Math, "random").mockReturnValue(0);
    onTestFinished(() => {
      noPauses.mockRestore();
      client.destroy();
      server.closeAllConnections();
      server.close();
    });
    return async (first: object, call: (store: DynamoStore) => Promise<unknown>, ...later: object[]) => {
      responses.push(first, ...later);
      await call(new DynamoStore(client, "t"));
      return takeTroubles(client);
    };
  };

  const calls: readonly (readonly [(store: DynamoStore) => Promise<unknown>, readonly Key[]])[] = [
    [(store) => store.read(key("a")), [key("a")]],
    [(store) => store.readAll([key("a"), key("b")]), [key("a"), key("b")]],
    [(store) => store.query({ pk: "a", from: "a", to: "b" }), [{ pk: "a", sk: "" }]],
    [(store) => store.commit([put("a")]), [key("a")]],
    [(store) => store.commit([put("a"), put("b")]), [key("a"), key("b")]],
    [(store) => store.incrementCounter(update(key("a"), { add: [[["n"], 1]] })), [key("a")]],
  ];

  it.each([
    ["ThrottlingException", "throttlingReasons", "TableWriteKeyRangeThroughputExceeded", true],
    ["ProvisionedThroughputExceededException", "ThrottlingReasons", "TableReadKeyRangeThroughputExceeded", true],
    ["ThrottlingException", "throttlingReasons", "TableWriteMaxOnDemandThroughputExceeded", false],
    ["ProvisionedThroughputExceededException", "ThrottlingReasons", "TableWriteProvisionedThroughputExceeded", false],
    ["RequestLimitExceeded", "ThrottlingReasons", "TableWriteAccountLimitExceeded", false],
  ])("is counted, although the SDK repeats it: %s, %s %s; hot key: %s", async (type, field, reason, isHot) => {
    const troublesOf = await throttlingTable();
    for (const [call, keys] of calls) {
      const troubles = await troublesOf({ __type: `x#${type}`, [field]: [{ reason }] }, call);
      expect(troubles).toEqual({ throttles: 1, throttled: isHot ? keys : [], retries: 1 });
    }
    // These two name no limit, so the last known one applies.
    const partly = { throttles: 1, throttled: isHot ? [key("b")] : [], retries: 0 };
    expect(await troublesOf(cancelled, (store) => store.commit([put("a"), put("b")]))).toEqual(partly);
    const UnprocessedKeys = { t: { Keys: [{ pk: { S: "b" }, sk: { S: "s" } }] } };
    expect(await troublesOf({ UnprocessedKeys }, (store) => store.readAll([key("a"), key("b")]))).toEqual(partly);
  });

  it.each([
    ["1 MB of one partition key", ["a", "a", "a"], 340_000, false],
    ["1 MB of several partition keys", ["a", "b", "c", "d"], 250_000, false],
    ["too much for a further record of 400 KB", ["a", "a"], 330_000, false],
    ["room for any record", ["a", "a"], 250_000, true],
  ])("is told from a partial answer of BatchGetItem that has %s", async (_, partitions, bytes, isThrottled) => {
    const troublesOf = await throttlingTable();
    const pauses = vi.spyOn(Backoff.prototype, "wait");
    onTestFinished(() => pauses.mockRestore());
    const body = { B: Buffer.alloc(bytes).toString("base64") };
    const items = partitions.map((pk, i) => ({ pk: { S: pk }, sk: { S: String(i) }, body }));
    const UnprocessedKeys = { t: { Keys: [{ pk: { S: "a" }, sk: { S: "s" } }] } };
    const keys = [...partitions.map((pk, i) => ({ pk, sk: String(i) })), key("a")];

    const rest = { Responses: { t: UnprocessedKeys.t.Keys } };
    const readAll = async (store: DynamoStore) => expect(await store.readAll(keys)).toMatchObject(keys);
    const troubles = await troublesOf({ Responses: { t: items }, UnprocessedKeys }, readAll, rest);

    expect(troubles).toEqual({ throttles: Number(isThrottled), throttled: isThrottled ? [key("a")] : [], retries: 0 });
    expect(pauses).toHaveBeenCalledTimes(Number(isThrottled));
  });
});
