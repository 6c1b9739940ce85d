import { Construct } from "constructs";
import { nearest } from "../client/src/nearest.ts";
import type { QueueSettings } from "../shared/domain/queue.ts";
import type { Cairn } from "./cairn.ts";

/**
 * The other settings, and their defaults, are those of `PUT /queues/{queue}`.
 *
 * `priorities` and `tenants` need a queue that doesn't exist yet, and `maxPerTenant` one with `tenants`.
 */
export interface CairnQueueProps extends Partial<Omit<QueueSettings, "deadLetterQueue" | "push" | "groupsWait">> {
  /** The deployment of Cairn. It may be in another stack. */
  readonly cairn: Cairn;
  /** 1 to 127 characters of `A-Z a-z 0-9 . _ -`. */
  readonly queueName: string;
  /**
   * The queue that gets the dead letters. It is created if it is missing. With null, a failed job stays, and is retried for ever.
   * @default - `<queueName>.dead-letters`, and a group waits for its failed job
   */
  readonly deadLetterQueue?: CairnQueue | string | null;
}

/**
 * Declares a queue. An existing one gets the settings that are given here, and keeps its others. The queue and its messages stay
 * when the construct is deleted.
 */
export class CairnQueue extends Construct {
  readonly queueName: string;

  constructor(scope: Construct, id: string, props: CairnQueueProps) {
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
  }
}

/** Returns the queue's name, and has `user` deployed after it. */
export function useQueue(user: Construct, queue: CairnQueue | string): string {
  if (!(queue instanceof CairnQueue)) return queue;
  user.node.addDependency(queue.node.findChild("Resource"));
  return queue.queueName;
}
