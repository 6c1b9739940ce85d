import type { SQSClient } from "@aws-sdk/client-sqs";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { awsEnvironment } from "../../../local/storage/credentials.ts";
import { SQS_BATCH_BYTES, SQS_MESSAGE_BYTES } from "../../../shared/domain/limits.ts";
import { commandQueueClient, SqsCommandQueue } from "../../../shared/transport/sqs.ts";
import { unique } from "../../support/names.ts";
import { SqsQueues } from "../../support/queues.ts";
import { startQueueEngine } from "../../support/servers/queue-engine.ts";
import type { Engine } from "../../support/servers/table-engine.ts";

interface Batch {
  readonly Entries: readonly { readonly Id: string; readonly MessageBody: string; readonly MessageGroupId: string }[];
}

/** Runs for each attempt of a call. `bodies` are those of its batch. */
type Around = (bodies: readonly string[], send: () => Promise<object>) => Promise<object>;

let engine: Engine | undefined;
let queues: SqsQueues;
let client: SQSClient;
let around: Around | undefined;
let table = "";
let queue: SqsCommandQueue;
const batches: string[][] = [];

beforeAll(async () => {
  for (const [name, value] of Object.entries(awsEnvironment({}, [])))
    if (value !== undefined) process.env[name] = value;
  engine = await startQueueEngine();
  queues = new SqsQueues(engine.endpoint);
  client = commandQueueClient(engine.endpoint);
  client.middlewareStack.add(
    (next) => async (args) => {
      if (!("Entries" in args.input)) return next(args);
      const bodies = (args.input as Batch).Entries.map(({ MessageBody }) => JSON.parse(MessageBody) as string);
      batches.push(bodies);
      const send = () => next(args);
      return around === undefined ? send() : ((await around(bodies, send)) as Awaited<ReturnType<typeof send>>);
    },
    { step: "finalizeRequest", priority: "low", name: "around" },
  );
});
beforeEach(async () => {
  table = unique("table");
  queue = new SqsCommandQueue(client, (await queues.of(table)).commands.url);
  batches.length = 0;
});
afterEach(() => {
  around = undefined;
});
afterAll(async () => {
  client.destroy();
  queues.destroy();
  await engine?.stop();
});

/** One message for each body. The first letter is its group. */
const messages = (...bodies: readonly string[]) =>
  bodies.map((body) => ({ group: body.charAt(0), id: `id of ${body}`, body: JSON.stringify(body) }));

/** The contents of the queue, by group. */
const held = async (): Promise<readonly string[]> => {
  const all = (await queues.drain(table)).map(({ body }) => JSON.parse(body) as string);
  return all.toSorted((a, b) => (a.charAt(0) < b.charAt(0) ? -1 : a.charAt(0) > b.charAt(0) ? 1 : 0));
};

const failed = (bodies: readonly string[], of: (body: string) => boolean, entry: object) => ({
  Successful: [],
  Failed: bodies.flatMap((body, at) => (of(body) ? [{ Id: String(at), ...entry }] : [])),
  $metadata: {},
});

