import { declaredSettings, parseResource } from "../../shared/api/requests/queues.ts";
import { parseSchedule } from "../../shared/api/requests/schedules.ts";
import type { Context } from "../../shared/broker/core/context.ts";
import { raiseLevel } from "../../shared/broker/core/level.ts";
import { subscribe, unsubscribe } from "../../shared/broker/push/subscriptions.ts";
import { ensureQueue } from "../../shared/broker/queues/ensure.ts";
import type { TimerContext } from "../../shared/broker/timers/plan.ts";
import { declareSchedule, OWNER_HEADER, removeSchedule } from "../../shared/broker/timers/schedules.ts";
import { isRefusal, type Refusal } from "../../shared/domain/refusal.ts";
import { customResource, type QueueChange, type TableChange, Tolerable } from "../../shared/edge/custom-resource.ts";
import { openCall } from "../../shared/runtime/invocation.ts";

/** Deploys `CairnQueue`, `CairnSubscription` and `CairnSchedule`, and the level of a new table. It never deletes a queue. */
export const handler = customResource(openCall, (context, change) => {
  if (!("queue" in change)) return setFirstLevel(context, change);
  return change.key === undefined ? deployQueue(context, change) : deploySchedule(context, change, change.key);
});

const deploySchedule = async (
  context: TimerContext,
  change: QueueChange,
  key: string,
): Promise<Refusal | undefined> => {
  const { isDeleted, owner, queue, now } = change;
  if (isDeleted) return removeSchedule(context, queue, key, owner);
  const wanted = parseSchedule({ ...now, queue, key }, { [OWNER_HEADER]: owner });
  return isRefusal(wanted) ? wanted : declareSchedule(context, wanted, owner);
};

const deployQueue = async (context: Context, change: QueueChange): Promise<Refusal | undefined> => {
  const { isDeleted, owner, queue, now, before } = change;
  if (isDeleted) return void (await unsubscribe(context, queue, owner));
  const wanted = parseResource(queue, now);
  if (isRefusal(wanted)) return wanted;
  return wanted.push === undefined
    ? ensureQueue(context, queue, declaredSettings(wanted).settings, { now, before })
    : subscribe(context, queue, { ...wanted.push, owner }, { now: Object(now.push), before: Object(before.push) });
};

/** If the doubt lasts, the level stays. That is always safe, and no reason to fail the deployment. */
const setFirstLevel = async (context: Context, { isDeleted, stackId, tableId }: TableChange): Promise<undefined> => {
  if (isDeleted) return;
  const { isCreatedByDeployment } = await import("../../shared/runtime/stack-events.ts");
  const isNew = await isCreatedByDeployment(stackId, tableId).catch((cause) => {
    throw new Tolerable("could not find out whether the table is new; if it is, run cairn store upgrade", { cause });
  });
  if (isNew) await raiseLevel(context);
};
