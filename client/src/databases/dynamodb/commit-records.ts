import type { TransactionCanceledException, UpdateItemOutput } from "@aws-sdk/client-dynamodb";
import type { DatabaseHealth } from "../../consuming/outages.ts";
import { TransactionAbortedError } from "../../coordinator/aborted.ts";
import { isEmpty, newGtrid, type Work } from "../../coordinator/branch.ts";
import type { Branch, CommitRecords } from "../../coordinator/coordinator.ts";
import type { Decision } from "../../coordinator/endings.ts";
import { pause } from "../../waiting.ts";
import type { Sdk } from "./sdk.ts";
import type { Table } from "./table.ts";

/** A condition has no clock. So the writer itself must give up long before a record that aborts it can expire. */
const LONGEST_MS = 3_600_000;
const KEPT_SECONDS = 7 * 86_400;
/** DynamoDB cancels a transaction where other databases wait for a lock, and the SDK doesn't repeat it. */
const BUSY_ATTEMPTS = 6;
const OUTCOME = "cairnOutcome";

/** The items that say which transactions DynamoDB has committed. */
export class DynamoRecords implements CommitRecords, DatabaseHealth {
  readonly #sdk: Sdk;
  readonly #table: Table;
  readonly #signal: AbortSignal;

  constructor(sdk: Sdk, table: Table, signal: AbortSignal) {
    this.#sdk = sdk;
    this.#table = table;
    this.#signal = signal;
  }

  /** Writes the items, and with them the record that commits the messages. */
  async commit(branch: Branch, work: Work, writes: readonly object[]): Promise<void> {
    const untilMs = Date.now() + LONGEST_MS;
    if (isEmpty(work)) return writes.length === 0 ? undefined : this.#write(writes, untilMs);
    const gtrid = newGtrid(this.#table.prefix);
    const record = {
      TableName: this.#table.name,
      // Without a TTL: a record that expired before its branch ended would turn the commit into a rollback.
      Item: { ...this.#table.keyOf(gtrid), [OUTCOME]: { S: "committed" } },
      ConditionExpression: `attribute_not_exists(${OUTCOME})`,
    };
    await branch.prepare(gtrid, work);
    branch.mayCommit();
    // The record is last, so that the user's writes keep their positions in `CancellationReasons`.
    await this.#write([...writes, { Put: record }], untilMs).catch((error) => {
      const reasons = (error as Partial<TransactionCanceledException> | undefined)?.CancellationReasons;
      const isAborted = reasons?.findIndex(({ Code }) => Code === "ConditionalCheckFailed") === writes.length;
      throw isAborted ? new TransactionAbortedError(gtrid) : error;
    });
  }

  /** No error proves that: a repeated write can be cancelled by its own record. */
  wasRefused(): boolean {
    return false;
  }

  async decide(gtrid: string): Promise<Decision> {
    const { Attributes } = await this.#update(gtrid, {
      UpdateExpression: `SET ${OUTCOME} = if_not_exists(${OUTCOME}, :aborted)`,
      ExpressionAttributeValues: { ":aborted": { S: "aborted" } },
      ReturnValues: "ALL_NEW",
    });
    const outcome = Attributes?.[OUTCOME]?.S;
    if (outcome === "committed") return "commit";
    if (outcome === "aborted") return "rollback";
    throw new Error(
      `the commit record of transaction ${gtrid} was changed: set its ${OUTCOME} to committed or aborted`,
    );
  }

  mayBeCommitted(_: string, error: unknown): boolean {
    return isFromSdk(error) && isServerFault(error);
  }

  async expire(gtrid: string): Promise<void> {
    await this.#update(gtrid, {
      UpdateExpression: "SET #ttl = :at",
      ConditionExpression: `attribute_exists(${OUTCOME})`,
      ExpressionAttributeNames: { "#ttl": this.#table.ttlAttribute },
      ExpressionAttributeValues: { ":at": { N: String(Math.ceil(Date.now() / 1_000) + KEPT_SECONDS) } },
    }).catch((error) => {
      if (error?.name !== "ConditionalCheckFailedException") throw error;
    });
  }

  blame(error: unknown, isUnproven = false): ReturnType<DatabaseHealth["blame"]> {
    if (!isFromSdk(error)) return "message";
    if (isUnproven && !this.#sdk.isAnswer(error)) return "unknown";
    return isServerFault(error) ? "busy" : "unknown";
  }

  /** Resolves if the table takes writes. Changes nothing. */
  probe(): Promise<void> {
    return this.expire(newGtrid(this.#table.prefix));
  }

  async #write(TransactItems: readonly object[], untilMs: number): Promise<void> {
    const beforeAttempt = (): void => {
      if (Date.now() > untilMs) throw new Error("a commit may take at most an hour: run the transaction again");
    };
    for (let attempt = 1; ; attempt++) {
      try {
        await this.#sdk.call("TransactWriteItems", { TransactItems }, { beforeAttempt });
        return;
      } catch (error) {
        if (attempt === BUSY_ATTEMPTS || !isCancelledBy(error, BUSY)) throw error;
        await pause(Math.random() * 20 * 2 ** attempt, this.#signal);
      }
    }
  }

  #update(gtrid: string, change: object): Promise<UpdateItemOutput> {
    const input = { TableName: this.#table.name, Key: this.#table.keyOf(gtrid), ...change };
    return this.#sdk.call("UpdateItem", input, { signal: this.#signal });
  }
}

const THROTTLED = ["ThrottlingError", "ProvisionedThroughputExceeded"];
const BUSY = ["TransactionConflict", ...THROTTLED];

/** The SDK's errors have `$metadata`. */
const isFromSdk = (error: unknown): boolean => "$metadata" in Object(error);

/** For an error of the SDK: DynamoDB has throttled the call, or has not answered it properly. */
const isServerFault = (error: unknown): boolean => {
  const { name, $metadata } = error as TransactionCanceledException;
  const isThrottled = /^(Throttling|ProvisionedThroughputExceeded|RequestLimitExceeded)/.test(name);
  return isThrottled || isCancelledBy(error, THROTTLED) || ($metadata?.httpStatusCode ?? 500) >= 500;
};

/** The transaction may succeed when its function reads the items again. */
export const isConflict = (error: unknown): boolean =>
  error instanceof TransactionAbortedError || isCancelledBy(error, [...BUSY, "ConditionalCheckFailed"]);

const isCancelledBy = (error: unknown, codes: readonly string[]): boolean => {
  const reasons = (error as Partial<TransactionCanceledException> | undefined)?.CancellationReasons;
  return reasons?.every(({ Code = "None" }) => Code === "None" || codes.includes(Code)) ?? false;
};
