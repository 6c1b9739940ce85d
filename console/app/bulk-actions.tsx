/** Actions on all messages that match a filter. */
import type { VNode } from "preact";
import { purgeMatching, redriveEach, redriveMatching, runMatchingNow } from "../../client/src/queues/matching.ts";
import { queuePath } from "../../shared/diagnosis/paths.ts";
import { atLeast, counted } from "../../shared/diagnosis/words.ts";
import type { Action, Plan, Progress } from "./dialog.tsx";
import { conditionsOf, type Filter } from "./filters.tsx";
import { localTime } from "./format.tsx";
import { Facts, number } from "./parts.tsx";

/** What a summary has counted. */
export interface Matches {
  /** Where the messages are now. */
  readonly queue: string;
  readonly filter: Filter;
  readonly count: number;
  /** The count is only a lower bound, so an action may take more. */
  readonly exact?: false;
  /** The time of the summary. */
  readonly at: string;
}

/** An action takes no message that has arrived or failed, or whose delay or lease has run out, since the operator saw the count. */
const countedOnly = ({ filter, at }: Matches): Filter => ({
  ...filter,
  until: filter.until && Date.parse(filter.until) < Date.parse(at) ? filter.until : at,
});

const detailsOf = (matches: Matches, consequence: string): VNode => (
  <>
    <Facts rows={conditionsOf(countedOnly(matches))} />
    {matches.exact === false && <p>There are too many different errors to count all of these, so more may match.</p>}
    <p>{consequence}</p>
  </>
);

const stepOf = ({ count }: Matches, done: number, text: string): Progress => ({ text, fraction: done / count });

/** Short enough for a button or a cell. */
export const countText = ({ count, exact }: Matches): string => `${number(count)}${exact === false ? "+" : ""}`;

const inWords = (matches: Matches, unit: string): string =>
  `${atLeast(matches)}${counted(number(matches.count), unit)}`;

const isSingle = (matches: Matches): boolean => countText(matches) === "1";

const retryVerb = (matches: Matches): string => (isSingle(matches) ? "Retry 1" : `Retry all ${countText(matches)}`);

export const retryAll = (matches: Matches): Action => ({
  verb: retryVerb(matches),
  question: `Retry ${inWords(matches, "failed job")}?`,
  details: detailsOf(
    matches,
    "Each returns to the queue that it came from. Fix the cause first, or it will fail again.",
  ),
  async *run(api, _, report) {
    const step = (done: number): Progress => stepOf(matches, done, `Moved ${counted(done, "job")} back.`);
    yield step(0);
    const { redriven, left } = await redriveMatching(api, queuePath(matches.queue), countedOnly(matches), {
      onProgress: (done) => report(step(done)),
    });
    yield { text: `${step(redriven).text}${left > 0 ? ` ${left} not moved: their queue is full or deleted.` : ""}` };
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

const isRetrying = ({ filter }: Matches): boolean => filter.state === "retrying";

const sum = (counts: readonly number[]): number => counts.reduce((total, count) => total + count, 0);

/**
 * Retries everything that a page has counted. It repeats the page's own searches, each up to the time of its summary. So it reads a queue
 * once for all its groups, keeps the order of its messages, and spares a job that fails again while it runs.
 */
export function retryAllThatMatch(places: readonly Place[], conditions: Filter): Action {
  const count = sum(places.map((place) => place.count));
  const ungrouped = sum(places.map((place) => place.ungrouped));
  const countedAt = String(places.map(({ at }) => at).toSorted()[0]);
  const partOf = (place: Place): string =>
    isRetrying(place)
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
    async *run(api, _, report) {
      let retried = 0;
      const textOf = (done: number): string => `Retried ${number(done)} of ${counted(number(count), "job")}.`;
      const onProgress = (done: number): void =>
        report({ text: textOf(retried + done), fraction: (retried + done) / count });
      const searchOf = (place: Place) => ({ path: queuePath(place.queue), query: countedOnly(place) });
      onProgress(0);
      const dead = places.filter((place) => !isRetrying(place));
      const { redriven, left } = await redriveEach(api, dead.map(searchOf), { onProgress });
      retried = redriven;
      for (const { path, query } of places.filter(isRetrying).map(searchOf)) {
        const ended = await runMatchingNow(api, path, query, onProgress);
        retried += ended;
      }
      const gone = count - retried - left;
      const notes = [
        left > 0 && `${number(left)} not moved: their queue is full or deleted.`,
        gone > 0 && `${number(gone)} had been retried or deleted since the count.`,
      ];
      yield { text: [textOf(retried), ...notes].filter(Boolean).join(" ") };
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

const counting = (matches: Matches, work: typeof purgeMatching, textOf: (done: number) => string): Plan["run"] =>
  async function* (api, _, report) {
    const onProgress = (done: number): void => report(stepOf(matches, done, textOf(done)));
    onProgress(0);
    yield { text: textOf(await work(api, queuePath(matches.queue), countedOnly(matches), onProgress)) };
  };
