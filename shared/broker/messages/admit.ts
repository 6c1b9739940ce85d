/**
 * A new message has five ways into the store: a send, the work of a branch, a stored command, a timer, and a row of an outbox beside
 * the store. Each calls `admit` before it writes anything, so a rule for new messages is written here once, and holds for all of them.
 */
import { cohortOf } from "../../domain/cohort.ts";
import type { Routing } from "../../domain/enqueue.ts";
import { type Refusal, refuseFields } from "../../domain/refusal.ts";

export const admit = ({ targets }: Pick<Routing, "targets">): Refusal | undefined => {
  // A cohort can't count what is only in the command queue.
  const lossy = targets.find((one) => one.queue.settings.messageDurability === "never" && one.messages.some(cohortOf));
  if (lossy === undefined) return undefined;
  const message = `must not send a cohort to queue ${lossy.queue.name}, which may lose its messages, because its messageDurability is "never": use another queue, or leave out the cohort`;
  return refuseFields({ path: "messages", message });
};
