import {
  type AttributeValue,
  type BatchGetItemOutput,
  DynamoDBClient,
  type ThrottlingReason,
  TransactionCanceledException,
} from "@aws-sdk/client-dynamodb";
import { unmarshall } from "@aws-sdk/util-dynamodb";
import { Retry, StandardRetryStrategy } from "@smithy/core/retry";
import { isThrottling } from "../aws-errors.ts";
import { itemBytes, type Key, type Write } from "../records/write.ts";
import { throttledPauseMs, Unavailable } from "./port.ts";

/** Attempts of the SDK for one call, including the first. */
const ATTEMPTS = 4;
/**
 * No attempt of a call starts later than this after the first, even if the function was frozen in between. DynamoDB
 * forgets a `ClientRequestToken` after 10 minutes, so a later retry could apply the transaction twice. All retries of a
 * commit together stay below 5 minutes.
 */
const ATTEMPTS_MS = 2 * 60_000;

/**
 * A cancelled transaction and a partly answered BatchGetItem don't say which limit they met. Their keys count as hot, unless another
 * request has met a limit of the table or the account within this time.
 */
const TABLE_LIMIT_MS = 60_000;

/** A BatchGetItem gets at most 1 MB from a partition. In an answer of this size, the next record of up to 400 KB may not have fit. */
const FULL_BATCH_BYTES = 1_000_000 - 400 * 1024;

/**
 * Reuses connections between calls. A response that takes longer than 5 s counts as lost, and the SDK retries. All
 * other settings come from the AWS environment.
 */
export const tableClient = (endpoint: string | undefined, region?: string): DynamoDBClient => {
  const client = new DynamoDBClient({
    retryStrategy: new StandardRetryStrategy({ maxAttempts: ATTEMPTS, backoff: newPauses() }),
    // Without `throwOnRequestTimeout`, the SDK only logs a late response and waits forever.
    requestHandler: { connectionTimeout: 3_000, requestTimeout: 5_000, throwOnRequestTimeout: true },
    ...(endpoint !== undefined && { endpoint }),
    ...(region !== undefined && { region }),
  });
  let tableLimitAtMs = 0;
  const noteThrottle = ({ keys, reasons }: Throttle): void => {
    if (keys.length === 0) return;
    const known = troublesOf(client);
    known.throttles += 1;
    const isKeyLimit = reasons.some(({ reason }) => reason?.endsWith("KeyRangeThroughputExceeded"));
    if (reasons.length > 0 && !isKeyLimit) tableLimitAtMs = Date.now();
    const isHot = isKeyLimit || Date.now() - tableLimitAtMs > TABLE_LIMIT_MS;
    if (isHot) known.throttled = [...known.throttled, ...keys].slice(0, THROTTLED_KEYS);
  };
  client.middlewareStack.add(
    (next) => {
      let firstAtMs: number | undefined;
      let isInDoubt = false;
      return async (args) => {
        const nowMs = Date.now();
        if (firstAtMs !== undefined) troublesOf(client).retries += 1;
        firstAtMs ??= nowMs;
        if (nowMs - firstAtMs > ATTEMPTS_MS)
          throw new Unavailable("the function was frozen during the call: repeat the call");
        try {
          const answer = await next(args);
          const batch = answer.output as BatchGetItemOutput;
          if (isThrottledInPart(batch))
            noteThrottle({ keys: keysOf({ RequestItems: batch.UnprocessedKeys ?? {} }), reasons: [] });
          return answer;
        } catch (error) {
          noteThrottle(throttleOf(args.input as Request, error));
          if (isInDoubt) inDoubt.add(error as object);
          isInDoubt ||= !isRefused(error);
          throw error;
        }
      };
    },
    // Runs for each attempt of the SDK.
    { step: "finalizeRequest", priority: "low", name: "attempts" },
  );
  return client;
};

/**
 * Whether a BatchGetItem left keys unread although its answer had room for them. DynamoDB gives no reason. If a full answer was also
 * throttled, the request for the rest shows that. All its records count, because a partition may hold many partition keys.
 */
export const isThrottledInPart = ({ Responses = {}, UnprocessedKeys = {} }: BatchGetItemOutput): boolean => {
  if (Object.values(UnprocessedKeys).every(({ Keys = [] }) => Keys.length === 0)) return false;
  const items = Object.values(Responses).flat();
  return items.reduce((bytes, item) => bytes + itemBytes(unmarshall(item)), 0) < FULL_BATCH_BYTES;
};

const clients = new Map<string, DynamoDBClient>();

