/** The sender of an outbox's row, a publish or a timer can't be told that its priority has no effect. So the queue's record says it. */
import { ignoredOn, type QueueTarget } from "../../domain/enqueue.ts";
import { ignoreUnavailable } from "../../domain/refusal.ts";
import { recordIgnoredPriority } from "../../records/queue.ts";
import type { Context } from "../base/context.ts";

const NOTE_EVERY_MS = 60_000;

/** When this process has last noted it, by the queue's name. */
class Noted extends Map<string, number> {}

/** For the queues of one send or publish. If one of them obeys the priorities, the sender has made no mistake. */
export const noteIgnoredPriorities = async (context: Context, targets: readonly QueueTarget[]): Promise<void> => {
  const ignores = ({ queue, messages }: QueueTarget): boolean =>
    messages.some((message) => ignoredOn(queue, message)?.name === "priority");
  const noted = context.memory.of(Noted);
  for (const { queue } of targets.every(ignores) ? targets : []) {
    if (context.now() < (noted.get(queue.name) ?? 0) + NOTE_EVERY_MS) continue;
    noted.set(queue.name, context.now());
    await context.store.commit([recordIgnoredPriority(queue, context.now())]).catch(ignoreUnavailable);
  }
};
