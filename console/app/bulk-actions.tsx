/** Actions on all messages that match a filter. */
import type { VNode } from "preact";
import { purgeMatching, runMatchingNow, total, wholeSummary } from "../../client/src/queues/matching.ts";
import { countedOnly, type Matches, retryCounted } from "../../shared/diagnosis/failures.ts";
import { queuePath } from "../../shared/diagnosis/paths.ts";
import { atLeast, counted } from "../../shared/diagnosis/words.ts";
import type { Action, Plan, Progress } from "./dialog.tsx";
import { conditionsOf, type Filter } from "./filters.tsx";
import { localTime } from "./format.tsx";
import { Facts, number } from "./parts.tsx";

const detailsOf = (matches: Matches, consequence: string): VNode => (
  <>
    <Facts rows={conditionsOf(countedOnly(matches))} />
    {matches.exact === false && <p>There are too many different errors to count all of these, so more may match.</p>}
    <p>{consequence}</p>
  </>
);

/** Short enough for a button or a cell. */
export const countText = ({ count, exact }: Matches): string => `${number(count)}${exact === false ? "+" : ""}`;

const inWords = (matches: Matches, unit: string): string =>
  `${atLeast(matches)}${counted(number(matches.count), unit)}`;

const isSingle = (matches: Matches): boolean => countText(matches) === "1";

const retryVerb = (matches: Matches): string => (isSingle(matches) ? "Retry 1" : `Retry all ${countText(matches)}`);

export const AFTER_RETRY =
  "Each failed job returns to the queue that it came from. Fix the cause first, or it will fail again.";

export const retryAll = (matches: Matches): Action & Plan => ({
  verb: retryVerb(matches),
  question: `Retry ${inWords(matches, "failed job")}?`,
  details: detailsOf(matches, AFTER_RETRY),
  async run(api, _, report) {
    const textOf = (done: number): string => `Moved ${counted(done, "job")} back.`;
    const { redriven, left } = await retryCounted(api, [matches], startProgress(matches.count, textOf, report));
    return `${textOf(redriven)}${left > 0 ? ` ${left} not moved: their queue is full or deleted.` : ""}`;
  },
});

/** The list of a queue's jobs has no count, so the dialog makes one. */
export const retryWholeQueue = (queue: string): Action => ({
  verb: "Retry all",
  question: `Retry all failed jobs of ${queue}?`,
  async load(api) {
    const { at, sources = [] } = await wholeSummary(api, `${queuePath(queue)}/messages/summary`, {});
    const matches = { queue, filter: {}, at, count: total(sources) };
    return {
      run: retryAll(matches).run,
      details: detailsOf(matches, `It has ${inWords(matches, "failed job")}. ${AFTER_RETRY}`),
    };
  },
});

export const runAllNow = (matches: Matches): Action => ({
  verb: retryVerb(matches),
  question: `Retry ${inWords(matches, "job")} of ${matches.queue} now?`,
  details: detailsOf(matches, "Their delays end at once. If a job fails again, that uses up an attempt."),
  run: counting(matches, runMatchingNow, (done) => `Ended ${counted(done, "delay")}.`),
});

/** The dead letters of one queue, or its jobs that wait for a retry. */
export interface Place extends Matches {
  /** Those of `count` that the page has in none of its groups. */
  readonly ungrouped: number;
}

/** Retries everything that a page has counted. It reads a queue once for all its groups. */
export function retryAllThatMatch(places: readonly Place[], conditions: Filter): Action {
  const count = total(places);
  const ungrouped = places.reduce((sum, place) => sum + place.ungrouped, 0);
  const countedAt = String(places.map(({ at }) => at).toSorted()[0]);
  const partOf = (place: Place): string =>
    place.filter.state
      ? `${counted(number(place.count), "job")} of ${place.queue} will not wait any longer for a retry.`
      : `${counted(number(place.count), "failed job")} in ${place.queue} will return to ${place.filter.source ?? (place.count === 1 ? "its queue" : "their queues")}.`;
  return {
    verb: `Retry all that match (${number(count)})`,
    question: `Retry ${counted(number(count), "job")}?`,
    details: (
      <>
        <Facts rows={conditionsOf(conditions)} />
        <ul>
          {places
            .map(partOf)
            .toSorted()
            .map((part) => (
              <li key={part}>{part}</li>
            ))}
        </ul>
        <p>
          This takes only the jobs that this page counted on {localTime(countedAt, "second")}, and none that has failed
          since then.
          {ungrouped > 0 && ` That includes ${number(ungrouped)} in no group.`} Fix the causes first, or the jobs will
          fail again.
        </p>
      </>
    ),
    async run(api, _, report) {
      const textOf = (done: number): string => `Retried ${number(done)} of ${counted(number(count), "job")}.`;
      const { redriven, ended, left } = await retryCounted(api, places, startProgress(count, textOf, report));
      const retried = redriven + ended;
      const gone = count - retried - left;
      const notes = [
        left > 0 && `${number(left)} not moved: their queue is full or deleted.`,
        gone > 0 && `${number(gone)} had been retried or deleted since the count.`,
      ];
      return [textOf(retried), ...notes].filter(Boolean).join(" ");
    },
  };
}

export const deleteAll = (matches: Matches): Action => ({
  verb: isSingle(matches) ? "Delete 1" : "Delete all",
  question: `Delete ${inWords(matches, "job")} of ${matches.queue}?`,
  details: detailsOf(matches, "This can't be undone."),
  isDestructive: true,
  run: counting(matches, purgeMatching, (done) => `Deleted ${counted(done, "job")}.`),
});

const counting =
  (matches: Matches, work: typeof purgeMatching, textOf: (done: number) => string): Plan["run"] =>
  async (api, _, report) => {
    const onProgress = startProgress(matches.count, textOf, report);
    return textOf(await work(api, queuePath(matches.queue), countedOnly(matches), onProgress));
  };

/** Shows the bar at once, so that the operator can stop the action. */
function startProgress(count: number, textOf: (done: number) => string, report: (step: Progress) => void) {
  const onProgress = (done: number): void => report({ text: textOf(done), fraction: done / (count || 1) });
  onProgress(0);
  return onProgress;
}
