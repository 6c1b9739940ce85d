import { isLimited, layoutsOf, mostPartitions, type PartitionRef, queueId } from "../../domain/queue.ts";
import { counterKey, partitionAt, settingsKey } from "../../records/keys.ts";
import {
  changeCountOf,
  type Load,
  readLoad,
  readQueue,
  recordLoad,
  updateSettings,
  versionOf,
} from "../../records/queue.ts";
import type { Key } from "../../records/write.ts";
import { Unavailable } from "../../store/port.ts";
import { logProblem } from "../../telemetry/log.ts";
import type { Context } from "../core/context.ts";

/** A process checks a queue again after this time. */
const CHECK_MS = 1_000;

/** A queue grows if it is throttled twice: a short peak needs no more partitions. */
const MIN_LOAD_MS = 2_000;
const MAX_LOAD_MS = 60_000;

/**
 * Enqueued and settled messages a second. A slower partition is throttled because other partitions use the same key for
 * their counters.
 */
const BUSY_CHANGES = 5;

const GROWTH_FACTOR = 4;

/** Gives more partitions to queues that DynamoDB throttles, because one partition key has too much traffic. */
export class QueueGrower {
  readonly #checkedAtMs = new Map<string, number>();

  /** `throttled`: the keys of throttled requests. Never throws, because the call that noticed them must not fail. */
  async grow(context: Context, throttled: readonly Key[]): Promise<void> {
    const partitions = throttled.flatMap((key) => partitionAt(key) ?? []);
    for (const [id, own] of Map.groupBy(partitions, queueId)) {
      // Newer partitions have higher numbers.
      const partition = own.reduce((newest, each) => (each.partition > newest.partition ? each : newest));
      const nowMs = context.now();
      if (nowMs < (this.#checkedAtMs.get(id) ?? 0) + CHECK_MS) continue;
      this.#checkedAtMs.set(id, nowMs);
      try {
        await growIfBusy(context, partition);
      } catch (error) {
        // The next throttled call tries again. The function that lists queues has no permission to write.
        const isExpected = error instanceof Unavailable || (error as Error).name === "AccessDeniedException";
        if (!isExpected) logProblem("a queue could not grow", { queue: partition.name }, error);
      }
    }
  }
}

const growIfBusy = async (context: Context, throttled: PartitionRef): Promise<void> => {
  const item = await context.store.read(settingsKey(throttled.name));
  const queue = item && readQueue(throttled.name, item);
  if (item === undefined || queue?.generation !== throttled.generation) return;
  const partitions = Math.min(GROWTH_FACTOR * queue.settings.partitions, mostPartitions(queue));
  // All messages of a queue with limits change its capacity, in one record.
  if (isLimited(queue.settings) || partitions === queue.settings.partitions) return;
  const newest = layoutsOf(queue).at(-1) ?? [];
  // New partitions don't help consumers that empty old ones.
  if (!newest.some(({ partition }) => partition === throttled.partition)) return;
  const before = readLoad(item);
  const nowMs = context.now();
  if (before !== undefined && nowMs < before.atMs + MIN_LOAD_MS) return;
  const counters = await context.store.readAll(newest.map(counterKey), "eventual");
  const changes = counters.map((counter) => changeCountOf(counter ?? { next: 0 }));
  const load = { atMs: nowMs, changes };
  if (before === undefined || !isBusy(before, load)) {
    await context.store.commit([recordLoad(queue, load)]);
    return;
  }
  await context.store.commit(updateSettings(queue, versionOf(item), { ...queue.settings, partitions }, nowMs));
  context.queues.forget(queue.name);
};

/** At least half of the partitions are busy. Otherwise few sessions cause the load, and each of them uses one partition. */
const isBusy = (before: Load, { atMs, changes }: Load): boolean => {
  const elapsedMs = atMs - before.atMs;
  if (elapsedMs > MAX_LOAD_MS || before.changes.length !== changes.length) return false;
  const busy = changes.filter((count, i) => (count - (before.changes[i] ?? 0)) * 1000 >= BUSY_CHANGES * elapsedMs);
  return 2 * busy.length >= changes.length;
};
