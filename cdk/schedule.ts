import { Stack, Token } from "aws-cdk-lib";
import { Construct } from "constructs";
import { parseSchedule, type ScheduleProperty } from "../shared/api/requests/schedules.ts";
import { firstOccurrence } from "../shared/broker/timers/cron.ts";
import { isRefusal } from "../shared/domain/refusal.ts";
import type { Cairn } from "./cairn.ts";
import { type CairnQueue, useQueue } from "./queue.ts";

export interface CairnScheduleProps {
  /** The deployment of Cairn. It may be in another stack. */
  readonly cairn: Cairn;
  /** A queue that is given by its name must exist. */
  readonly queue: CairnQueue | string;
  /** Names the timer among those of its queue: 1 to 255 characters. */
  readonly key: string;
  /** Five fields: minute, hour, day of the month, month, day of the week. Or a macro, such as `@daily`. */
  readonly cron: string;
  /**
   * An IANA name, such as `Europe/Berlin`.
   * @default "UTC"
   */
  readonly timeZone?: string;
  /** The body of each message: a JSON value of up to 16 KiB. */
  readonly body: unknown;
  /**
   * The headers of each message, up to 16 KiB as JSON.
   * @default - none
   */
  readonly headers?: Readonly<Record<string, string | number | boolean>>;
  /**
   * The group of each message. With one, an occurrence waits for the handler of the one before.
   * @default - none
   */
  readonly group?: string;
  /**
   * The key of each message, of up to 255 characters. With one, the messages neither overlap nor pile up: one runs, and at most one waits.
   * @default - none
   */
  readonly messageKey?: string;
  /**
   * The tenant of each message, of up to 255 characters.
   * @default - none
   */
  readonly tenant?: string;
  /**
   * Each message waits while consumers have so many messages of its tenant, up to 1,000.
   * @default - the queue's `maxPerTenant`
   */
  readonly maxPerTenant?: number;
  /**
   * The priority of each message, from 0 to 9.
   * @default 4
   */
  readonly priority?: number;
  /**
   * A message that has waited so long becomes a dead letter.
   * @default - the queue's `messageTtlSeconds`
   */
  readonly ttlSeconds?: number;
}

/**
 * Declares a cron timer, which sends a message at each occurrence. A deployment keeps its due time unless `cron` or `timeZone` has
 * changed before that time. Deleting the construct, or changing its key or queue, cancels the former timer. The construct replaces a timer with that key
 * which a program has set. If another construct has set it, the deployment fails, so to rename or move a construct, deploy once without
 * it. If an operator changes the timer, that change lasts until you change the construct.
 */
export class CairnSchedule extends Construct {
  constructor(scope: Construct, id: string, { cairn, queue, key, ...settings }: CairnScheduleProps) {
    super(scope, id);
    const queueName = useQueue(this, queue);
    checkSchedule(this, { queue: queueName, key, ...settings });
    const properties = { Queue: queueName, Key: key, Settings: Stack.of(this).toJsonString(settings) };
    cairn._push.addToProvider(this, "CairnSchedule", `timer ${key} of queue ${queueName}`, properties);
  }
}

/** Values that only a deployment knows are checked then. Until then, valid ones take their place. */
function checkSchedule(scope: Construct, declared: Pick<CairnScheduleProps, ScheduleProperty>): void {
  const known = Object.entries(declared).map(([name, value]) => [
    name,
    Token.isUnresolved(value) ? STAND_INS[name] : value,
  ]);
  const parsed = parseSchedule(Object.fromEntries(known));
  const when = isRefusal(parsed) ? undefined : parsed.set?.when;
  const checked = when !== undefined && "cron" in when ? firstOccurrence(when.cron, Date.now(), "") : parsed;
  if (!isRefusal(checked)) return;
  const [error] = checked.errors ?? [];
  throw new Error(`${scope.node.path}: ${error === undefined ? checked.detail : `${error.path} ${error.message}`}`);
}

const STAND_INS: Readonly<Record<string, string>> = { queue: "queue", key: "key", cron: "* * * * *", body: "" };
