/** What happens to a job that has no attempt left, for the command and the console. It also runs in a browser. */
import type { Branch, Message, MessagePage } from "../../client/src/api.ts";
import { withQuery } from "../../client/src/query.ts";
import { type Api, allOf, nullIfMissing, PAGE } from "./pages.ts";
import { queuePath } from "./paths.ts";
import { API_TERMS, counted, oneLine } from "./words.ts";

export type Job = Pick<
  Message,
  "stuck" | "stuckCause" | "lastDelivery" | "group" | "groupNamed" | "key" | "deadLetter"
>;

const CAUSES = {
  group: "a group waits for its failed job",
  "no-dead-letter-queue": "the queue has no dead-letter queue",
  "dead-letters-full": "the dead-letter queue is full",
  "dead-letters-deleted": "the dead-letter queue was deleted",
};

/** A key alone promises no order, and neither do dead letters. */
export const waitingGroup = ({ group, groupNamed, key, deadLetter }: Job): string | undefined =>
  group === undefined || (group === key && !groupNamed) || deadLetter ? undefined : oneLine(group, 40);

/** "the dead-letter queue is full, and the group order-1 waits for it". The cause may have ended since the job got stuck. */
export const whyStuck = (job: Job): string => {
  const waits = waitingGroup(job) && `the group ${waitingGroup(job)} waits for it`;
  if (waits && job.stuckCause === "group") return waits;
  const cause = job.stuckCause ? CAUSES[job.stuckCause] : "its next failure moves it to the dead-letter queue";
  return waits ? `${cause}, and ${waits}` : cause;
};

/** A stuck job has one of the other states, too. */
export const markIfStuck = (job: Job, state: string): string =>
  job.stuck ? `stuck (${whyStuck(job)}), ${state}` : state;

export type QueueMessage = Message & { readonly queue: string };

/** Each comes with its body, so only the first ones are read. */
export const STUCK_READ = 50;

export const stuckJobs = async (service: Api, queue: string, filter: object): Promise<readonly QueueMessage[]> => {
  const path = withQuery(`${queuePath(queue)}/messages`, { ...filter, state: "stuck" });
  const { entries } = await allOf(service, path, (page: MessagePage) => page.messages, STUCK_READ);
  return entries.map((job) => ({ ...job, queue }));
};

/** A transaction manager's own credentials may not allow this search. */
export const jobsHeldBy = async (
  service: Api,
  { xid, operations }: Extract<Branch, { readonly operations: unknown }>,
): Promise<readonly QueueMessage[]> => {
  const held: QueueMessage[] = [];
  for (const [queue, own] of Map.groupBy(operations, ({ queue }) => queue)) {
    const count = own.reduce((sum, { kind, messages }) => sum + (kind === "remove" ? messages : 0), 0);
    if (count === 0) continue;
    const jobsIn = ({ messages }: MessagePage) => messages.flatMap((job) => (job.xid === xid ? { ...job, queue } : []));
    const search = allOf(service, `${queuePath(queue)}/messages?state=held&limit=${PAGE}`, jobsIn, count);
    const found = await search.catch((error) => (error.status === 403 ? null : nullIfMissing(error)));
    held.push(...(found?.entries ?? []));
  }
  return held;
};

/** What the end of their leases, or a rollback, does with those of these jobs that are in their last attempt. */
export const lastAttemptEffects = (jobs: readonly Job[], terms = API_TERMS): readonly string[] => {
  const last = jobs.filter(({ lastDelivery }) => lastDelivery);
  return [...Map.groupBy(last, ({ stuckCause }) => stuckCause)].map(([cause, { length }]) => {
    const which = counted(length, terms.message);
    if (cause === undefined) return `moves ${which} with no attempt left to the dead-letter queue`;
    return `leaves ${which} stuck (no attempt is left, and ${CAUSES[cause]})`;
  });
};

/** "gives 2 jobs to other consumers, and moves 1 job with no attempt left to the dead-letter queue". */
export const effectOfEnding = (jobs: readonly Job[], terms = API_TERMS): string => {
  const { length } = jobs.filter(({ lastDelivery }) => !lastDelivery);
  const returns = length > 0 ? [`gives ${counted(length, terms.message)} to other consumers`] : [];
  return (
    new Intl.ListFormat("en").format([...returns, ...lastAttemptEffects(jobs, terms)]) || `frees no ${terms.message}`
  );
};
