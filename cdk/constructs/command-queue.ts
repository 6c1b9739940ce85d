import { Duration } from "aws-cdk-lib";
import type { IKey } from "aws-cdk-lib/aws-kms";
import { DeduplicationScope, FifoThroughputLimit, Queue, QueueEncryption, type QueueProps } from "aws-cdk-lib/aws-sqs";
import { Construct } from "constructs";
import { type QueueName, queues } from "../../shared/resources.ts";

/** The command queue and its dead-letter queue. */
export class CommandQueue extends Construct {
  readonly byName: Readonly<Record<QueueName, Queue>>;

  constructor(scope: Construct, id: string, encryptionKey: IKey | undefined) {
    super(scope, id);
    const encryption: QueueProps =
      encryptionKey === undefined
        ? { encryption: QueueEncryption.SQS_MANAGED }
        : { encryption: QueueEncryption.KMS, encryptionMasterKey: encryptionKey };
    const failed = new Queue(this, "FailedCommands", { ...propsOf("failed-commands"), ...encryption });
    const { maxReceives } = queues.commands;
    const commands = new Queue(this, "Commands", {
      ...propsOf("commands"),
      ...encryption,
      deadLetterQueue: { queue: failed, maxReceiveCount: maxReceives },
    });
    this.byName = { commands, "failed-commands": failed };
  }

  get commands(): Queue {
    return this.byName.commands;
  }
}

const propsOf = (name: QueueName): QueueProps => ({
  fifo: true,
  // Two different messages can have the same content.
  contentBasedDeduplication: false,
  // These two enable SQS's high-throughput mode, which has limits for each group instead of for the queue.
  deduplicationScope: DeduplicationScope.MESSAGE_GROUP,
  fifoThroughputLimit: FifoThroughputLimit.PER_MESSAGE_GROUP_ID,
  visibilityTimeout: Duration.seconds(queues[name].visibilitySeconds),
  retentionPeriod: Duration.seconds(queues[name].retentionSeconds),
  enforceSSL: true,
});