/** One client for each endpoint and region, so that stores share connections. */
export const clientFor = (endpoint: string | undefined, region: string | undefined): DynamoDBClient => {
  const name = `${endpoint} ${region}`;
  return clients.getOrInsertComputed(name, () => tableClient(endpoint, region));
};

/** The SDK sets the base before it asks for each pause. */
const newPauses = () => {
  let baseMs = 0;
  return {
    setDelayBase: (ms: number) => {
      baseMs = ms;
    },
    computeNextBackoffDelay: (retries: number) =>
      baseMs === Retry.throttlingDelay() ? throttledPauseMs() : Math.random() * baseMs * 2 ** retries,
  };
};

/** What the SDK hides from its caller, because it retries. */
export interface Troubles {
  /** Requests that were throttled, by any limit. */
  throttles: number;
  /** The keys that were throttled by the limit of their partition. */
  throttled: readonly Key[];
  retries: number;
  /** The writes for which a transaction was cancelled, because another one was changing their record. */
  conflicted?: readonly Write[];
}

const troubles = new WeakMap<DynamoDBClient, Troubles>();

const troublesOf = (client: DynamoDBClient): Troubles =>
  troubles.getOrInsertComputed(client, () => ({ throttles: 0, throttled: [], retries: 0 }));

/** Enough to find the queues. More are noticed by the next calls. */
const THROTTLED_KEYS = 100;

/** Those since the last call of this function. */
export const takeTroubles = (client: DynamoDBClient): Readonly<Troubles> => {
  const taken = troublesOf(client);
  troubles.delete(client);
  return taken;
};

type Attributes = Readonly<Record<string, AttributeValue>>;

/** Requests of the SDK, as far as they name records. */
interface Request {
  readonly Key?: Attributes;
  readonly Item?: Attributes;
  readonly KeyConditionExpression?: string;
  readonly ExpressionAttributeValues?: Attributes;
  readonly TransactItems?: readonly Readonly<Record<string, Request>>[];
  readonly RequestItems?: Readonly<Record<string, { readonly Keys: readonly Attributes[] | undefined }>>;
}

interface Throttle {
  /** None if the request was not throttled. */
  readonly keys: readonly Key[];
  readonly reasons: readonly ThrottlingReason[];
}

const throttleOf = (request: Request, error: unknown): Throttle => {
  if (error instanceof TransactionCanceledException) {
    const codes = (error.CancellationReasons ?? []).map(({ Code }) => Code);
    return { keys: keysOf(request).filter((_, i) => isThrottling(codes[i] ?? "")), reasons: [] };
  }
  if (!(error instanceof Error && isThrottling(error.name))) return { keys: [], reasons: [] };
  // The spelling depends on the exception.
  const { ThrottlingReasons, throttlingReasons } = error as {
    readonly ThrottlingReasons?: readonly ThrottlingReason[];
    readonly throttlingReasons?: readonly ThrottlingReason[];
  };
  return { keys: keysOf(request), reasons: ThrottlingReasons ?? throttlingReasons ?? [] };
};

const keysOf = ({ TransactItems, RequestItems, ...single }: Request): readonly Key[] => {
  if (TransactItems !== undefined) return TransactItems.flatMap((item) => Object.values(item).flatMap(keysOf));
  if (RequestItems !== undefined) {
    return Object.values(RequestItems).flatMap(({ Keys = [] }) => Keys.flatMap((Key) => keysOf({ Key })));
  }
  const { Key, Item, KeyConditionExpression, ExpressionAttributeValues } = single;
  const [, pkValue = ""] = /= (:\w+)/.exec(KeyConditionExpression ?? "") ?? [];
  const { pk = ExpressionAttributeValues?.[pkValue], sk } = Key ?? Item ?? {};
  return pk?.S === undefined ? [] : [{ pk: pk.S, sk: sk?.S ?? "" }];
};

/** Errors of calls that had an earlier attempt without a response. */
const inDoubt = new WeakSet<object>();

/**
 * Whether an earlier attempt of the failed call may have succeeded. The SDK's number of attempts does not show this: it
 * also retries requests that DynamoDB rejected.
 */
export const mayHaveSucceeded = (error: unknown): boolean =>
  typeof error === "object" && error !== null && inDoubt.has(error);

/** DynamoDB rejected the request, so nothing was written. */
const isRefused = (error: unknown): boolean => {
  const status = (error as { $metadata?: { httpStatusCode?: number } }).$metadata?.httpStatusCode ?? 0;
  return status >= 400 && status < 500;
};
