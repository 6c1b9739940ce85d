import type { Context } from "../core/context.ts";
import { type ListedQueue, listQueues } from "./queues.ts";

export interface Backlogs {
  /** Those with the oldest messages first. */
  readonly queues: readonly { readonly name: string; readonly depth: number; readonly oldestAgeSeconds: number }[];
  /** The age of the oldest message that is neither on a dead-letter queue nor on a paused one. */
  readonly oldestAgeSeconds: number;
  readonly deadLetters: number;
  readonly failingSubscriptions: number;
  /** Paused queues that have messages. */
  readonly pausedQueues: number;
  /** There was no time to read the queues after the last one by name. */
  readonly isCutShort: boolean;
}

const QUEUES_PER_PAGE = 1_000;

export const findBacklogs = async (context: Context): Promise<Backlogs> => {
  const listed: ListedQueue[] = [];
  let after: string | undefined;
  do {
    const page = await listQueues(context, { prefix: "", limit: QUEUES_PER_PAGE, after });
    listed.push(...page.queues);
    after = page.next;
  } while (after !== undefined && context.now() < context.stopAtMs);
  const deadLetterQueues = new Set(listed.map(({ queue }) => queue.settings.deadLetterQueue));
  const queues = listed.map(({ queue: { name }, depth, oldestAgeSeconds }) => ({
    name,
    depth,
    oldestAgeSeconds: oldestAgeSeconds ?? 0,
  }));
  const [deadLetters = [], others = []] = [true, false].map((isDead) =>
    queues.filter(({ name }) => deadLetterQueues.has(name) === isDead),
  );
  const paused = new Set(
    listed.flatMap(({ queue, depth }) => (queue.settings.paused && depth > 0 ? [queue.name] : [])),
  );
  return {
    queues: queues.toSorted((a, b) => b.oldestAgeSeconds - a.oldestAgeSeconds),
    oldestAgeSeconds: others
      .filter(({ name }) => !paused.has(name))
      .reduce((oldest, queue) => Math.max(oldest, queue.oldestAgeSeconds), 0),
    pausedQueues: paused.size,
    deadLetters: deadLetters.reduce((sum, { depth }) => sum + depth, 0),
    failingSubscriptions: listed.filter(({ pushFailure }) => pushFailure !== undefined).length,
    isCutShort: after !== undefined,
  };
};
