import { MESSAGES_PER_BATCH } from "../../../domain/limits.ts";
import type { MessageBatch } from "../../../domain/message-batch.ts";
import { partitionsOf, placeOf, type Queue } from "../../../domain/queue.ts";
import { counterKey } from "../../../records/keys.ts";
import { readPartitionCounter } from "../../../records/queue.ts";
import type { Context } from "../../core/context.ts";
import { splitWhile } from "../../core/lists.ts";
import { refreshedBatchesOf } from "../../transactions/resolve.ts";

export interface Selected {
  readonly batch: MessageBatch;
  readonly indexes: readonly number[];
}

/**
 * The messages with these sequences, or all that were on the queue when the call began. Reads one page of a partition at a time.
 * Sequences of other messages are ignored: they may have been settled.
 */
export const selectMessages = (
  context: Context,
  queue: Queue,
  sequences: readonly string[] | undefined,
): AsyncGenerator<readonly Selected[]> =>
  sequences === undefined ? selectAll(context, queue) : selectChosen(context, queue, sequences);

async function* selectAll(context: Context, queue: Queue): AsyncGenerator<readonly Selected[]> {
  const partitions = partitionsOf(queue);
  const counters = await context.store.readAll(partitions.map(counterKey));
  for (const [i, partition] of partitions.entries()) {
    const counter = counters[i];
    // Messages that are enqueued later have no lower position.
    const end = counter === undefined ? 0 : readPartitionCounter(counter).enqueued;
    for await (const page of refreshedBatchesOf(context, queue, partition)) {
      const earlier = page.filter(({ batch }) => batch.key.position < end);
      yield earlier.map(({ batch, states }) => ({ batch, indexes: [...states.keys()] }));
      if (earlier.length < page.length) break;
    }
  }
}

async function* selectChosen(
  context: Context,
  queue: Queue,
  sequences: readonly string[],
): AsyncGenerator<readonly Selected[]> {
  const inOrder = [...new Set(sequences)].toSorted((a, b) => (BigInt(a) < BigInt(b) ? -1 : 1));
  const places = inOrder.flatMap((sequence) => placeOf(queue, sequence) ?? []);
  // Partitions take turns in the order of sequences.
  const byPartition = [...Map.groupBy(places, ({ partition }) => partition).values()];
  // Where the next message is far away, reading on would cost more than another query.
  const ranges = byPartition.flatMap((own) =>
    splitWhile(own, (range, next) => next.position - (range.at(-1) ?? next).position <= MESSAGES_PER_BATCH),
  );
  for (const range of ranges) {
    const positions = range.map(({ position }) => position);
    const [first] = range;
    const limits = { from: Math.max(0, first.position - MESSAGES_PER_BATCH + 1), to: positions.at(-1) ?? 0 };
    for await (const page of refreshedBatchesOf(context, queue, first, limits)) {
      yield page.flatMap(({ batch, states }) => {
        const indexes = positions.map((position) => position - batch.key.position).filter((i) => i in states);
        return indexes.length === 0 ? [] : [{ batch, indexes }];
      });
    }
  }
}
