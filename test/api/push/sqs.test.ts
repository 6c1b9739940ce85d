// tags: slow not-on-postgres-store
import { type Message, SQS } from "@aws-sdk/client-sqs";
import { afterAll, expect, onTestFinished, test, vi } from "vitest";
import { localSenders } from "../../../local/push/senders.ts";
import { callSqs } from "../../../shared/edge/push/sqs.ts";
import { startQueueEngine } from "../../support/servers/queue-engine.ts";
import { sqsClient } from "../sqs/support.ts";
import { delivered, ofSqsClient, startOrders } from "./support.ts";

const { endpoint, stop } = await startQueueEngine();
const sqs = new SQS({ endpoint, region: "us-east-1", credentials: { accessKeyId: "a", secretAccessKey: "b" } });
afterAll(stop);

async function forwardTo(QueueName: string) {
  const create = () =>
    sqs.createQueue({ QueueName, Attributes: QueueName.endsWith(".fifo") ? { FifoQueue: "true" } : {} });
  const QueueUrl = endpoint + new URL((await create()).QueueUrl ?? "").pathname;
  const orders = await startOrders();
  await orders.declare({ push: { target: { sqs: QueueUrl }, batchSize: 100 } });
  const receiveAll = async (): Promise<Message[]> => {
    const { Messages = [] } = await sqs.receiveMessage({
      QueueUrl,
      MaxNumberOfMessages: 10,
      MessageAttributeNames: ["All"],
    });
    for (const { ReceiptHandle } of Messages) await sqs.deleteMessage({ QueueUrl, ReceiptHandle });
    return Messages.length === 0 ? [] : [...Messages, ...(await receiveAll())];
  };
  return { ...orders, QueueUrl, create, receiveAll };
}

test("an SQS queue gets the counts of a final job, even behind more headers than it has attributes", async () => {
  const { endCohort, receiveAll } = await forwardTo("reports");
  const counts = await endCohort("import", Object.fromEntries([..."abcdefghijk"].map((name, i) => [name, i])));
  const countsIn = ({ MessageAttributes }: Message): unknown =>
    JSON.parse(JSON.parse(MessageAttributes?.cairn?.StringValue ?? "").headers["cairn-cohort"]);

  await expect.poll(async () => (await receiveAll()).map(countsIn)).toEqual([counts]);
});

test("an SQS queue gets many and large messages, and all their headers", async () => {
  const { send, emptied, receiveAll } = await forwardTo("plain");
  const headers = { "no name": "a", empty: "", ...Object.fromEntries([..."abcdefghijk"].map((name, i) => [name, i])) };
  await send({ body: "with headers", headers }, ...Array(7).fill("x".repeat(200_000)), ...Array(17).fill("small"));
  await emptied();

  const messages = await receiveAll();
  const attributes = messages.find(({ Body }) => Body === "with headers")?.MessageAttributes ?? {};
  expect(messages).toHaveLength(25);
  expect(Object.keys(attributes)).toHaveLength(10);
  expect(attributes.b).toMatchObject({ DataType: "Number", StringValue: "1" });
  expect(JSON.parse(attributes.cairn?.StringValue ?? "")).toMatchObject({ queue: "orders", headers });
});

test("an SQS queue gets the attributes that an SQS client has sent", async () => {
  const { url, emptied, receiveAll } = await forwardTo("typed");
  const sender = sqsClient(url);
  onTestFinished(() => sender.destroy());
  await sender.sendMessage({ ...ofSqsClient, QueueUrl: (await sender.getQueueUrl({ QueueName: "orders" })).QueueUrl });
  await emptied();

  const messages = await receiveAll();
  expect(JSON.stringify(messages)).not.toContain("aws.sqs");
  expect(messages).toMatchObject([{ MessageAttributes: ofSqsClient.MessageAttributes }]);
});

