import { createHash } from "node:crypto";
import { SQS } from "@aws-sdk/client-sqs";
import { type QueueName, queues } from "../../shared/resources.ts";
import { oneLine, StartFailure } from "../start-failure.ts";

export interface LocalQueue {
  readonly url: string;
  readonly arn: string;
}

export type LocalQueues = Readonly<Record<QueueName, LocalQueue>>;

/** Creates missing queues of a table; several services may do so at once. Throws `StartFailure` if the endpoint fails. */
export async function ensureQueues(endpoint: string, tableName: string): Promise<LocalQueues> {
  const client = new SQS({ endpoint, maxAttempts: 3 });
  try {
    const failed = await ensureQueue(client, endpoint, tableName, "failed-commands", {});
    const RedrivePolicy = JSON.stringify({
      deadLetterTargetArn: failed.arn,
      maxReceiveCount: queues.commands.maxReceives,
    });
    const commands = await ensureQueue(client, endpoint, tableName, "commands", { RedrivePolicy });
    return { commands, "failed-commands": failed };
  } catch (error) {
    throw new StartFailure(`cannot use the queues of "${tableName}" at ${endpoint}: ${oneLine(error)}`);
  } finally {
    client.destroy();
  }
}

async function ensureQueue(
  client: SQS,
  endpoint: string,
  tableName: string,
  name: QueueName,
  more: Readonly<Record<string, string>>,
): Promise<LocalQueue> {
  const QueueName = queueNameOf(tableName, name);
  const found = (await find(client, QueueName)) ?? (await create(client, QueueName, name, more));
  const { pathname } = new URL(found);
  // fauxqs returns a host name that does not resolve.
  const url = `${endpoint}${pathname}`;
  const { Attributes } = await client.getQueueAttributes({ QueueUrl: url, AttributeNames: ["QueueArn"] });
  return { url, arn: Attributes?.QueueArn ?? "" };
}

async function find(client: SQS, QueueName: string): Promise<string | undefined> {
  try {
    return (await client.getQueueUrl({ QueueName })).QueueUrl;
  } catch (error) {
    if (error instanceof Error && /QueueDoesNotExist|NonExistentQueue/.test(error.name)) return undefined;
    throw error;
  }
}

/** With the attributes of the CDK stack. Creating a queue again with the same attributes returns the existing one. */
async function create(
  client: SQS,
  QueueName: string,
  name: QueueName,
  more: Readonly<Record<string, string>>,
): Promise<string> {
  const { visibilitySeconds, retentionSeconds } = queues[name];
  const { QueueUrl } = await client.createQueue({
    QueueName,
    Attributes: {
      FifoQueue: "true",
      ContentBasedDeduplication: "false",
      DeduplicationScope: "messageGroup",
      FifoThroughputLimit: "perMessageGroupId",
      VisibilityTimeout: String(visibilitySeconds),
      MessageRetentionPeriod: String(retentionSeconds),
      ...more,
    },
  });
  if (QueueUrl === undefined) throw new Error("the queue has no URL");
  return QueueUrl;
}

export const queueNameOf = (tableName: string, name: QueueName): string => `${prefixOf(tableName)}-${name}.fifo`;

/** Names of SQS queues are shorter than those of tables and have no dots. */
function prefixOf(tableName: string): string {
  if (/^[A-Za-z0-9_-]{1,50}$/.test(tableName)) return tableName;
  const hash = createHash("sha256").update(tableName).digest("hex").slice(0, 8);
  return `${tableName.replaceAll(".", "_").slice(0, 40)}-${hash}`;
}
