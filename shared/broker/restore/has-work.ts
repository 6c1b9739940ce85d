import { branchPrefix, keyOf, pushedPk, timerAt } from "../../records/keys.ts";
import { readTimerState } from "../../records/timer.ts";
import type { Item } from "../../records/write.ts";
import type { ScannableStore } from "../../store/port.ts";
import { pagesOf } from "../base/paging.ts";

/** Whether a copy of this store could repeat anything that its original does. */
export const hasWork = async (store: ScannableStore): Promise<boolean> => {
  for await (const items of pagesOf(store)) if (items.some(isWork)) return true;
  return false;
};

/** A job, a subscription, an open transaction, or a timer that fires once. The application declares its cron timers anyway. */
const isWork = (item: Item): boolean => {
  const key = keyOf(item);
  const ref = timerAt(key);
  if (ref !== undefined) return readTimerState(ref, item).timer?.cron === undefined;
  return Number(item.live) > 0 || key.pk === pushedPk || key.sk.startsWith(branchPrefix);
};
