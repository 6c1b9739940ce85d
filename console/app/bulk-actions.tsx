/** Actions on all messages that match a filter. */
import type { VNode } from "preact";
import { purgeMatching, redriveMatching, runMatchingNow } from "../../client/src/queues/matching.ts";
import { queuePath } from "../../shared/diagnosis/paths.ts";
import { atLeast, counted } from "../../shared/diagnosis/words.ts";
import type { Action, Progress } from "./dialog.tsx";
import { conditionsOf, type Filter } from "./filters.tsx";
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

export const retryAll = (matches: Matches): Action => ({
  verb: `Retry all ${countText(matches)}`,
  question: `Retry ${inWords(matches, "dead letter")}?`,
  details: detailsOf(
    matches,
    "Each returns to the queue that it came from. Fix the cause first, or it will fail again.",
  ),
  async *run(api, _, report) {
    const step = (done: number): Progress => stepOf(matches, done, `Moved ${counted(done, "message")} back.`);
    yield step(0);
    const { redriven, left } = await redriveMatching(api, queuePath(matches.queue), countedOnly(matches), {
      onProgress: (done) => report(step(done)),
    });
    yield { text: `${step(redriven).text}${left > 0 ? ` ${left} not moved: their queue is full or deleted.` : ""}` };
  },
});

export const runAllNow = (matches: Matches): Action => ({
  verb: `Retry all ${countText(matches)}`,
  question: `Retry ${inWords(matches, "message")} of ${matches.queue} now?`,
  details: detailsOf(matches, "Their delays end at once. If a message fails again, that uses up a delivery."),
  run: counting(matches, runMatchingNow, (done) => `Ended ${counted(done, "delay")}.`),
});

export const deleteAll = (matches: Matches): Action => ({
  verb: "Delete all",
  question: `Delete ${inWords(matches, "message")} of ${matches.queue}?`,
  details: detailsOf(matches, "This can't be undone."),
  isDestructive: true,
  run: counting(matches, purgeMatching, (done) => `Deleted ${counted(done, "message")}.`),
});

const counting = (matches: Matches, work: typeof purgeMatching, textOf: (done: number) => string): Action["run"] =>
  async function* (api, _, report) {
    const onProgress = (done: number): void => report(stepOf(matches, done, textOf(done)));
    onProgress(0);
    yield { text: textOf(await work(api, queuePath(matches.queue), countedOnly(matches), onProgress)) };
  };
