/**
 * A message that has failed for good is never dropped. It is _stuck_ if it can't become a dead letter: because no dead-letter queue takes
 * it, or because its group waits for it. It keeps its place, and gets one more delivery each hour, until one succeeds, an operator
 * removes it, or a later failure can make it a dead letter.
 */
import { LONGEST_BACK_OFF_SECONDS } from "../../client/src/retry-policy.ts";
import { attemptOf, type MessageBatch, messageStateAt, visibleAfter } from "./message-batch.ts";

export const STUCK_CAUSES = ["group", "no-dead-letter-queue", "dead-letters-full", "dead-letters-deleted"] as const;

export type StuckCause = (typeof STUCK_CAUSES)[number];

/** Lets these messages stay, although `after` may have settled them. */
export const withStuck = (
  before: MessageBatch,
  after: MessageBatch,
  indexes: readonly number[],
  nowMs: number,
): MessageBatch => {
  if (indexes.length === 0) return after;
  const states = [...after.states];
  const stuck = { ...before.stuck };
  const visibleAtMs = visibleAfter(nowMs, LONGEST_BACK_OFF_SECONDS);
  for (const index of indexes) {
    const deliveries = attemptOf(messageStateAt(before, index));
    states[index] = { state: "available", deliveries, visibleAtMs };
    stuck[index] = deliveries;
  }
  return { ...after, version: before.version + 1, states, stuck };
};

export const stuckIndexes = ({ stuck = {}, states }: MessageBatch): readonly number[] =>
  Object.keys(stuck)
    .map(Number)
    .filter((index) => states[index]?.state !== "settled");
