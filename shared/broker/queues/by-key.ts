/** Finds and removes the messages of a key, without a search. */
import { ANSWER_BYTES } from "../../domain/limits.ts";
import {
  deliveriesOf,
  type EffectiveState,
  hasExpired,
  type MessageBatch,
  messageStateAt,
} from "../../domain/message-batch.ts";
import { missingQueue, type Queue } from "../../domain/queue.ts";
import { isRefusal, type Refusal, Unavailable } from "../../domain/refusal.ts";
import { messageKeyKey } from "../../records/keys.ts";
import { unusedKey } from "../../records/message-key.ts";
import type { Context } from "../core/context.ts";
import { loadFailures } from "../core/failures.ts";
import { mapConcurrently } from "../core/lists.ts";
import { loadKeys, withRedriven } from "../core/message-keys.ts";
import { refreshBatches } from "../transactions/resolve.ts";
import { type Browsed, bytesInAnswer, loadFound } from "./inspect/browse.ts";
import { purgeSelected } from "./settle/purge.ts";

/** In the order in which they are preferred. */
const JOB_STATES = ["running", "retrying", "waiting", "delayed", "dead"] as const;

type JobState = (typeof JOB_STATES)[number];

export interface KeyedMessage extends Browsed {
  readonly queue: string;
  readonly job: JobState;
}

/** Includes the dead letter of a message that has died since the last send. Large messages after the first may be left out. */
export const findByKey = async (
  context: Context,
  name: string,
  key: string,
): Promise<{ readonly messages: readonly KeyedMessage[] } | Refusal> => {
  const found = await locate(context, name, key);
  if (isRefusal(found)) return found;
  let bytes = 0;
  const fitting = found
    .toSorted((a, b) => JOB_STATES.indexOf(a.job) - JOB_STATES.indexOf(b.job))
    .filter((one, i) => {
      bytes += bytesInAnswer(one, true);
      return i === 0 || bytes <= ANSWER_BYTES;
    });
  // A message that runs for the first time has had no failure.
  const failed = fitting.filter(({ batch, job }) => job !== "running" || deliveriesOf(messageStateAt(batch, 0)) > 1);
  const failures = await loadFailures(context, failed);
  const loaded = await mapConcurrently(fitting, async (one) => {
    const messages = await loadFound(context, one.queue, [one], [failures[failed.indexOf(one)]]);
    return messages.map((message) => ({ ...message, queue: one.queue.name, job: one.job }));
  });
  return { messages: loaded.flat() };
};

/** A message that runs stays, and so does a dead letter. */
export const removeByKey = async (
  context: Context,
  name: string,
  key: string,
): Promise<{ readonly removed: number } | Refusal> => {
  const found = await locate(context, name, key);
  if (isRefusal(found)) return found;
  let removed = 0;
  // The newest first: it would start as soon as a retry before it is gone.
  for (const { queue, batch, job } of found.toReversed()) {
    if (removed > 0 && context.now() >= context.stopAtMs) {
      throw new Unavailable(
        `${removed} messages of the key are removed, and there was no time for more: repeat the call`,
      );
    }
    if (job !== "dead")
      removed += await purgeSelected(context, queue, { batch, indexes: [0] }, ["available", "delayed"]);
  }
  return { removed };
};

interface Located {
  readonly queue: Queue;
  readonly batch: MessageBatch;
  readonly index: 0;
  readonly state: EffectiveState;
  readonly job: JobState;
}

const locate = async (context: Context, name: string, key: string): Promise<readonly Located[] | Refusal> => {
  const home = await context.queues.findCurrent(context, name);
  if (home === undefined) return missingQueue(name);
  const [state = unusedKey] = await loadKeys(context, [[home, key]]);
  const stored = await withRedriven(context, messageKeyKey(home, key).pk, state);
  const located = await Promise.all(
    stored.map(async (one): Promise<readonly Located[]> => {
      const isDead = one.key.name !== name;
      const queue = isDead ? await context.queues.findGeneration(context, one.key) : home;
      if (queue === undefined) return [];
      return (await refreshBatches(context, queue, [one])).flatMap(({ batch, states: [state = "settled"] }) =>
        state === "settled" || hasExpired(state)
          ? []
          : { queue, batch, index: 0, state, job: isDead ? "dead" : jobStateOf(batch, state) },
      );
    }),
  );
  return located.flat();
};

const jobStateOf = (batch: MessageBatch, state: EffectiveState): JobState => {
  if (state === "leased" || state === "held") return "running";
  if (deliveriesOf(messageStateAt(batch, 0)) > 0) return "retrying";
  return state === "delayed" ? "delayed" : "waiting";
};
