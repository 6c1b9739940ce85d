import { nextDue } from "./next-due.ts";
import { Ownership } from "./ownership.ts";
import { type DispatcherRun, Pump } from "./pump.ts";
import { ringAll } from "./ring.ts";

/** A message may be due and still hidden from acquires. Polling costs less than taking the queue again and again. */
const MIN_POLLING_MS = 1_000;

/** Pushes the messages of a queue until none is due soon. Returns at once if another dispatcher does that. */
export const dispatch = async (run: DispatcherRun, queue: string): Promise<void> => {
  const pump = new Pump(run, queue);
  for (let pollUntilMs = 0; ;) {
    const ownership = await pump.step((context) => Ownership.take(context, queue));
    if (ownership === undefined) return;
    await pump.work(ownership, pollUntilMs);
    if (run.remainingMs() <= 0 || pump.isStopped) return;
    // Only now that the ownership has ended: until then, senders did not ring.
    const dueMs = await pump.step((context) => nextDue(context, queue));
    if (dueMs === undefined) return;
    if (pump.isOutOfTime) return pump.step((context) => ringAll(context, [queue]));
    pollUntilMs = Math.max(dueMs, pump.now() + MIN_POLLING_MS);
  }
};
