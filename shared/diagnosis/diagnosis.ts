/** What `cairn queues` and the console read to find problems. It also runs in a browser. */
import type { EndedLeases, LeasePage, QueuePage, QueueWithStats, SessionPage } from "../../client/src/api.ts";
import { deadLetterQueuesOf } from "../../client/src/queues/matching.ts";
import { activityOf, hasLeases } from "./activity.ts";
import {
  MANY_DELIVERIES,
  mostFailed,
  type Origins,
  type OwnDeadLetters,
  originsOf,
  ownDeadLetters,
} from "./failing.ts";
import { type Api, allOf, firstPage, PAGE } from "./pages.ts";
import { queuePath } from "./paths.ts";
import { type Lease, type ListedQueue, type Problem, type QueueState, urgencyOf } from "./problems.ts";

/** By default, a message or a prepared branch is a problem once it has waited for so long. */
export const OLD_SECONDS = 300;

/** Only then is it worth counting the queue's messages by state. */
export const isSuspect = (listed: ListedQueue, oldSeconds: number): boolean => {
  const { depth, oldestAgeSeconds, mostDeliveries = 0, hasStuckMessages = false } = listed;
  return (
    depth !== "0" && ((oldestAgeSeconds ?? 0) >= oldSeconds || mostDeliveries >= MANY_DELIVERIES || hasStuckMessages)
  );
};

/** What the list of queues doesn't say. It reads no message of a queue that looks healthy. */
export const detailsOf = async (
  service: Api,
  listed: ListedQueue,
  sources: readonly string[],
  oldSeconds: number,
): Promise<Omit<QueueState, "listed" | "sources">> => ({
  ...(isSuspect(listed, oldSeconds) && (await messagesOf(service, listed.queue, oldSeconds))),
  ...(await deadLettersOf(service, listed, sources)),
});

/**
 * In a queue that is not suspect, messages that wait, or are leased or held, are ordinary work. This leaves only the failures of
 * what was read about its messages.
 */
export const onlyFailures = ({ stats, failing }: Partial<QueueState>): Pick<QueueState, "stats" | "failing"> => ({
  failing,
  ...(stats && { stats: { ...stats, available: "0", behindGroup: "0", held: "0" } }),
});

export const deadLettersOf = async (
  service: Api,
  { queue, depth }: ListedQueue,
  sources: readonly string[],
): Promise<Pick<Required<QueueState>, "origins">> => ({
  origins: depth === "0" || sources.length === 0 ? undefined : await originsOf(service, queue),
});

/** Counts the failed jobs of one queue. */
export const failedJobsOf = async (
  service: Api,
  listed: ListedQueue,
  all: readonly ListedQueue[],
): Promise<OwnDeadLetters> => {
  const origins = new Map<string, Origins>();
  for (const { queue } of filledDeadLetterQueues(listed, all)) origins.set(queue, await originsOf(service, queue));
  return ownDeadLetters(listed, (name) => origins.get(name));
};

export const filledDeadLetterQueues = (listed: ListedQueue, all: readonly ListedQueue[]): readonly ListedQueue[] =>
  all.filter(({ queue, depth }) => depth !== "0" && deadLetterQueuesOf(listed).includes(queue));

export interface CheckedQueue {
  readonly listed: ListedQueue;
  readonly problems: readonly Problem[];
}

/**
 * For a list of queues. A queue shows its failed jobs as its own. So if a dead-letter queue has only such jobs, they are not
 * its problem too, and it needs no row unless something else is wrong with it.
 */
export const withoutRepeatedFailures = (
  { listed, problems }: CheckedQueue,
  all: readonly ListedQueue[],
  origins?: QueueState["origins"],
): CheckedQueue & { readonly needsRow: boolean } => {
  const owners = all.filter((source) => usesForDeadLetters(source, listed, origins));
  const hasStrays =
    origins?.hasOthers || origins?.sources.some(({ source }) => !owners.some(({ queue }) => queue === source));
  if (owners.length === 0 || hasStrays) return { listed, problems, needsRow: true };
  const own = problems.filter(({ problem }) => problem !== "dead-letters");
  return { listed, problems: own, needsRow: own.length > 0 || listed.deadLetterQueue !== null };
};

/** Leaves out the dead-letter queues, unless one is `chosen`. */
export const workQueues = (all: readonly ListedQueue[], chosen?: string): readonly ListedQueue[] =>
  all.filter((listed) => listed.queue === chosen || withoutRepeatedFailures({ listed, problems: [] }, all).needsRow);

export const byUrgency = (a: CheckedQueue, b: CheckedQueue): number =>
  urgencyOf(a.problems) - urgencyOf(b.problems) ||
  (b.listed.oldestAgeSeconds ?? -1) - (a.listed.oldestAgeSeconds ?? -1) ||
  a.listed.queue.localeCompare(b.listed.queue);

