/**
 * What a declaration does to a queue's settings. It owns only those that it names, so that operators and other programs can set the
 * others. The queue remembers their names, because a setting that the next declaration leaves out returns to its default.
 *
 * A declaration without settings may be that of a sender, which only needs the queue to exist. So it leaves nothing out, and removes
 * only the settings for which it gives null.
 */
import { DEAD_LETTERS_SUFFIX, NAME_LENGTH } from "./limits.ts";
import { unusedSettings } from "./optional-settings.ts";
import { defaultPush } from "./push.ts";
import { defaultDeliveries, defaultSettings, type Queue, type SettingsChanges } from "./queue.ts";

/** A dead-letter queue has none of its own, and neither has a queue whose name leaves no room for the suffix. */
export const ownDeadLetterQueue = (name: string): string | null =>
  name.endsWith(DEAD_LETTERS_SUFFIX) || name.length + DEAD_LETTERS_SUFFIX.length > NAME_LENGTH
    ? null
    : name + DEAD_LETTERS_SUFFIX;

/** For a queue whose user names no dead-letter queue. */
export const defaultDeadLetters = (name: string): { deadLetterQueue: string | null; groupsWait: boolean } => {
  const deadLetterQueue = ownDeadLetterQueue(name);
  return { deadLetterQueue, groupsWait: deadLetterQueue !== null };
};

/** Sorted. Null removes a setting, except that a queue without a dead-letter queue is a choice. */
export const namesIn = (given: SettingsChanges): readonly string[] =>
  Object.entries(given)
    .flatMap(([name, value]) => (value === undefined || (value === null && name !== "deadLetterQueue") ? [] : name))
    .toSorted();

/** A queue can't lose the others. Nor does a declaration end a pause, or a subscription that may have another owner. */
const { partitions: _partitions, maxMessages: _messages, maxBytes: _bytes, ...ofAll } = defaultSettings;
const { paused: _paused, tenants: _tenants, priorities: _priorities, ...ofSome } = unusedSettings;
const RESETS: SettingsChanges = { ...ofAll, ...ofSome };

/** Changes that give these settings their defaults. `given`: the changes that will follow them. */
export const resetsOf = (
  { name, settings }: Queue,
  names: readonly string[],
  given: SettingsChanges,
): SettingsChanges => {
  const resets: SettingsChanges = {
    ...Object.fromEntries(Object.entries(RESETS).filter(([setting]) => names.includes(setting))),
    ...(names.includes("deadLetterQueue") && defaultDeadLetters(name)),
  };
  const { deadLetterQueue = settings.deadLetterQueue } = { ...resets, ...given };
  return names.includes("maxDeliveries")
    ? { ...resets, maxDeliveries: defaultDeliveries({ deadLetterQueue }) }
    : resets;
};

/** The declared settings that differ from their defaults, and that null removes. For `deadLetterQueue`, it would end dead letters. */
export const keptBy = (queue: Queue): readonly string[] =>
  Object.entries(resetsOf(queue, queue.named?.filter((name) => name !== "deadLetterQueue") ?? [], {}))
    .filter(([name, usual]) => (Reflect.get(queue.settings, name) ?? usual) !== usual)
    .map(([name]) => name);

/** It neither resumes the queue, nor lowers the partitions to which it has grown. `named`: what is declared afterwards. */
export const declaredChanges = (queue: Queue, given: SettingsChanges, named: readonly string[]): SettingsChanges => {
  const { partitions = 1, paused, push } = given;
  const omitted = queue.named?.filter((name) => !named.includes(name)) ?? [];
  return {
    ...resetsOf(queue, omitted, given),
    ...given,
    partitions: partitions > queue.settings.partitions ? partitions : undefined,
    paused: paused || undefined,
    push: push && { ...defaultPush, ...push, paused: push.paused || undefined },
  };
};
