/**
 * Which queues get a lost message. A prepare tells its client where an exchange has routed each message, and which it has dropped as a
 * duplicate, and the log has that. So a replay needs neither the bindings nor the deduplication ids of that time.
 */
import type { Addressed } from "../../client/src/coordinator/branch.ts";
import { type Logged, readLog } from "../../client/src/coordinator/redo-log.ts";
import type { Outgoing } from "../../shared/domain/enqueue.ts";
import { identityOfSent } from "../../shared/domain/identity.ts";
import type { Message } from "../../shared/domain/message.ts";
import type { Ledger, Lost } from "./ledger.ts";

export interface Sent extends Addressed {
  /** Undefined for a publish whose routes the log lacks. */
  readonly queues: readonly string[] | undefined;
}

/** What a replay has to do for a lost transaction. */
export interface Left extends Pick<Logged, "timers"> {
  readonly sent: readonly Sent[];
}

export const sizeOf = ({ sent, timers }: Left): number =>
  sent.reduce((sum, { queues }) => sum + (queues?.length ?? 1), timers.length);

export function sentOf({ sent, routes }: Logged): readonly Sent[] {
  const byIndex = new Map<number, string[]>();
  for (const { queue, messages } of routes ?? [])
    for (const index of messages) byIndex.getOrInsert(index, []).push(queue);
  return sent.map((one, index) => {
    if (routes !== undefined) return { ...one, queues: byIndex.get(index) ?? [] };
    return { ...one, queues: "queue" in one.target ? [one.target.queue] : undefined };
  });
}

/** The store must still see a handled job that has a deduplication id or a cohort. */
export function workLeftOf(record: Lost, ledger: Ledger, logged = readLog(record)): Left {
  if (logged === undefined) return { sent: [], timers: [] };
  const isLeft = ({ message }: Sent, queue: string): boolean => {
    const identity = identityOfSent(queue, message);
    if (ledger.isStored(identity)) return false;
    if (message.deduplicationId !== undefined || message.cohort !== undefined) return !record.isPartial;
    // A job with a key may be missing because another has absorbed it.
    return !ledger.wasHandled(identity) && !(record.isPartial && message.key !== undefined);
  };
  const sent = sentOf(logged).flatMap((one) => narrowed(one, (queue) => isLeft(one, queue), !record.isPartial));
  return { sent, timers: record.isPartial ? [] : logged.timers };
}

/** The message with only some of its queues, or nothing. */
export function narrowed(one: Sent, keeps: (queue: string) => boolean, keepsUnrouted: boolean): readonly Sent[] {
  const queues = one.queues?.filter(keeps);
  return (queues === undefined ? keepsUnrouted : queues.length > 0) ? [{ ...one, queues }] : [];
}

/** Addresses the parsed messages of this work to their queues. The copies of a message share its body. */
export function toQueues(parsed: readonly Outgoing[], { sent }: Left): readonly Outgoing[] {
  if (sent.some(({ queues }) => queues === undefined)) return parsed;
  const byQueue = new Map<string, Message[]>();
  for (const [index, message] of parsed.flatMap(({ messages }) => messages).entries()) {
    for (const queue of sent[index]?.queues ?? []) byQueue.getOrInsert(queue, []).push(message);
  }
  return [...byQueue].map(([queue, messages]) => ({ queue, messages }));
}
