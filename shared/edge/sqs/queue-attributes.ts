/** The attributes of an SQS queue ⇄ the settings of the broker. Those that it has no setting for are stored as they are. */
import { isObject } from "../../api/requests/fields.ts";
import {
  DELIVERIES_MAX,
  LEASE_SECONDS_MAX,
  LIFETIME_SECONDS_MAX,
  MESSAGE_BYTES,
  SQS_ATTRIBUTE_LENGTH,
  SQS_RECEIVES_DEFAULT,
  WAIT_SECONDS_MAX,
} from "../../domain/limits.ts";
import { isName } from "../../domain/name.ts";
import type { Queue, QueueSettings } from "../../domain/queue.ts";
import { isRefusal, type Refusal } from "../../domain/refusal.ts";
import { arnOf, nameIn } from "./address.ts";
import { invalid, quoted, refuseAs } from "./errors.ts";
import { isXmlText, jsonIn } from "./text.ts";

export const isFifo = ({ name }: Pick<Queue, "name">): boolean => name.endsWith(".fifo");

interface Rule {
  /** For errors. */
  readonly shape: string;
  /** The value in its normal form, or undefined if it is invalid. An empty one removes the attribute. */
  readonly read: (text: string) => string | undefined;
  readonly fallback?: string;
  readonly needsFifo?: true;
}

const range = (min: number, max: number): Rule => ({
  shape: `an integer from ${min} to ${max}`,
  read: (text) => (/^\d+$/.test(text) && Number(text) >= min && Number(text) <= max ? String(Number(text)) : undefined),
});

const oneOf = (fallback: string, ...others: readonly string[]): Rule => ({
  shape: [fallback, ...others].join(" or "),
  read: (text) => [fallback, ...others].find((value) => value.toLowerCase() === text.toLowerCase()),
  fallback,
});

const anyText: Rule = {
  shape: `text of at most ${SQS_ATTRIBUTE_LENGTH} characters`,
  read: (text) => (text.length <= SQS_ATTRIBUTE_LENGTH && isXmlText(text) ? text : undefined),
};

const policy: Rule = {
  shape: `a JSON object as ${anyText.shape}`,
  read: (text) => (text === "" || (anyText.read(text) && isObject(jsonIn(text))) ? text : undefined),
};

const byName = {
  VisibilityTimeout: range(0, LEASE_SECONDS_MAX),
  MessageRetentionPeriod: range(1, LIFETIME_SECONDS_MAX),
  RedrivePolicy: anyText,
  MaximumMessageSize: { ...range(1024, MESSAGE_BYTES), fallback: String(MESSAGE_BYTES) },
  DelaySeconds: { ...range(0, LIFETIME_SECONDS_MAX), fallback: "0" },
  ReceiveMessageWaitTimeSeconds: { ...range(0, WAIT_SECONDS_MAX), fallback: "0" },
  Policy: policy,
  RedriveAllowPolicy: policy,
  KmsMasterKeyId: anyText,
  KmsDataKeyReusePeriodSeconds: range(60, 86_400),
  SqsManagedSseEnabled: oneOf("true", "false"),
  FifoQueue: { ...oneOf("true"), needsFifo: true },
  ContentBasedDeduplication: { ...oneOf("false", "true"), needsFifo: true },
  DeduplicationScope: { ...oneOf("queue", "messageGroup"), needsFifo: true },
  FifoThroughputLimit: { ...oneOf("perQueue", "perMessageGroupId"), needsFifo: true },
} satisfies Readonly<Record<string, Rule>>;

const fifoRules: ReadonlyMap<string, Rule> = new Map(Object.entries(byName));
const standardRules: ReadonlyMap<string, Rule> = new Map([...fifoRules].filter(([, rule]) => !rule.needsFifo));

const rulesOf = (queue: Pick<Queue, "name">): ReadonlyMap<string, Rule> => (isFifo(queue) ? fifoRules : standardRules);

/** One of the stored attributes. */
export const attributeOf = ({ sqs }: Queue, name: keyof typeof byName): string | undefined =>
  sqs?.attributes[name] || fifoRules.get(name)?.fallback;

/** The longest retention of SQS, which can't express that there is none. */
const FOURTEEN_DAYS = 14 * 86_400;

/** All attributes that can be set for this queue. Those without a value are undefined. */
export function attributesOf(queue: Queue, region: string): Readonly<Record<string, string | undefined>> {
  const { leaseSeconds, retentionSeconds, deadLetterQueue, maxDeliveries } = queue.settings;
  const names = [...rulesOf(queue).keys()] as (keyof typeof byName)[];
  return {
    ...Object.fromEntries(names.map((name) => [name, attributeOf(queue, name)])),
    VisibilityTimeout: attributeOf(queue, "VisibilityTimeout") ?? String(leaseSeconds),
    MessageRetentionPeriod: String(retentionSeconds ?? FOURTEEN_DAYS),
    RedrivePolicy:
      deadLetterQueue === null
        ? undefined
        : JSON.stringify({ deadLetterTargetArn: arnOf(region, deadLetterQueue), maxReceiveCount: maxDeliveries }),
  };
}

export const unknownAttribute = (name: string): Refusal =>
  refuseAs(
    "InvalidAttributeName",
    fifoRules.has(name)
      ? `${name} needs a queue whose name ends in .fifo`
      : `${quoted(name)} is no attribute for this call`,
  );

export interface Changes {
  readonly settings: Partial<QueueSettings>;
  readonly stored: Readonly<Record<string, string>>;
}

export function changesOf(queue: Pick<Queue, "name">, given: ReadonlyMap<string, string>): Changes | Refusal {
  const values: Record<string, string> = {};
  for (const [name, text] of given) {
    const rule = rulesOf(queue).get(name);
    if (rule === undefined) return unknownAttribute(name);
    const value = rule.read(text);
    if (value === undefined)
      return refuseAs("InvalidAttributeValue", `${name} must be ${rule.shape}, not ${quoted(text)}`);
    values[name] = value;
  }
  const { VisibilityTimeout: visibility, MessageRetentionPeriod: retention, RedrivePolicy, ...stored } = values;
  const redrive = RedrivePolicy === undefined ? undefined : redriveSettings(RedrivePolicy);
  if (isRefusal(redrive)) return redrive;
  return {
    settings: {
      ...(Number(visibility) > 0 && { leaseSeconds: Number(visibility) }),
      ...(retention !== undefined && { retentionSeconds: Number(retention) }),
      ...redrive,
    },
    // A lease can't be 0 s long.
    stored: { ...stored, ...(visibility !== undefined && { VisibilityTimeout: visibility === "0" ? "0" : "" }) },
  };
}

function redriveSettings(text: string): Pick<QueueSettings, "deadLetterQueue" | "maxDeliveries"> | Refusal {
  // With a limit and no dead-letter queue, messages would be dropped.
  if (text === "" || text === "{}") return { deadLetterQueue: null, maxDeliveries: 0 };
  const json = jsonIn(text);
  const { deadLetterTargetArn: arn, maxReceiveCount: count = SQS_RECEIVES_DEFAULT } = isObject(json) ? json : {};
  const deadLetterQueue = typeof arn === "string" ? nameIn(arn) : "";
  const { read, shape } = range(1, DELIVERIES_MAX);
  const maxDeliveries = typeof count === "object" ? undefined : read(String(count));
  return isName(deadLetterQueue) && maxDeliveries !== undefined
    ? { deadLetterQueue, maxDeliveries: Number(maxDeliveries) }
    : invalid(`RedrivePolicy must be JSON with a queue's ARN as deadLetterTargetArn, and ${shape} as maxReceiveCount`);
}
