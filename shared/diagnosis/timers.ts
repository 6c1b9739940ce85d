/** Reads and describes timers, for the command and the console. It also runs in a browser. */

import type { Timer, TimerPage } from "../../client/src/api.ts";
import { withQuery } from "../../client/src/query.ts";
import { type Api, PAGE, pagesOf } from "./pages.ts";
import { queuePath } from "./paths.ts";
import { age, left } from "./words.ts";

interface Listed {
  readonly timers: readonly Timer[];
  readonly unreadable: readonly string[];
  /** There may be further timers. */
  readonly more: boolean;
}

/** The first timers whose keys begin with `prefix`. */
export const listTimers = async (service: Api, queue: string, prefix: string, most: number): Promise<Listed> => {
  const path = withQuery(`${queuePath(queue)}/timers`, { prefix, limit: Math.min(most, PAGE) });
  const timers: Timer[] = [];
  const unreadable: string[] = [];
  for await (const page of pagesOf<TimerPage>(service, path)) {
    timers.push(...page.timers);
    unreadable.push(...(page.unreadable ?? []).map(({ key }) => key));
    if (timers.length >= most) {
      return { timers: timers.slice(0, most), unreadable, more: timers.length > most || page.cursor !== undefined };
    }
  }
  return { timers, unreadable, more: false };
};

export const scheduleOf = ({ cron, timeZone }: Timer): string =>
  cron === undefined ? "once" : `${cron} (${timeZone})`;

export const timerState = ({ dueAt, postponedUntil, xid }: Timer, nowMs: number): string => {
  if (xid !== undefined) return "held by a transaction";
  if (postponedUntil !== undefined) return "postponed: the queue is full";
  return Date.parse(dueAt) > nowMs ? `due in ${left(dueAt, nowMs)}` : `due for ${age(dueAt, nowMs)}`;
};
