import { COHORTS_LEVEL, cohortOf } from "../../domain/cohort.ts";
import type { Routing } from "../../domain/enqueue.ts";
import { type Refusal, refuseFields } from "../../domain/refusal.ts";
import type { Context } from "./context.ts";

/** Call before messages are stored, on a queue or in a command. A cohort can't count what is only in the command queue. */
export const requireCohorts = async (
  context: Context,
  { messages, targets }: Routing,
): Promise<Refusal | undefined> => {
  if (!messages.some(cohortOf)) return undefined;
  const lossy = targets.find((one) => one.queue.settings.messageDurability === "never" && one.messages.some(cohortOf));
  if (lossy === undefined) return context.level.require(context, COHORTS_LEVEL, "a cohort");
  const message = `must not send a cohort to queue ${lossy.queue.name}, which may lose its messages, because its messageDurability is "never": use another queue, or leave out the cohort`;
  return refuseFields({ path: "messages", message });
};