describe("sending to the command queue", () => {
  test("sends all messages, and keeps the order of each group", async () => {
    const bodies = Array.from({ length: 40 }, (_, at) => `${"abc".charAt(at % 3)}${at}`);
    await queue.send(messages(...bodies));

    expect(await held()).toEqual(["a", "b", "c"].flatMap((group) => bodies.filter((body) => body.startsWith(group))));
  });

  test("does nothing without messages", async () => {
    await queue.send([]);

    expect(batches).toEqual([]);
  });

  test("puts at most one message of a group and ten in total into a batch", async () => {
    const letters = [..."abcdefghijklmno"];
    await queue.send(messages(...letters, "a2", "b2"));

    expect(batches).toEqual([letters.slice(0, 10), [...letters.slice(10), "a2", "b2"]]);
  });

  test("respects the size limit of a batch, and can send the largest body", async () => {
    const large = (group: string) => group + "x".repeat(SQS_MESSAGE_BYTES - 3);
    await queue.send(messages(large("a"), large("b"), "c"));

    expect(batches.map((batch) => batch.map((body) => body.length))).toEqual([
      [SQS_MESSAGE_BYTES - 2],
      [SQS_MESSAGE_BYTES - 2, 1],
    ]);
    for (const batch of batches) expect(JSON.stringify(batch.join("")).length).toBeLessThanOrEqual(SQS_BATCH_BYTES);
    expect((await held()).map((body) => body.length)).toEqual([SQS_MESSAGE_BYTES - 2, SQS_MESSAGE_BYTES - 2, 1]);
  });

  test("accepts any text, including characters that SQS rejects, and groups and ids of any length", async () => {
    const text = "a \u{1f600} \ufffe \uffff \u0000 \u007f ä \ud800";
    const long = "ü".repeat(500);
    await queue.send([
      { group: long, id: `${long}1`, body: JSON.stringify(text) },
      { group: long, id: `${long}2`, body: JSON.stringify("b") },
    ]);
    const drained = await queues.drain(table);

    expect(drained.map(({ body }) => JSON.parse(body))).toEqual([text, "b"]);
    expect(drained[0]?.group).toMatch(/^[\w-]{43}$/);
    expect(new Set(drained.map(({ id }) => id)).size).toBe(2);
  });

  test("repeats failed entries before later messages of the same group", async () => {
    let times = 0;
    around = async (bodies, send) => {
      if (!bodies.includes("b1") || ++times > 2) return send();
      return { output: failed(bodies, () => true, { SenderFault: false, Code: "InternalError" }), response: {} };
    };
    await queue.send(messages("a1", "b1", "b2"));

    expect(batches.at(-1)).toEqual(["b2"]);
    expect(await held()).toEqual(["a1", "b1", "b2"]);
  });

  test("continues after throttling", async () => {
    let times = 0;
    around = async (bodies, send) => {
      if (++times > 1) return send();
      return {
        output: failed(bodies, () => true, { SenderFault: true, Code: "ThrottlingException" }),
        response: {},
      };
    };
    await queue.send(messages("a1"));

    expect(await held()).toEqual(["a1"]);
  });

  test("throws an error that is not Unavailable if SQS rejects a message as invalid", async () => {
    around = async (bodies) => ({
      output: failed(bodies, () => true, { SenderFault: true, Code: "InvalidMessageContents" }),
      response: {},
    });

    await expect(queue.send(messages("a1"))).rejects.toThrow(/rejected a message: InvalidMessageContents/);
  });

  test("sends a message once if the response was lost", async () => {
    let times = 0;
    around = async (_bodies, send) => {
      const answer = await send();
      if (++times === 1) throw Object.assign(new Error("socket hang up"), { name: "TimeoutError", code: "ECONNRESET" });
      return answer;
    };
    await queue.send(messages("a1", "a2"));

    expect(times).toBe(3);
    expect(await held()).toEqual(["a1", "a2"]);
  });

  test("throws Unavailable if the queue is unreachable or keeps failing", async () => {
    around = async () => {
      throw Object.assign(new Error("connect ECONNREFUSED"), { code: "ECONNREFUSED" });
    };
    await expect(queue.send(messages("a1"))).rejects.toMatchObject({ name: "Unavailable" });
    around = async (bodies) => ({ output: failed(bodies, () => true, { Code: "InternalError" }), response: {} });
    await expect(queue.send(messages("a1"))).rejects.toMatchObject({ name: "Unavailable" });
  });

  test("is awaited by drain() before the handler returns", async () => {
    let release = () => {};
    const holding = new Promise<void>((resolve) => {
      release = resolve;
    });
    around = async (_bodies, send) => {
      await holding;
      return send();
    };
    const sent = queue.send(messages("a1"));
    let isSettled = false;
    const settled = queue.drain().then(() => {
      isSettled = true;
    });
    await new Promise((resolve) => setTimeout(resolve, 20));
    expect(isSettled).toBe(false);
    release();
    await Promise.all([sent, settled]);
    expect(await held()).toEqual(["a1"]);
  });
});

test("a consumer ignores errors when it delays a redelivery", async () => {
  const { commands } = await queues.of(table);

  await expect(queue.redeliverAfter({ queueArn: `${commands.arn}-not`, receipt: "none" }, 1)).resolves.toBeUndefined();
});
