import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { describe, expect, it } from "vitest";
import { awsEnvironment, setEnvironment } from "../../local/storage/credentials.ts";
import { QueueGrower } from "../../shared/broker/queues/grow.ts";
import { getQueue, listQueues } from "../../shared/broker/queues/queues.ts";
import { partitionsOf, type Queue, type QueueSettings } from "../../shared/domain/queue.ts";
import { batchPk, counterKey, settingsKey } from "../../shared/records/keys.ts";
import { countSettled } from "../../shared/records/queue.ts";
import type { Key } from "../../shared/records/write.ts";
import { tableClient, takeTroubles } from "../../shared/store/client.ts";
import { DynamoStore } from "../../shared/store/dynamodb.ts";
import { answered } from "../support/branches.ts";
import { declared } from "../support/messages.ts";
import { useTable } from "../support/table.ts";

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
  it("is noticed with its key, although the SDK repeats it", async () => {
    let requests = 0;
    const server = createServer(async (request, response) => {
      const chunks = await request.toArray();
      const { TransactItems } = JSON.parse(Buffer.concat(chunks).toString());
      requests += 1;
      const error =
        TransactItems === undefined ? "ProvisionedThroughputExceededException" : "TransactionCanceledException";
      const CancellationReasons = [{ Code: "None" }, { Code: "ThrottlingError" }];
      response.statusCode = requests % 2 === 1 ? 400 : 200;
      response.end(JSON.stringify(requests % 2 === 1 ? { __type: `x#${error}`, CancellationReasons } : {}));
    });
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    setEnvironment(awsEnvironment(process.env, [endpoint]));
    const client = tableClient(endpoint);
    const store = new DynamoStore(client, "t");
    const put = (pk: string) => ({ kind: "put", key: { pk, sk: "s" }, item: {}, require: [] }) as const;
    try {
      await store.read({ pk: "read", sk: "s" });
      await store.query({ pk: "query", from: "a", to: "b" });
      await store.commit([put("put")]);
      await store.commit([put("a"), put("b")]);
      await store.incrementCounter({
        kind: "update",
        key: { pk: "add", sk: "s" },
        change: { add: [[["n"], 1]] },
        require: [],
      });
      const { throttled, retries } = takeTroubles(client);
      expect(throttled.map(({ pk, sk }) => `${pk}/${sk}`)).toEqual(["read/s", "query/", "put/s", "b/s", "add/s"]);
      expect(retries).toBe(4);
      expect(takeTroubles(client)).toEqual({ throttled: [], retries: 0 });
    } finally {
      client.destroy();
      server.closeAllConnections();
      server.close();
    }
  });
});
