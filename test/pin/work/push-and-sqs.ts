/** A subscription, and queues that the AWS SDK's client of SQS has made. */
import { sqsClient } from "../../api/sqs/support.ts";
import { expectOk } from "../../support/steps/moves.ts";
import { declare, send, until, type Work } from "../stage.ts";

/** The subscription is paused after a call that has failed. */
export const pausedPush: Work = async ({ c, code, store, wait, stopClock }) => {
  const change = async (push: object) => expectOk(await c.call("PATCH", "/queues/pushed", { body: { push } }));
  await declare(c, { pushed: {} });
  await change({ concurrency: 2, batchSize: 3 });
  // The retry must not become due before the pause.
  stopClock();
  await send(c, "pushed", "failed once");
  await until("the call has failed", async () => (await c.stats("pushed")).retrying === "1");
  await change({ paused: true });
  await until("the dispatcher has stored its failure, and has ended", async () => {
    const { f, o } = (await store.read(code.dispatcherKey("pushed"))) ?? {};
    return f !== undefined && o === undefined;
  });
  wait(10);
  await send(c, "pushed", "waiting");
};

export const sqsQueues: Work = async ({ url, deliveries }) => {
  const sqs = sqsClient(url);
  const standard = await sqs.createQueue({
    QueueName: "standard",
    Attributes: { VisibilityTimeout: "45", MaximumMessageSize: "2048" },
    tags: { team: "shop" },
  });
  await sqs.sendMessage({
    QueueUrl: standard.QueueUrl,
    MessageBody: "with attributes",
    MessageAttributes: {
      count: { DataType: "Number", StringValue: "7" },
      raw: { DataType: "Binary", BinaryValue: Uint8Array.of(0, 255) },
    },
  });
  const { QueueUrl } = await sqs.createQueue({
    QueueName: "ordered.fifo",
    Attributes: { FifoQueue: "true", ContentBasedDeduplication: "true" },
  });
  for (const MessageBody of ["f1", "f2"]) await sqs.sendMessage({ QueueUrl, MessageBody, MessageGroupId: "f" });
  const { Messages } = await sqs.receiveMessage({ QueueUrl, VisibilityTimeout: 3_600 });
  deliveries.f1 = String(Messages?.[0]?.ReceiptHandle);
  sqs.destroy();
};
