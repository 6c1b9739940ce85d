import { type Message, type ReceiveMessageRequest, type SendMessageRequest, SQS } from "@aws-sdk/client-sqs";
import { AwsQueryProtocol } from "@aws-sdk/core/protocols";
import { afterAll, beforeAll, expect } from "vitest";
import { type CairnService, startCairn } from "../../../local/index.ts";
import { unique } from "../../support/names.ts";

export const protocols = ["json", "query"] as const;

export const BAD = "InvalidParameterValue";
export const PREFIX = "AWS.SimpleQueueService.";

/** The AWS SDK, which also verifies the checksums of bodies. */
/** Every client of these tests has it as its access key id. */
export const proxyKey = "key-of-the-tests-proxy";

export const sqsClient = (endpoint: string, protocol = "json", more: object = {}): SQS =>
  new SQS({
    endpoint,
    region: "eu-west-1",
    credentials: { accessKeyId: proxyKey, secretAccessKey: "test" },
    maxAttempts: 1,
    ...(protocol === "query" && { protocol: AwsQueryProtocol }),
    ...more,
  });

export interface SqsUnderTest extends CairnService {
  readonly sqs: SQS;
  readonly lines: readonly string[];
}

/** A service and a client for the tests of a suite. */
export function useSqs(protocol = "json"): SqsUnderTest {
  const lines: string[] = [];
  const used = {} as SqsUnderTest;
  beforeAll(async () => {
    const service = await startCairn({ log: (line) => lines.push(line) });
    Object.assign(used, service, { lines, sqs: sqsClient(service.url, protocol) });
  });
  afterAll(() => {
    used.sqs.destroy();
    return used.stop();
  });
  return used;
}

export const fifo = { FifoQueue: "true", ContentBasedDeduplication: "true" };

export async function sqsQueue({ sqs }: Pick<SqsUnderTest, "sqs">, Attributes: Record<string, string> = {}) {
  const name = unique("q") + (Attributes.FifoQueue === undefined ? "" : ".fifo");
  const { QueueUrl = "" } = await sqs.createQueue({ QueueName: name, Attributes });
  const receive = async (more: Partial<ReceiveMessageRequest> = {}): Promise<Message[]> =>
    (await sqs.receiveMessage({ QueueUrl, MaxNumberOfMessages: 10, ...more })).Messages ?? [];
  const attributes = async () => (await sqs.getQueueAttributes({ QueueUrl, AttributeNames: ["All"] })).Attributes ?? {};
  return {
    name,
    QueueUrl,
    arn: `arn:aws:sqs:eu-west-1:000000000000:${name}`,
    receive,
    attributes,
    send: (MessageBody: string, more: Partial<SendMessageRequest> = {}) =>
      sqs.sendMessage({ QueueUrl, MessageBody, ...more }),
    bodies: async () => (await receive()).map(({ Body }) => Body),
    /** The next message, with all of its attributes. */
    async next(more: Partial<ReceiveMessageRequest> = {}): Promise<Message> {
      const [message] = await receive({
        MaxNumberOfMessages: 1,
        AttributeNames: ["All"],
        MessageAttributeNames: ["All"],
        ...more,
      });
      return message ?? expect.unreachable("the queue has no visible message");
    },
    remove: ({ ReceiptHandle }: Message) => sqs.deleteMessage({ QueueUrl, ReceiptHandle }),
    hide: ({ ReceiptHandle }: Message, VisibilityTimeout: number) =>
      sqs.changeMessageVisibility({ QueueUrl, ReceiptHandle, VisibilityTimeout }),
    set: (changed: Record<string, string>) => sqs.setQueueAttributes({ QueueUrl, Attributes: changed }),
    /** Visible, not visible, delayed. */
    async counts(): Promise<readonly number[]> {
      const all = await attributes();
      return (["", "NotVisible", "Delayed"] as const).map((kind) => Number(all[`ApproximateNumberOfMessages${kind}`]));
    },
  };
}

export const refused = (call: Promise<unknown>, Code: string, httpStatusCode = 400): Promise<void> =>
  expect(call).rejects.toMatchObject({ Code, $metadata: { httpStatusCode } });

/** A call of the native API that must succeed. */
export async function native<T>(url: string, call: string, body: object = {}, headers: object = {}): Promise<T> {
  const [method = "", path] = call.split(" ");
  const response = await fetch(url + path, {
    method,
    headers: { "content-type": "application/json", ...headers },
    body: JSON.stringify(body),
  });
  const text = await response.text();
  expect(response.ok, text).toBe(true);
  return JSON.parse(text || "{}");
}
