/** Reads, describes and runs timers, for the command and the console. It also runs in a browser. */

import type { Cancelled, Enqueued, KeyedMessages, Timer, TimerPage } from "../../client/src/api.ts";
import { withQuery } from "../../client/src/query.ts";
import { LIFETIME_SECONDS_MAX } from "../domain/limits.ts";
import { TIMER_HEADER, timerHeaders } from "../domain/timer.ts";
import { type Api, allOf, PAGE } from "./pages.ts";
import { queuePath } from "./paths.ts";
import { age, left } from "./words.ts";

/** The first timers whose keys begin with `prefix`. */
export const listTimers = async (service: Api, queue: string, prefix: string, most: number) => {
  const path = withQuery(`${queuePath(queue)}/timers`, { prefix, limit: Math.min(most, PAGE) });
  const { entries: timers, unreadable, more } = await allOf(service, path, (page: TimerPage) => page.timers, most);
  return { timers, unreadable, more };
};

export type Sent = Enqueued["messages"][number];

/**
 * The job of a cron, as an occurrence at this moment would send it. With the timer's headers, the handler gets its `message.timer`, and
 * the history lists the run under the cron.
 */
export const cronJobOf = ({ key, message }: Timer, nowMs: number): Timer["message"] => {
  // A response shows a key as the group of a job that has none. In a send, that would name a group.
  const { group, groupNamed, ...job } = message;
  const isNamed = group !== undefined && (group !== job.key || groupNamed);
  return { ...job, ...(isNamed && { group }), headers: { ...job.headers, ...timerHeaders(key, nowMs) } };
};

/** Doesn't write the timer. Like an occurrence, it ends the pause of the cron's earlier job, for which the new one would wait. */
export const sendCronJob = async (service: Api, queue: string, job: Timer["message"]): Promise<Sent> => {
  const { key, headers } = job;
  const path = queuePath(queue);
  const found =
    key === undefined ? undefined : await service.call<KeyedMessages>("GET", withQuery(`${path}/keys`, { key }));
  const sequences = (found?.messages ?? [])
    .filter((one) => one.state === "retrying" || one.state === "delayed")
    .filter((one) => one.headers?.[TIMER_HEADER] === headers?.[TIMER_HEADER])
    .map(({ sequence }) => sequence);
  if (sequences.length > 0) {
    // A token that may only send leaves that to the next occurrence.
    await service.call("POST", `${path}/delays/end`, { sequences }).catch((error: { readonly code?: string }) => {
      if (error.code !== "forbidden") throw error;
    });
  }
  return (await service.call<Enqueued>("POST", `${path}/messages`, { messages: [job] })).messages[0] as Sent;
};

export const sentLine = ({ messageId, duplicate }: Sent): string =>
  duplicate
    ? `Not sent: the job ${messageId} has the same key, and still waits.`
    : `Sent the job ${messageId}. The schedule is unchanged.`;

/** Follows the sentence which says that a timer is cancelled. */
export const whetherItReturns = ({ returns }: Cancelled): string => {
  if (returns === undefined) return "";
  return returns
    ? " It returns within a minute while a Python worker has it: remove it from that worker's code, or pause the queue."
    : " It returns only if a program or a deployment sets it again, as a program may do at each start.";
};

/** A final job without a timeout is listed as due at the end of a timer's longest life, which would only confuse. */
export const hasDueTime = ({ dueAt, afterCohort }: Timer, nowMs: number): boolean =>
  afterCohort === undefined || Date.parse(dueAt) - nowMs < (LIFETIME_SECONDS_MAX * 1_000) / 2;

export const scheduleOf = ({ cron, timeZone }: Timer): string =>
  cron === undefined ? "once" : `${cron} (${timeZone})`;

export const timerState = (timer: Timer, nowMs: number): string => {
  const { dueAt, postponedUntil, xid, afterCohort } = timer;
  if (xid !== undefined) return "held by a transaction";
  if (postponedUntil !== undefined) return "postponed: the queue is full";
  if (afterCohort !== undefined && Date.parse(dueAt) > nowMs) {
    return `waits for its cohort${hasDueTime(timer, nowMs) ? `, at most ${left(dueAt, nowMs)}` : ""}`;
  }
  return Date.parse(dueAt) > nowMs ? `due in ${left(dueAt, nowMs)}` : `due for ${age(dueAt, nowMs)}`;
};
