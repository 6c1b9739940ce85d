import { type Anomaly, inOrder } from "./anomaly.ts";
import { partitionOf, sequenceOf } from "./check-order.ts";
import { rulesOf } from "./ends.ts";
import { type Facts, isBefore, isCertain, mayRemain, type Sent } from "./facts.ts";
import type { Entry } from "./history.ts";

/** Limited queues stay within their limits, and only they refuse messages. A drop-oldest queue evicts the oldest messages. */
export const limits = (facts: Facts): readonly Anomaly[] => [
  ...facts.entries.flatMap((entry) => exceeded(facts, entry)),
  ...facts.entries.flatMap((entry) => refusedWithoutCause(facts, entry)),
  ...facts.entries.flatMap(miscountedBytes),
  ...[...facts.rules].flatMap(([queue, { overflow }]) => (overflow === "ring" ? droppedOutOfOrder(facts, queue) : [])),
];

/** During the soak, counts from several records may be from different moments. At the end they must match. */
const exceeded = (facts: Facts, entry: Entry): readonly Anomaly[] => {
  const { request, response } = entry;
  if (request.call !== "stats" || request.isFinal !== true || response === undefined || !("stats" in response))
    return [];
  const { maxMessages = Number.POSITIVE_INFINITY } = rulesOf(facts, request.queue);
  const { available, leased, held } = response.stats;
  if (available + leased + held <= maxMessages) return [];
  const says = `${request.queue} has ${available + leased + held} messages, but its limit is ${maxMessages}`;
  return [{ name: "limit exceeded", says, slice: [entry] }];
};

/** A drained queue takes exactly as many bytes as its limit allows. */
const miscountedBytes = (entry: Entry): readonly Anomaly[] => {
  const { request, response } = entry;
  if (request.call !== "fill" || response === undefined || !("room" in response) || response.room === "exact")
    return [];
  const name = response.room === "too much" ? "limit exceeded" : "refused without a cause";
  return [{ name, says: `${request.queue} is empty, and has ${response.room} room for bytes`, slice: [entry] }];
};

/** If a call was refused because a queue is full, one of its queues has a limit and got enough messages to reach it. */
const refusedWithoutCause = (facts: Facts, entry: Entry): readonly Anomaly[] => {
  const { request, response } = entry;
  if (request.call !== "enqueue" && request.call !== "publish") return [];
  if (response === undefined || !("refused" in response) || response.refused !== "resource-limit-exceeded") return [];
  const queues = request.call === "enqueue" ? [request.queue] : request.queues;
  const mayBeFull = queues.some((queue) => {
    const { maxMessages, maxBytes } = rulesOf(facts, queue);
    // The bytes are checked at the end, when their sum is known.
    if (maxBytes !== undefined) return true;
    return maxMessages !== undefined && sentTo(facts, queue, entry) + request.messages.length > maxMessages;
  });
  if (mayBeFull) return [];
  const says = `${queues.join(", ")} refused ${request.messages.length} messages as full, but had capacity`;
  return [{ name: "refused without a cause", says, slice: [entry] }];
};

/** The messages that may have been on the queue when the refusal was answered. */
const sentTo = (facts: Facts, queue: string, refusal: Entry): number =>
  [...facts.sent.values()].filter(
    (one) => one.queue === queue && mayRemain(facts, one, refusal) && !isBefore(refusal, one.entry),
  ).length;

/**
 * Finds a dropped message and an older one that was always available but is still there at the end. A message was always
 * available if it is not marked `redelivered` at the end. A drop-oldest queue does not drop delayed messages.
 */
const droppedOutOfOrder = (facts: Facts, queue: string): readonly Anomaly[] => {
  const all = [...facts.sent.values()].filter(
    ({ queue: at, xid, entry, isPersisted }) => at === queue && xid === undefined && isPersisted && isCertain(entry),
  );
  const gone = all.filter(
    ({ message, ttlSeconds }) => ttlSeconds === undefined && !facts.outs.has(message) && !facts.rejects.has(message),
  );
  const left = all.filter(({ message, delaySeconds }) => {
    const [first, ...more] = facts.outs.get(message) ?? [];
    return (
      delaySeconds === 0 && first?.entry.request.call === "drain" && !first.delivered.redelivered && more.length === 0
    );
  });
  const partition = (sent: Sent): string => partitionOf({ sequence: sequenceOf(facts, sent) ?? 0n });
  for (const dropped of gone) {
    const older = left.find((one) => isBefore(one.entry, dropped.entry) && partition(one) === partition(dropped));
    if (older === undefined) continue;
    const drain = facts.outs.get(older.message)?.[0]?.entry;
    const says = `${queue} dropped ${dropped.message} and kept ${older.message}, which is older`;
    return [{ name: "dropped out of order", says, slice: inOrder(older.entry, dropped.entry, drain) }];
  }
  return [];
};
