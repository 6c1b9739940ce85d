/** The command queue in SQS. Batches keep the order of each group, and failed entries are sent again. */
import { createHash } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import {
  type BatchResultErrorEntry,
  ChangeMessageVisibilityCommand,
  SendMessageBatchCommand,
  type SendMessageBatchRequestEntry,
  SQSClient,
} from "@aws-sdk/client-sqs";
import { asUnavailable, isThrottling } from "../aws-errors.ts";
import { SQS_BATCH_BYTES, SQS_BATCH_ENTRIES } from "../domain/limits.ts";
import { Unavailable } from "../domain/refusal.ts";
import type { CommandQueue, QueuedMessage, ReceivedFrom } from "./port.ts";

/** Consecutive batches with a failed entry. Waits about 3 s in total, in addition to the SDK's own retries. */
const MAX_ATTEMPTS = 10;
const FIRST_WAIT_MS = 10;
const LONGEST_WAIT_MS = 600;

/** Reuses connections between calls. A response that takes longer than 5 s counts as lost, and the SDK retries. */
export const commandQueueClient = (endpoint: string | undefined): SQSClient =>
  new SQSClient({
    maxAttempts: 4,
    // Without `throwOnRequestTimeout`, the SDK only logs a late response and waits forever.
    requestHandler: { connectionTimeout: 3_000, requestTimeout: 5_000, throwOnRequestTimeout: true },
    ...(endpoint !== undefined && { endpoint }),
  });

/** Created for each call. */
export class SqsCommandQueue implements CommandQueue {
  readonly #client: SQSClient;
  readonly #queueUrl: string;
  readonly #open = new Set<Promise<unknown>>();

  constructor(client: SQSClient, queueUrl: string) {
    this.#client = client;
    this.#queueUrl = queueUrl;
  }

  /**
   * Waits for all started requests. Lambda freezes the process after the response, and would continue them in a later
   * call.
   */
  async drain(): Promise<void> {
    while (this.#open.size > 0) await Promise.allSettled(this.#open);
  }

  send(messages: readonly QueuedMessage[]): Promise<void> {
    return this.#tracked(this.#sendAll(messages));
  }

  redeliverAfter({ queueArn, receipt }: ReceivedFrom, seconds: number): Promise<void> {
    // The URL of the dead-letter queue differs only in the name.
    const QueueUrl = this.#queueUrl.replace(/[^/]+$/, queueArn.slice(queueArn.lastIndexOf(":") + 1));
    const command = new ChangeMessageVisibilityCommand({
      QueueUrl,
      ReceiptHandle: receipt,
      VisibilityTimeout: seconds,
    });
    const ignore = () => {};
    return this.#tracked(this.#client.send(command).then(ignore, ignore));
  }

  #tracked(work: Promise<void>): Promise<void> {
    this.#open.add(work);
    const done = () => this.#open.delete(work);
    work.then(done, done);
    return work;
  }

  async #sendAll(messages: readonly QueuedMessage[]): Promise<void> {
    let waiting = messages.map(entryOf);
    for (let failedRounds = 0; waiting.length > 0;) {
      const batch = nextBatch(waiting);
      const failed = new Set((await this.#sendBatch(batch)).map(({ Id }) => Number(Id)));
      const sent = new Set(batch.filter((_, at) => !failed.has(at)));
      waiting = waiting.filter((entry) => !sent.has(entry));
      if (failed.size > 0) await backOff(failedRounds++);
      else failedRounds = 0;
    }
  }

  /** Returns the entries that failed. */
  async #sendBatch(batch: readonly Entry[]): Promise<readonly BatchResultErrorEntry[]> {
    const Entries = batch.map((entry, at) => ({ ...entry, Id: String(at) }));
    const answer = await asUnavailable("the command queue", () =>
      this.#client.send(new SendMessageBatchCommand({ QueueUrl: this.#queueUrl, Entries })),
    );
    const failed = answer.Failed ?? [];
    const refused = failed.find((entry) => entry.SenderFault === true && !isThrottling(entry.Code ?? ""));
    if (refused !== undefined) throw new Error(`the command queue rejected a message: ${refused.Code}`);
    return failed;
  }
}

type Entry = Omit<SendMessageBatchRequestEntry, "Id"> & {
  readonly MessageGroupId: string;
  readonly MessageBody: string;
};

/**
 * SQS allows only 128 ASCII characters in ids, so they are hashed. It rejects U+FFFE and U+FFFF in bodies, and some
 * emulators reject everything above U+FFFF. JSON can escape these characters.
 */
const entryOf = ({ group, id, body }: QueuedMessage): Entry => ({
  MessageGroupId: hashOf(group),
  MessageDeduplicationId: hashOf(id),
  MessageBody: body.replace(
    /[\ud800-\udfff\ufffe\uffff]/g,
    (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`,
  ),
});

const hashOf = (text: string): string => createHash("sha256").update(text).digest("base64url");

/**
 * Takes the first messages that fit, at most one of each group. If an entry fails, a later one of the same group must
 * not be in the queue yet: it could not be sent again behind the failed one, because SQS drops a repeated id.
 */
const nextBatch = (waiting: readonly Entry[]): readonly Entry[] => {
  const batch: Entry[] = [];
  const groups = new Set<string>();
  let bytes = 0;
  for (const entry of waiting) {
    if (groups.has(entry.MessageGroupId)) continue;
    groups.add(entry.MessageGroupId);
    bytes += Buffer.byteLength(entry.MessageBody);
    // SQS rejects a message that is too large on its own.
    if (batch.length === SQS_BATCH_ENTRIES || (batch.length > 0 && bytes > SQS_BATCH_BYTES)) break;
    batch.push(entry);
  }
  return batch;
};

/** Waits with full jitter. */
const backOff = async (round: number): Promise<void> => {
  if (round >= MAX_ATTEMPTS) throw new Unavailable("the command queue kept rejecting messages: repeat the call");
  await sleep(Math.random() * Math.min(LONGEST_WAIT_MS, FIRST_WAIT_MS * 2 ** round));
};
