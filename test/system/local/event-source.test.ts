// tags: nightly
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SendMessageBatchCommand, SQSClient } from "@aws-sdk/client-sqs";
import type { Context as LambdaContext, SQSEvent, SQSRecord } from "aws-lambda";
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from "vitest";
import type { Context } from "../../../local/handlers.ts";
import type { Running } from "../../../local/shutdown.ts";
import { StartFailure } from "../../../local/start-failure.ts";
import { awsEnvironment } from "../../../local/storage/credentials.ts";
import { ensureQueues, type LocalQueues } from "../../../local/storage/queues.ts";
import { startEventSources } from "../../../local/triggers/event-source.ts";
import { failedMessages } from "../../../local/triggers/queue-event.ts";
import { sqsSources } from "../../../local/triggers/sqs-source.ts";
import { queued } from "../../../shared/edge/triggers.ts";
import { consumers } from "../../../shared/resources.ts";
import type { ReceivedFrom } from "../../../shared/transport/port.ts";
import { commandQueueClient, SqsCommandQueue } from "../../../shared/transport/sqs.ts";
import { freePort } from "../../support/servers/free-port.ts";
import { type SharedEngines, startEngines } from "../../support/servers/service.ts";

let dataDir = "";
let engines: SharedEngines | undefined;
let client: SQSClient | undefined;
let sources: Running | undefined;
let queues: LocalQueues;
let tables = 0;

const start = async (): Promise<void> => {
  engines = await startEngines({ dataDir });
  client = new SQSClient({ endpoint: engines.sqsEndpoint });
};
beforeAll(async () => {
  for (const [name, value] of Object.entries(awsEnvironment({}, [])))
    if (value !== undefined) process.env[name] = value;
  dataDir = await mkdtemp(join(tmpdir(), "cairn-events-"));
  await start();
});
afterEach(async () => {
  await sources?.stop();
  sources = undefined;
  vi.restoreAllMocks();
});
afterAll(async () => {
  client?.destroy();
  await engines?.stop();
  await rm(dataDir, { recursive: true, force: true });
});

const endpoint = (): string => engines?.sqsEndpoint ?? "";

/** Queues without messages. */
const freshQueues = async (): Promise<void> => {
  tables += 1;
  queues = await ensureQueues(endpoint(), `events-${tables}`);
};

/** Sends bodies, each as `group:text`. */
const send = async (...bodies: string[]): Promise<void> => {
  const Entries = bodies.map((body, at) => ({
    Id: String(at),
    MessageBody: body,
    MessageGroupId: body.split(":")[0],
    MessageDeduplicationId: `${tables}-${body}`,
  }));
  const answer = await client?.send(new SendMessageBatchCommand({ QueueUrl: queues.commands.url, Entries }));
  expect(answer?.Successful).toHaveLength(bodies.length);
};

/** `consume` gets each record of the command queue and returns whether it failed. */
const consumeWith = async (
  consume: (records: readonly SQSRecord[], context: Context) => unknown,
  log: (line: string) => void = () => {},
): Promise<void> => {
  sources = await startEventSources({
    consumers,
    queues: sqsSources(endpoint(), queues),
    log,
    loadHandler: async (lambda) => (event, context) =>
      lambda === "worker/commands" ? consume((event as SQSEvent).Records, context) : undefined,
  });
};

const undone = (records: readonly SQSRecord[]) => ({
  batchItemFailures: records.map(({ messageId }) => ({ itemIdentifier: messageId })),
});

