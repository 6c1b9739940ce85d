/** Counts and retries the dead letters and the retrying jobs, for the command and the console. It also runs in a browser. */
import type { QueueWithStats, Summary } from "../../client/src/api.ts";
import {
  earlier,
  type Query,
  redriveEach,
  runMatchingNow,
  total,
  wholeSummary,
} from "../../client/src/queues/matching.ts";
import { sourcesOf } from "./diagnosis.ts";
import { originsOf } from "./failing.ts";
import type { Api } from "./pages.ts";
import { queuePath } from "./paths.ts";
import type { ListedQueue } from "./problems.ts";

/** What a summary has counted. */
export interface Matches {
  /** Where the messages are now. */
  readonly queue: string;
  /** That of dead letters has no `state`. */
  readonly filter: Query;
  readonly count: number;
  /** The count is only a lower bound, so an action may take more. */
  readonly exact?: false;
  /** The time of the summary. */
  readonly at: string;
}

export type Failures = Matches & { readonly summary: Summary };

/** The failures that one queue has now. With `only`, those that are that queue's own, and the dead letters that it holds for others. */
export const failuresIn = async (
  service: Api,
  listed: ListedQueue,
  all: readonly ListedQueue[],
  where: Query,
  only = listed.queue,
): Promise<{ readonly places: readonly Failures[]; readonly hasStuck?: boolean }> => {
  const { queue } = listed;
  const count = async (filter: Query): Promise<Failures> => {
    // Without a state, a search by id would also count messages that no action takes.
    const summary = await wholeSummary(service, `${queuePath(queue)}/messages/summary`, {
      state: "available",
      ...filter,
    });
    // A dead-letter queue may also have ordinary messages, which have no queue to return to.
    return {
      queue,
      filter,
      summary,
      at: summary.at,
      count: filter.state ? summary.count : total(summary.sources ?? []),
    };
  };
  const sources = sourcesOf(listed, all);
  if (listed.depth === "0") return { places: [] };
  if (queue !== only) return { places: sources.includes(only) ? [await count({ ...where, source: only })] : [] };
  // A dead-letter queue outlasts a deleted queue, and then no setting names it, so its first messages have to tell.
  const places = sources.length > 0 || (await originsOf(service, queue)).sources.length > 0 ? [await count(where)] : [];
  const { stats } = await service.call<QueueWithStats>("GET", queuePath(queue));
  if (stats.retrying !== "0" || stats.exact === false) places.push(await count({ ...where, state: "retrying" }));
  return { places, hasStuck: stats.stuck !== undefined || listed.hasStuckMessages === true };
};

/** The state of a group of failures that wait for a retry. */
export const retryingState = ({ count, stuck = 0 }: Summary["groups"][number]): string =>
  stuck === count ? "stuck" : `retrying${stuck > 0 ? `, ${stuck} stuck` : ""}`;

/** An action takes no message that has arrived or failed, or whose delay or lease has run out, since the operator saw the count. */
export const countedOnly = ({ filter, at }: Matches): Query => ({ ...filter, until: earlier(filter.until, at) });

/** Repeats the searches, each up to the time of its summary. So it keeps the order of a queue, and spares a job that fails again. */
export const retryCounted = async (
  service: Api,
  places: readonly Matches[],
  onProgress: (done: number) => void = () => {},
): Promise<Readonly<Record<"redriven" | "ended" | "left", number>>> => {
  const searches = places.map((place) => ({ path: queuePath(place.queue), query: countedOnly(place) }));
  const { dead = [], retrying = [] } = Object.groupBy(searches, ({ query }) => (query.state ? "retrying" : "dead"));
  const { redriven, left } = await redriveEach(service, dead, { onProgress });
  let ended = 0;
  for (const { path, query } of retrying) {
    ended += await runMatchingNow(service, path, query, (done) => onProgress(redriven + ended + done));
  }
  return { redriven, ended, left };
};
