/**
 * The crons and the waiting final jobs of all queues. The service lists a queue's timers only by key, and a queue may have millions that
 * fire once. So this page reads the first timers of each queue, names the queues that have more, and reads further if the operator asks.
 */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { listQueues } from "../../../shared/diagnosis/diagnosis.ts";
import { type Api, PAGE } from "../../../shared/diagnosis/pages.ts";
import { listTimers } from "../../../shared/diagnosis/timers.ts";
import { someQueues } from "../../../shared/diagnosis/words.ts";
import { forEachQueue, useLoad } from "../load.ts";
import { Card, Empty, number, shown, Unreadable, View } from "../parts.tsx";
import { type QueueTimer, TimerTable } from "./timers.tsx";

export function TimersView(): VNode {
  const [most, setMost] = useState(PAGE);
  const loaded = useLoad((api) => readTimers(api, most), most);
  return (
    <View title="Timers">
      {shown(loaded, ({ crons, finalJobs, unreadable, unfinished, searched }) => (
        <>
          <Unreadable keys={unreadable} />
          {unfinished.length > 0 && (
            <p class="notice warn">
              Only the first {number(searched)} timers of {someQueues(unfinished)} were searched.{" "}
              <button type="button" disabled={loaded.isLoading} onClick={() => setMost(10 * most)}>
                Search further
              </button>
            </p>
          )}
          <Card title="Crons" hint="Of all queues, the next one first. A cron fires until it is cancelled.">
            {crons.length === 0 ? <Empty title="No cron found" /> : <TimerTable timers={crons} withQueue />}
          </Card>
          {finalJobs.length > 0 && (
            <Card title="Final jobs" hint="Each is sent when all jobs of its cohort have ended.">
              <TimerTable timers={finalJobs} withQueue />
            </Card>
          )}
          <p class="hint">Other timers are on the page of their queue, and the search finds them by their key.</p>
        </>
      ))}
    </View>
  );
}

interface Found {
  readonly crons: QueueTimer[];
  readonly finalJobs: QueueTimer[];
  readonly unreadable: string[];
  /** The queues that have more timers than were `searched`. */
  readonly unfinished: string[];
  readonly searched: number;
}

async function readTimers(api: Api, most: number): Promise<Found> {
  const found: Found = { crons: [], finalJobs: [], unreadable: [], unfinished: [], searched: most };
  await forEachQueue((await listQueues(api)).entries, async ({ queue }) => {
    const { timers, unreadable, more } = await listTimers(api, queue, "", most);
    for (const timer of timers) {
      if (timer.cron !== undefined) found.crons.push({ ...timer, queue });
      if (timer.afterCohort !== undefined) found.finalJobs.push({ ...timer, queue });
    }
    found.unreadable.push(...unreadable.map((key) => `${key} of ${queue}`));
    if (more) found.unfinished.push(queue);
  });
  found.crons.sort(nextFirst);
  found.finalJobs.sort(nextFirst);
  return found;
}

const nextFirst = (a: QueueTimer, b: QueueTimer): number =>
  a.dueAt.localeCompare(b.dueAt) || a.queue.localeCompare(b.queue);