export const listQueues = (service: Api) => allOf(service, `/queues?limit=${PAGE}`, (page: QueuePage) => page.queues);

/** The queues whose dead letters this one gets, or may still have. `origins` are its own, if they were read. */
export const sourcesOf = (listed: ListedQueue, all: readonly ListedQueue[], origins?: Origins): readonly string[] =>
  all.filter((source) => usesForDeadLetters(source, listed, origins)).map(({ queue }) => queue);

const usesForDeadLetters = (source: ListedQueue, { queue }: ListedQueue, origins: Origins | undefined): boolean => {
  if (source.deadLetterQueue === queue) return true;
  if (!source.earlierDeadLetterQueues?.includes(queue)) return false;
  // An earlier dead-letter queue may have become an ordinary one.
  return origins === undefined || origins.sources.some((one) => one.source === source.queue);
};

/** Puts earlier dead-letter queues first, so that a retry keeps the order in which jobs have failed. */
export const earlierFirst = (all: readonly ListedQueue[], only?: string): readonly ListedQueue[] => {
  const sources = all.filter(({ queue }) => only === undefined || queue === only);
  const names = sources.flatMap(({ earlierDeadLetterQueues = [] }) => earlierDeadLetterQueues);
  return [...new Set([...names.flatMap((name) => all.filter(({ queue }) => queue === name)), ...all])];
};

/** The messages of a queue by state, one that keeps failing, and its first leases. */
export const messagesOf = async (
  service: Api,
  queue: string,
  oldSeconds = OLD_SECONDS,
): Promise<Required<Pick<QueueState, "activity" | "stats" | "failing" | "leases" | "moreLeases">>> => {
  const found = await service.call<QueueWithStats>("GET", queuePath(queue));
  const { stats } = found;
  const failing = await mostFailed(service, queue, stats);
  const activity = await activityOf(service, { ...found, queue }, oldSeconds);
  if (!hasLeases(stats)) return { stats, activity, failing, leases: [], moreLeases: false };
  const path = `${queuePath(queue)}/leases?limit=${PAGE}`;
  const { leases, cursor } = await firstPage<LeasePage>(service, path, (page) => page.leases);
  return { stats, activity, failing, leases, moreLeases: cursor !== undefined };
};

/** The leases of each session, most leases first. Those without a session have the name undefined. */
export const bySession = (
  leases: readonly Lease[],
): readonly (readonly [session: string | undefined, readonly Lease[]])[] =>
  [...Map.groupBy(leases, ({ session }) => session)].toSorted(([, a], [, b]) => b.length - a.length);

/** What identifies a lease. The running jobs of a list have it, too. */
export type ListedLease = Pick<Lease, "sequence" | "leasedAt">;

export const listLeases = async (service: Api, queue: string): Promise<readonly Lease[]> =>
  (await allOf(service, `${queuePath(queue)}/leases?limit=${PAGE}`, (page: LeasePage) => page.leases)).entries;

/** Returns how many it has ended. The service spares the leases that consumers have taken since these were listed. */
export const endListedLeases = async (service: Api, queue: string, leases: readonly ListedLease[]): Promise<number> => {
  let ended = 0;
  for (let at = 0; at < leases.length; at += PAGE) {
    const some = leases.slice(at, at + PAGE);
    const body = { sequences: some.map((one) => one.sequence), leasedAt: some.map((one) => one.leasedAt ?? null) };
    ended += (await service.call<EndedLeases>("POST", `${queuePath(queue)}/leases/end`, body)).ended;
  }
  return ended;
};

/** Deletes running messages, whichever consumers have them by now. Returns how many. */
export const purgeRunning = async (service: Api, queue: string, sequences: readonly string[]): Promise<number> =>
  (await service.call<EndedLeases>("POST", `${queuePath(queue)}/leases/end`, { sequences, purge: true })).ended;

/** Those with the most work first. */
export const listSessions = async (
  service: Api,
): Promise<{ readonly sessions: readonly ListedSession[]; readonly unreadable: readonly string[] }> => {
  const path = `/sessions?limit=${PAGE}`;
  const { entries, unreadable } = await allOf(service, path, (page: SessionPage) => page.sessions);
  const sessions = entries.toSorted(byWork);
  return { sessions, unreadable };
};

type ListedSession = SessionPage["sessions"][number];

const byWork = (a: ListedSession, b: ListedSession): number =>
  Number(b.hasIncompleteCommands) - Number(a.hasIncompleteCommands) || b.unfinishedBranches - a.unfinishedBranches;
