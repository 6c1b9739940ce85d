import type { EffectiveState } from "../../domain/message-batch.ts";
import { missingQueue } from "../../domain/queue.ts";
import type { Refusal } from "../../domain/refusal.ts";
import type { Context } from "../core/context.ts";
import { type MessagesToSettle, selectAllExpired, settleMatching } from "../core/dead-letters.ts";
import { forEachConcurrently } from "../core/lists.ts";
import { selectMessages } from "./select-messages.ts";

export interface Purged {
  readonly purged: number;
  /** The call ran out of time: purge again for the rest. */
  readonly more: boolean;
}

/**
 * Settles the messages that were on the queue when the call began, or the ones with these `sequences` among them, if their state
 * is one of `taken`. Expired ones are dead-lettered or dropped as usual, and don't count as purged.
 */
export const purge = async (
  context: Context,
  name: string,
  sequences?: readonly string[],
  taken: readonly EffectiveState[] = ["available"],
): Promise<Purged | Refusal> => {
  const queue = await context.queues.findCurrent(context, name);
  if (queue === undefined) return missingQueue(name);
  let purged = 0;
  for await (const selected of selectMessages(context, queue, sequences)) {
    let more = false;
    await forEachConcurrently(selected, async ({ batch, indexes }) => {
      more ||= context.now() >= context.stopAtMs;
      if (more) return;
      const settled = await settleMatching(context, queue, batch, (states) => selectPurged(states, indexes, taken));
      purged += settled?.purged ?? 0;
    });
    if (more) return { purged, more };
  }
  return { purged, more: false };
};

/** Also selects all expired messages of the batch. */
const selectPurged = (
  states: readonly EffectiveState[],
  indexes: readonly number[],
  taken: readonly EffectiveState[],
): MessagesToSettle & { readonly purged: number } => {
  const expired = selectAllExpired(states);
  const purged = indexes.filter((index) => taken.some((state) => states[index] === state));
  return { ...expired, settled: [...expired.settled, ...purged], purged: purged.length };
};
