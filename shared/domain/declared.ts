/**
 * A declared queue has the safe defaults, which other queues can't get without changing the behaviour of existing programs. Those of the
 * service are ordinary settings. Those of handlers follow from the setting `declared`, which each
 * delivery passes on: a consumer needs no call for it, and no right to read settings.
 */
import { DECLARED_TIMEOUT_SECONDS } from "../../client/src/retry-policy.ts";
import { NAME_LENGTH } from "./limits.ts";
import { isInOrder, type Message } from "./message.ts";
import { unusedSettings } from "./optional-settings.ts";
import { defaultPush } from "./push.ts";
import { defaultDeliveries, defaultSettings, type QueueSettings, type SettingsChanges } from "./queue.ts";
import { type Refusal, refuseFields } from "./refusal.ts";

export const DEAD_LETTERS_SUFFIX = ".dead-letters";

const LONGEST_NAME = NAME_LENGTH - DEAD_LETTERS_SUFFIX.length;

/** What a delivery tells its consumer about a declared queue. */
export interface DeclaredTerms {
  readonly maxDeliveries: number;
  readonly handlerTimeoutSeconds: number;
  readonly warnOfGroups?: true;
}

export const termsOf = ({ maxDeliveries, warnOfGroups }: QueueSettings, { properties }: Message): DeclaredTerms => ({
  maxDeliveries,
  handlerTimeoutSeconds: DECLARED_TIMEOUT_SECONDS,
  ...(warnOfGroups && maxDeliveries > 0 && isInOrder(properties) && { warnOfGroups }),
});

export const refuseDeclaration = (name: string, given: SettingsChanges): Refusal | undefined => {
  if (name.endsWith(DEAD_LETTERS_SUFFIX)) {
    const message = `must not end in ${DEAD_LETTERS_SUFFIX}, because such a queue keeps the failed jobs of another: declare that one instead`;
    return refuseFields({ path: "queue", message });
  }
  if (name.length > LONGEST_NAME) {
    const message = `must have at most ${LONGEST_NAME} characters, to leave room for ${DEAD_LETTERS_SUFFIX}: choose a shorter name`;
    return refuseFields({ path: "queue", message });
  }
  if (given.deadLetterQueue !== null || !given.maxDeliveries) return undefined;
  const message = "would drop failed jobs, because deadLetterQueue is null: leave out one of the two";
  return refuseFields({ path: "maxDeliveries", message });
};

/** Resets each omitted setting, except a pause, a subscription, the dead-letter queue, and what a queue can't lose. */
export const declaredChanges = (name: string, given: SettingsChanges, current: QueueSettings): SettingsChanges => {
  const ownName = name + DEAD_LETTERS_SUFFIX;
  const { deadLetterQueue = current.deadLetterQueue ?? ownName, partitions = 1, push } = given;
  return {
    ...defaultSettings,
    ...unusedSettings,
    maxDeliveries: defaultDeliveries({ deadLetterQueue, declared: true }),
    maxMessages: undefined,
    maxBytes: undefined,
    tenants: undefined,
    warnOfGroups: given.deadLetterQueue === undefined && deadLetterQueue === ownName,
    ...given,
    declared: true,
    deadLetterQueue,
    partitions: partitions > current.partitions ? partitions : undefined,
    paused: given.paused || undefined,
    push: push && { ...defaultPush, ...push, paused: push.paused || undefined },
  };
};
