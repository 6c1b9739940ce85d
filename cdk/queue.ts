import { Token } from "aws-cdk-lib";
import { Construct } from "constructs";
import { nearest } from "../client/src/nearest.ts";
import { refuseDeclaration } from "../shared/domain/declared.ts";
import type { QueueSettings } from "../shared/domain/queue.ts";
import type { Cairn } from "./cairn.ts";

/**
 * The other settings, and their defaults, are those of `PUT /queues/{queue}`.
 *
 * `priorities` and `tenants` need a queue that doesn't exist yet, and `maxPerTenant` one with `tenants`.
 */
export interface CairnQueueProps extends Partial<Omit<QueueSettings, "deadLetterQueue" | "push">> {
  /** The deployment of Cairn. It may be in another stack. */
  readonly cairn: Cairn;
  /** 1 to 127 characters of `A-Z a-z 0-9 . _ -`. */
  readonly queueName: string;
  /**
   * The queue that gets the dead letters. Without `declared`, one that is given by its name must exist. With it, null retries for ever.
   * @default - with `declared`, the existing one or `<queueName>.dead-letters`. Otherwise none: a message that fails is delivered again and again
   */
  readonly deadLetterQueue?: CairnQueue | string;
  /**
   * Gives the queue and its handlers the safe defaults, as `queue.declare()` does. Each change of these properties then resets the omitted settings.
   * @default false
   */
  readonly declared?: boolean | undefined;
}

/** @inline */
type RetryingProps = Omit<CairnQueueProps, "deadLetterQueue"> & {
  readonly declared: true;
  readonly deadLetterQueue: null;
};

/**
 * Declares a queue. An existing one gets the settings that are given here, and keeps its others unless you set `declared`. The queue and its messages stay
 * when the construct is deleted.
 */
export class CairnQueue extends Construct {
  readonly queueName: string;

  constructor(scope: Construct, id: string, props: CairnQueueProps | RetryingProps) {
    super(scope, id);
    const { cairn, queueName, deadLetterQueue, ...settings } = props;
    const given = queueName === undefined ? nearest("queueName", Object.keys(settings)) : undefined;
    if (given !== undefined)
      throw new Error(`${this.node.path}: ${given} is not a known field: did you mean queueName?`);
    this.queueName = queueName;
    const all = {
      ...settings,
      ...(deadLetterQueue !== undefined && { deadLetterQueue: deadLetterQueue && useQueue(this, deadLetterQueue) }),
    };
    cairn._push.addResource(this, "CairnQueue", queueName, all);
    const refusal = all.declared && !Token.isUnresolved(queueName) && refuseDeclaration(queueName, all);
    if (refusal) throw new Error(`${this.node.path}: ${refusal.detail}`);
  }
}

/** Returns the queue's name, and has `user` deployed after it. */
export function useQueue(user: Construct, queue: CairnQueue | string): string {
  if (!(queue instanceof CairnQueue)) return queue;
  user.node.addDependency(queue.node.findChild("Resource"));
  return queue.queueName;
}
