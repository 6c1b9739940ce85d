import { fnv1a } from "../../domain/name.ts";
import { text } from "../../records/item-reader.ts";
import { counterPk, partitionNamed } from "../../records/keys.ts";
import { changeCountOf, depthOf, isLive } from "../../records/queue.ts";
import type { Item } from "../../records/write.ts";
import type { Context } from "../core/context.ts";
import { recordsByName } from "../core/paging.ts";
import { type ListedQueue, listByCounters } from "./queues.ts";

export interface Backlogs {
  /** Those with the oldest messages first. */
  readonly queues: readonly { readonly name: string; readonly depth: number; readonly oldestAgeSeconds: number }[];
  /** The age of the oldest message that is neither on a dead-letter queue nor on a paused one. */
  readonly oldestAgeSeconds: number;
  readonly deadLetters: number;
  readonly failingSubscriptions: number;
  /** Paused queues that have messages. */
  readonly pausedQueues: number;
  /** There was no time to read all queues. */
  readonly isCutShort: boolean;
}

const QUEUES_PER_PAGE = 1_000;

/**
 * Reads the counters of all queues, and the settings and first batches of those that are not idle. A queue is idle if an earlier run
 * of this process found it empty, and its counters are unchanged. They alone prove nothing: after a crash, they may count a message
 * as settled that is still there.
 */
export const findBacklogs = async (context: Context): Promise<Backlogs> => {
  const { idle } = context.queues;
  const counters = await countersByName(context);
  const minute = Math.floor(context.now() / 60_000);
  for (const [name, { changes }] of idle) {
    if (changes !== changesOf(counters.get(name) ?? []) || isTurnOf(name, minute)) idle.delete(name);
  }
  const skipped = [...idle];
  const unread = [...counters].filter(([name]) => !idle.has(name));
  const listed: ListedQueue[] = [];
  do {
    listed.push(...(await listByCounters(context, new Map(unread.splice(0, QUEUES_PER_PAGE)))).queues);
  } while (unread.length > 0 && context.now() < context.stopAtMs);
  for (const { queue, depth } of listed) {
    const own = counters.get(queue.name) ?? [];
    // A message that is counted but not stored may still be on its way.
    if (depth > 0 || depthOf(own) > 0) continue;
    idle.set(queue.name, { changes: changesOf(own), deadLetterQueue: queue.settings.deadLetterQueue });
  }
  const deadLetterQueues = new Set([
    ...listed.map(({ queue }) => queue.settings.deadLetterQueue),
    ...skipped.map(([, { deadLetterQueue }]) => deadLetterQueue),
  ]);
  const queues = [
    ...listed.map(({ queue: { name }, depth, oldestAgeSeconds }) => ({
      name,
      depth,
      oldestAgeSeconds: oldestAgeSeconds ?? 0,
    })),
    ...skipped.map(([name]) => ({ name, depth: 0, oldestAgeSeconds: 0 })),
  ];
  const [deadLetters = [], others = []] = [true, false].map((isDead) =>
    queues.filter(({ name }) => deadLetterQueues.has(name) === isDead),
  );
  const paused = new Set(
    listed.flatMap(({ queue, depth }) => (queue.settings.paused && depth > 0 ? [queue.name] : [])),
  );
  return {
    queues: queues.toSorted((a, b) => b.oldestAgeSeconds - a.oldestAgeSeconds || (a.name < b.name ? -1 : 1)),
    oldestAgeSeconds: others
      .filter(({ name }) => !paused.has(name))
      .reduce((oldest, queue) => Math.max(oldest, queue.oldestAgeSeconds), 0),
    pausedQueues: paused.size,
    deadLetters: deadLetters.reduce((sum, { depth }) => sum + depth, 0),
    failingSubscriptions: listed.filter(({ pushFailure }) => pushFailure !== undefined).length,
    isCutShort: unread.length > 0,
  };
};

const countersByName = async (context: Context): Promise<ReadonlyMap<string, readonly Item[]>> => {
  const live: Item[] = [];
  for await (const counter of recordsByName(context, counterPk, { prefix: "" }))
    if (isLive(counter)) live.push(counter);
  return Map.groupBy(live, (counter) => partitionNamed(text(counter, "sk")).name);
};

const changesOf = (counters: readonly Item[]): string =>
  counters.map((counter) => `${text(counter, "sk")} ${changeCountOf(counter)}`).join();

/** A change of the settings leaves the counters as they are, so each idle queue is read once in this time. */
const IDLE_MINUTES = 60;

const isTurnOf = (name: string, minute: number): boolean => (fnv1a(name) + minute) % IDLE_MINUTES === 0;
