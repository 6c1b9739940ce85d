/**
 * Records that expire: deduplication ids, idempotency keys, outcomes of branches. Check `until`, because DynamoDB
 * deletes expired records late.
 */

import type { Branch, RememberedOutcome } from "../domain/branch.ts";
import type { EnqueuedCopy, QueueResult } from "../domain/enqueue.ts";
import { INLINE_RECORD_BYTES, REMEMBERED_SECONDS } from "../domain/limits.ts";
import type { Add } from "../domain/operation.ts";
import { type Pack, UNPACKED } from "../domain/pack.ts";
import type { Queue } from "../domain/queue.ts";
import { parseXid, type Xid } from "../domain/xid.ts";
import { branchItem, readBranch } from "./branch.ts";
import { bytes, integer, integerOrZero, list, map, text } from "./item-reader.ts";
import { branchKey, deduplicationKey, idempotencyKey, outcomeKey } from "./keys.ts";
import { operationValue, readOperation } from "./operation.ts";
import { check, type Item, itemBytes, mustHaveExpired, put, remove, type Write } from "./write.ts";

export const expiryAttributes = (nowMs: number, seconds = REMEMBERED_SECONDS) => ({
  until: nowMs + seconds * 1000,
  ttl: Math.floor(nowMs / 1000) + seconds,
});

export const rememberedSince = (item: Item): number =>
  integerOrZero(item, "at") || integer(item, "until") - REMEMBERED_SECONDS * 1000;

export const unlessExpired = (item: Item | undefined, nowMs: number): Item | undefined =>
  item !== undefined && integer(item, "until") > nowMs ? item : undefined;

/** The first message with a deduplication id. */
export interface OriginalMessage extends Required<EnqueuedCopy> {
  /** Of a large enqueue: the message may not be on its queue while this branch exists. */
  readonly branch?: Xid | undefined;
}

export const putDeduplication = (
  queue: Omit<Queue, "settings">,
  id: string,
  first: OriginalMessage,
  nowMs: number,
): Write => {
  const seconds = queue.sqs?.deduplicationSeconds;
  const item = {
    id: first.messageId,
    q: first.sequence,
    ...(first.branch !== undefined && { x: first.branch }),
    ...expiryAttributes(nowMs, seconds),
    ...(seconds !== undefined && { at: nowMs }),
  };
  return put(deduplicationKey(queue, id), item, mustHaveExpired(nowMs));
};

/** One write for each of these messages that has a deduplication id and a sequence. */
export const putDeduplications = ({ queue, enqueued }: QueueResult, nowMs: number, branch?: Xid): readonly Write[] =>
  [...enqueued].flatMap(([{ properties }, { messageId, sequence }]) =>
    properties.deduplicationId === undefined || sequence === undefined
      ? []
      : [putDeduplication(queue, properties.deduplicationId, { messageId, sequence, branch }, nowMs)],
  );

export const readDeduplication = (item: Item): OriginalMessage => ({
  messageId: text(item, "id"),
  sequence: text(item, "q"),
  ...("x" in item && { branch: parseXid(text(item, "x")) }),
});

/** The request with an idempotency key, as a hash, and its compressed response. */
export interface Answered {
  readonly hash: string;
  readonly answer: Uint8Array;
}

export const putIdempotency = (principal: string, key: string, answered: Answered, nowMs: number): Write => {
  const item = { h: answered.hash, a: answered.answer, ...expiryAttributes(nowMs) };
  return put(idempotencyKey(principal, key), item, mustHaveExpired(nowMs));
};

/** Allows the request again after it was cancelled. */
export const forgetIdempotency = (principal: string, key: string): Write => remove(idempotencyKey(principal, key));

export const readIdempotency = (item: Item): Answered => ({ hash: text(item, "h"), answer: bytes(item, "a") });

/**
 * Replaces the outcome of an earlier incarnation. `added`: what the commit enqueued. It is stored only if it costs no
 * extra write unit, and helps to repair a restored backup in which the messages are missing.
 */
export const putOutcome = (
  branch: Ended,
  outcome: Outcome,
  added?: readonly Add[],
  keptFromMs = outcome.completedAtMs,
): Write => {
  const key = outcomeKey(branch.xid);
  const item = outcomeItem(branch, outcome, keptFromMs);
  const withAdded = { ...item, ops: (added ?? []).map(operationValue) };
  const isKept = added !== undefined && itemBytes({ ...key, ...withAdded }) <= INLINE_RECORD_BYTES;
  return put(key, isKept ? withAdded : item);
};

type Ended = Pick<Branch, "xid" | "incarnation" | "work">;
type Outcome = Omit<RememberedOutcome, "incarnation" | "work">;

const outcomeItem = ({ incarnation, work }: Ended, outcome: Outcome, keptFromMs: number): Item => ({
  inc: incarnation,
  o: outcome.outcome,
  r: outcome.reason,
  ...(outcome.isRepeatable && { ok: true }),
  at: outcome.completedAtMs,
  ...(outcome.dropped > 0 && { x: outcome.dropped }),
  ...(work !== undefined && { wh: work }),
  ...expiryAttributes(keptFromMs),
});

/** The outcome of a pack that was unpacked. It stops a late prepare, and has the pack for the repair of a backup that lacks a part. */
export const putUnpacked = (pack: Ended | Pack, atMs: number, keptFromMs = atMs): Write => {
  const outcome = {
    outcome: "rolled-back",
    reason: UNPACKED,
    isRepeatable: false,
    completedAtMs: atMs,
    dropped: 0,
  } as const;
  const item = outcomeItem(pack, outcome, keptFromMs);
  return put(outcomeKey(pack.xid), { ...item, ...("parts" in pack && { un: branchItem(pack) }) });
};

/** Undefined if the outcome has no pack. */
export const readUnpacked = (xid: Xid, item: Item): Branch | undefined =>
  "un" in item ? readBranch({ ...map(item, "un"), ...branchKey(xid) }) : undefined;

/** What the commit enqueued; undefined if the record does not have it. */
export const readAdded = (item: Item): readonly Add[] | undefined =>
  item.ops === undefined
    ? undefined
    : list(item, "ops")
        .map((value) => readOperation(item, value))
        .filter((operation) => operation.kind === "add");

export const readOutcome = (item: Item): RememberedOutcome => ({
  incarnation: text(item, "inc"),
  outcome: text(item, "o") === "committed" ? "committed" : "rolled-back",
  reason: text(item, "r"),
  isRepeatable: item.ok === true,
  completedAtMs: integer(item, "at"),
  dropped: integerOrZero(item, "x"),
  ...("wh" in item && { work: text(item, "wh") }),
});

/** No branch with this xid has ended in the last 24 h. */
export const checkNoOutcome = (xid: Xid, nowMs: number): Write => check(outcomeKey(xid), mustHaveExpired(nowMs));
