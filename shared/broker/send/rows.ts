import { checkDelays, checkLimits, mergeTargets, type Outgoing, type Routing } from "../../domain/enqueue.ts";
import { BRANCHES_PER_CALL } from "../../domain/limits.ts";
import { isLimited } from "../../domain/queue.ts";
import { isRefusal } from "../../domain/refusal.ts";
import { type RoutingContext, routeMessages } from "../exchanges/router.ts";
import { admit } from "../messages/admit.ts";
import { newMessageIdBase } from "../messages/batches/batches.ts";
import { noteIgnoredPriorities } from "../messages/ignored-priorities.ts";
import { enqueue, fitsOneTransaction } from "../queues/append/enqueue.ts";

/**
 * Stores the messages of an outbox's rows in one transaction. It keeps no outcome, so the context's extra writes must prevent a repetition.
 * Returns false, and stores nothing, if only a branch can take these messages, or say why they are refused.
 */
export const enqueueRows = async (context: RoutingContext, outgoing: readonly Outgoing[]): Promise<boolean> => {
  // An exchange can have any number of queues, and counts the messages that reach none.
  if (outgoing.some((one) => "exchange" in one)) return false;
  const routings: Routing[] = [];
  for (const one of outgoing) {
    const found = await routeMessages(context, one, one.messages, newMessageIdBase(), "find");
    if (isRefusal(found) || checkDelays(found) !== undefined) return false;
    await noteIgnoredPriorities(context, found.targets);
    routings.push(found);
  }
  const messages = routings.flatMap((routing) => routing.messages);
  const targets = mergeTargets(routings.flatMap((routing) => routing.targets));
  if (!fitsOneTransaction(targets)) return false;
  if ((checkLimits({ messages, targets }) ?? admit({ targets })) !== undefined) return false;
  const mayCut =
    !targets.some(({ queue }) => isLimited(queue.settings)) &&
    fitsOneTransaction(targets, Math.floor(messages.length / BRANCHES_PER_CALL));
  const cutting = mayCut ? { ...context, messagesPerRecord: BRANCHES_PER_CALL } : context;
  const answer = await enqueue(cutting, targets, undefined, () => ({ messages: [], completed: true }));
  return answer !== "gone" && !isRefusal(answer);
};