describe("an event source", () => {
  test("passes on each message once, in the order of its group, in an event like Lambda's", async () => {
    await freshQueues();
    const seen: SQSRecord[] = [];
    let context: Context | undefined;
    await consumeWith((records, given) => {
      seen.push(...records);
      context = given;
    });
    await send("a:1", "a:2", "b:1", "a:3", "b:2");
    await expect.poll(() => seen.length).toBe(5);
    const bodiesOf = (group: string) =>
      seen.filter(({ attributes }) => attributes.MessageGroupId === group).map(({ body }) => body);
    expect(bodiesOf("a")).toEqual(["a:1", "a:2", "a:3"]);
    expect(bodiesOf("b")).toEqual(["b:1", "b:2"]);
    expect(seen[0]).toMatchObject({
      messageId: expect.any(String),
      receiptHandle: expect.any(String),
      attributes: {
        ApproximateReceiveCount: "1",
        MessageGroupId: expect.any(String),
        MessageDeduplicationId: expect.any(String),
        SequenceNumber: expect.any(String),
        SentTimestamp: expect.stringMatching(/^\d+$/),
      },
      eventSourceARN: queues.commands.arn,
    });
    expect(context?.functionName).toBe("cairn-worker-commands");
    expect(context?.getRemainingTimeInMillis()).toBeLessThanOrEqual(30_000);
  });

  test("deletes completed messages, and delivers none after a failed one of its group", async () => {
    await freshQueues();
    const seen: string[] = [];
    await send("a:1", "a:2", "b:1", "b:2");
    await consumeWith((records) => {
      seen.push(...records.map(({ body }) => body));
      return undone(records.filter(({ body }) => body === "a:1"));
    });
    await expect.poll(() => seen.length).toBe(3);
    await send("c:1");
    await expect.poll(() => seen.length).toBe(4);
    expect(seen.toSorted()).toEqual(["a:1", "b:1", "b:2", "c:1"]);
  });

  test("treats a batch as failed if the function throws, logs one line and continues", async () => {
    await freshQueues();
    const lines: string[] = [];
    const seen: string[] = [];
    const consume = (records: readonly SQSRecord[]) => {
      seen.push(...records.map(({ body }) => body));
      if (seen.length === 1) throw new Error("first\nsecond");
    };
    await consumeWith(consume, (line) => lines.push(line));
    await send("a:1");
    await expect.poll(() => lines.length).toBe(1);
    await send("a:2", "b:1");
    await expect.poll(() => seen).toEqual(["a:1", "b:1"]);
    expect(lines).toEqual([expect.stringMatching(/^worker\/commands failed, request \S+: first second$/)]);
  });

  test("soon receives the messages of a crashed invocation again, before the rest of their group", async () => {
    await freshQueues();
    await send('"a:1"', '"a:2"', '"b:1"');
    const sqs = commandQueueClient(endpoint());
    const seen: string[] = [];
    const handler = queued(
      () => {
        const queue = new SqsCommandQueue(sqs, queues.commands.url);
        // 1 s instead of the 35 s that it requests; the queue's own timeout is 180 s.
        const redeliverAfter = (message: ReceivedFrom, seconds: number) => queue.redeliverAfter(message, seconds / 35);
        return { commandQueue: { redeliverAfter }, receipt: { wru: 0, rru: 0 }, drain: () => queue.drain() };
      },
      async (_context, [message]) => {
        seen.push(String(message?.body));
        if (seen.length === 1) throw new Error("as good as a crash");
        return 1;
      },
    );
    vi.spyOn(console, "error").mockImplementation(() => {});
    sources = await startEventSources({
      consumers,
      queues: sqsSources(endpoint(), queues),
      loadHandler: async () => (event, context) => handler(event as SQSEvent, context as LambdaContext),
    });

    await expect.poll(() => seen).toHaveLength(4);
    expect(seen.filter((body) => body.startsWith("a"))).toEqual(["a:1", "a:1", "a:2"]);
    sqs.destroy();
  });

  test("is not delayed by a slow group", async () => {
    await freshQueues();
    const seen: string[] = [];
    const [begun, held] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    await consumeWith(async (records) => {
      if (records.some(({ body }) => body.startsWith("slow"))) {
        begun.resolve();
        await held.promise;
      }
      seen.push(...records.map(({ body }) => body));
    });
    await send("slow:1", "slow:2");
    await begun.promise;
    await send("fast:1", "fast:2");
    await expect.poll(() => seen).toEqual(["fast:1", "fast:2"]);
    held.resolve();
    await expect.poll(() => seen.slice(2)).toEqual(["slow:1", "slow:2"]);
  });

  test("waits for running invocations before it stops, and leaves the rest in the queue", async () => {
    await freshQueues();
    const seen: string[] = [];
    const begun = Promise.withResolvers<void>();
    await consumeWith(async (records) => {
      begun.resolve();
      await new Promise((resolve) => setTimeout(resolve, 200));
      seen.push(...records.map(({ body }) => body));
    });
    await send("a:1", "a:2");
    await begun.promise;
    await sources?.stop();
    expect(seen).toEqual(["a:1"]);
    await consumeWith((records) => {
      seen.push(...records.map(({ body }) => body));
    });
    await expect.poll(() => seen).toEqual(["a:1", "a:2"]);
  });

  test("receives every acknowledged message after kill -9 of the engine, in order", async () => {
    await freshQueues();
    const numbers = Array.from({ length: 50 }, (_, at) => at);
    for (let from = 0; from < 50; from += 10) {
      await send(...numbers.slice(from, from + 10).map((at) => `${at % 3}:${at}`));
    }
    await engines?.kill9();
    client?.destroy();
    await start();
    queues = await ensureQueues(endpoint(), `events-${tables}`);
    const seen: string[] = [];
    await consumeWith((records) => {
      seen.push(...records.map(({ body }) => body));
    });
    // The engine writes to the disk several times for each message.
    await expect.poll(() => seen.length, { timeout: 60_000 }).toBe(50);
    for (const group of ["0", "1", "2"]) {
      const bodies = seen.filter((body) => body.startsWith(`${group}:`));
      expect(bodies).toEqual(numbers.filter((at) => String(at % 3) === group).map((at) => `${group}:${at}`));
    }
  });
});

describe("the messages that a function reports as failed", () => {
  const messages = [{ MessageId: "1" }, { MessageId: "2" }];
  const failures = (...ids: unknown[]) => ({ batchItemFailures: ids.map((itemIdentifier) => ({ itemIdentifier })) });

  test.each([
    ["nothing without an answer", undefined, []],
    ["nothing by an empty answer", {}, []],
    ["nothing by an empty list", failures(), []],
    ["what it names", failures("2"), ["2"]],
    ["all, if it names what it was not given", failures("2", "3"), ["1", "2"]],
    ["all, if it names nothing where a name should be", failures(undefined), ["1", "2"]],
    ["all, if its answer is no list", { batchItemFailures: "2" }, ["1", "2"]],
  ] as const)("is %s", (_case, result, expected) => {
    expect(failedMessages(messages, result).map(({ MessageId }) => MessageId)).toEqual(expected);
  });
});

describe("the queues", () => {
  test("are found again, and separate for each table", async () => {
    const [first, again] = [await ensureQueues(endpoint(), "one"), await ensureQueues(endpoint(), "one")];
    const other = await ensureQueues(endpoint(), "o.ne");

    expect(again).toEqual(first);
    expect(new Set([first, other].flatMap((each) => [each.commands.url, each["failed-commands"].url])).size).toBe(4);
    expect(other.commands.url).toMatch(/\/o_ne-[0-9a-f]{8}-commands\.fifo$/);
  });

  test("that cannot be reached make the start fail", async () => {
    await expect(ensureQueues(`http://127.0.0.1:${await freePort()}`, "one")).rejects.toThrow(StartFailure);
  });
});