// fauxqs keeps no groups on standard queues.
test("a standard queue gets the group that an SQS client has sent, if SQS allows it", async () => {
  const send = vi.fn(async (_: readonly { MessageGroupId?: string }[]) => ({}));
  const messages = ["tenant-7", "with space"].map((group, i) =>
    delivered(i, "a", { headers: { "aws.sqs": JSON.stringify({ group }) } }),
  );
  await callSqs({ check: async () => {}, send }, false, messages, 1);

  expect(send.mock.calls[0]?.[0].map(({ MessageGroupId }) => MessageGroupId)).toEqual(["tenant-7", undefined]);
});

test("a FIFO queue gets a group in order", async () => {
  const { send, emptied, receiveAll } = await forwardTo("ordered.fifo");
  await send(...[..."11234"].map((body) => ({ body, group: "Kunde ä", messageId: "same" })));
  await emptied();

  expect((await receiveAll()).map(({ Body }) => Body).join("")).toBe("11234");
});

test("a message that SQS can't take stays until there is a dead-letter queue", async () => {
  const { send, call, emptied, browse, advanceTime, receiveAll } = await forwardTo("picky");
  await send("", "\u0000", "good");
  await expect.poll(() => call("GET", "/queues/orders")).toMatchObject({ stats: { stuck: { messages: "2" } } });
  expect(JSON.stringify(await call("GET", "/queues/orders/messages?state=retrying"))).toContain("SQS takes no message");
  await call("PUT", "/queues/failed", {});
  await call("PATCH", "/queues/orders", { deadLetterQueue: "failed" });
  await call("POST", "/queues/orders/delays/end", { sequences: ["0", "1"] });
  await advanceTime(10);
  await emptied();

  expect(await browse("failed")).toHaveLength(2);
  expect(await receiveAll()).toMatchObject([{ Body: "good" }]);
});

test("a group waits for its message that SQS can't take", async () => {
  const { call, QueueUrl, receiveAll } = await forwardTo("ordered");
  await call("PUT", "/queues/grouped", { push: { target: { sqs: QueueUrl } } });
  const messages = [{ body: "", group: "g" }, { body: "later", group: "g" }, { body: "other" }];
  await call("POST", "/queues/grouped/messages", { messages });

  await expect.poll(() => call("GET", "/queues/grouped")).toMatchObject({ stats: { stuck: { messages: "1" } } });
  await expect.poll(receiveAll).toMatchObject([{ Body: "other" }]);
});

test("a missing queue is refused when it is set, and loses nothing if it is deleted later", async () => {
  const { send, call, change, fails, emptied, create, QueueUrl, receiveAll } = await forwardTo("deleted");
  await expect(change({ target: { sqs: `${QueueUrl}-not` } })).rejects.toThrow(/push.target can't be used/);
  await call("PATCH", "/queues/orders", { maxDeliveries: 1 });
  await sqs.deleteQueue({ QueueUrl });
  await send("a");
  await fails(/check that the queue exists/);
  await create();
  await emptied();

  expect(await receiveAll()).toMatchObject([{ Body: "a" }]);
});

test("with --host, a queue must be listed", async () => {
  const senders = localSenders({ isOpened: true, allowTargets: [`${endpoint}/0/listed`] }, async () => new Response());

  await expect(senders.sqs(`${endpoint}/0/listed`)).resolves.toBeDefined();
  await expect(senders.sqs(`${endpoint}/0/other`)).rejects.toThrow(/--allow-target/);
});

test("only the entries that SQS confirms are accepted", async () => {
  const send = async ([a, b, c]: readonly { Id: string }[]) => ({
    Successful: [{ Id: a?.Id }],
    Failed: [
      { Id: b?.Id, Code: "InternalError" },
      { Id: c?.Id, Code: "InvalidMessageContents" },
    ],
  });
  const outcomes = await callSqs(
    { check: async () => {}, send },
    false,
    [0, 1, 2, 3].map((i) => delivered(i)),
    30,
  );

  expect(outcomes.map(({ kind }) => kind)).toEqual(["accepted", "failed", "invalid", "failed"]);
});
