/** The ways in which a message may leave a queue without being accepted. */
import { effectOf, type Facts, isBefore, mayRemain, type Sent } from "./facts.ts";
import type { QueueRules } from "./history.ts";

const noRules: QueueRules = {};

export const rulesOf = ({ rules }: Facts, queue: string): QueueRules => rules.get(queue) ?? noRules;

/** The dead-letter queue of the message's queue. */
export const deadLetterQueueOf = (facts: Facts, { queue }: Sent): string | undefined =>
  rulesOf(facts, queue).deadLetterQueue;

/** Whether the message may be gone at the end although it was never accepted. That is not a loss. */
export const mayVanish = (facts: Facts, sent: Sent): boolean => {
  const deadLetterQueue = deadLetterQueueOf(facts, sent);
  if (mayBeDropped(facts, sent) || mayBeLostOnItsWay(facts, sent) || mayBeAbsorbed(facts, sent)) return true;
  // A message that has failed stays if no dead-letter queue takes it.
  if (deadLetterQueue !== undefined && rulesOf(facts, deadLetterQueue).messageTtlSeconds !== undefined) return true;
  const mayExpire = sent.ttlSeconds !== undefined || rulesOf(facts, sent.queue).messageTtlSeconds !== undefined;
  return mayExpire && (deadLetterQueue === undefined || rulesOf(facts, deadLetterQueue).maxMessages !== undefined);
};

/** A drop-oldest queue only evicts a message if at least as many others as its limit may have been there with it. */
const mayBeDropped = (facts: Facts, { message, queue, entry }: Sent): boolean => {
  const { overflow, maxMessages } = rulesOf(facts, queue);
  if (overflow !== "ring" || maxMessages === undefined) return false;
  const others = [...facts.sent.values()].filter(
    (other) => other.queue === queue && other.message !== message && mayRemain(facts, other, entry),
  );
  return others.length >= maxMessages;
};

/** Only a message of the same key absorbs a send, and is delivered after that. */
const mayBeAbsorbed = (facts: Facts, { message, queue, key, entry }: Sent): boolean =>
  key !== undefined &&
  !facts.outs.has(message) &&
  [...facts.sent.values()].some(
    (other) =>
      other.key === key &&
      other.queue === queue &&
      facts.outs.get(other.message)?.some((out) => !isBefore(out.entry, effectOf(facts, entry))),
  );

/** Transient messages may be dropped by a full queue, or lost in a crash. Once delivered, they were stored. */
const mayBeLostOnItsWay = (facts: Facts, { message, queue, entry, isPersisted }: Sent): boolean =>
  !isPersisted &&
  !facts.outs.has(message) &&
  (rulesOf(facts, queue).maxMessages !== undefined ||
    facts.entries.some(
      ({ request, n }) => n > entry.n && request.call === "event" && request.what === KILL_OF_EVERYTHING,
    ));

export const KILL_OF_EVERYTHING = "kill -9 of everything";
