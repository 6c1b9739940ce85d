/**
 * Judges a timed limit on a noisy machine. One round measures today's code and its base, one directly after the other, and either
 * meets the limit or misses it. A fixed number of rounds would be too many for a clear case, and too few for a close one. So the
 * rounds go on until one of the two verdicts leads by `LEAD`. If noise spoils one round in four, the wrong verdict gets that lead
 * once in 2,000 runs.
 */
import { median } from "../peers/contest.ts";

const LEAD = 7;
/** After so many rounds, the majority decides. */
export const MOST_ROUNDS = 61;

/** What each of two versions measured in one round. */
export interface Pair<Figure = number> {
  readonly base: Figure;
  readonly today: Figure;
}

/** Whether a round meets a limit. */
export type Limit<Figure = number> = (pair: Pair<Figure>) => boolean;

/** Measures both versions in turn, until the verdict on each limit is clear. They also take turns at being first. */
export async function untilClear<Figure>(
  measure: Pair<(round: number) => Figure | Promise<Figure>>,
  limits: readonly Limit<Figure>[],
  mostRounds = MOST_ROUNDS,
): Promise<readonly Pair<Figure>[]> {
  const pairs: Pair<Figure>[] = [];
  const isOpen = (limit: Limit<Figure>): boolean => Math.abs(leadOf(pairs, limit)) < LEAD;
  for (let round = 1; round <= mostRounds && limits.some(isOpen); round++) {
    if (round % 2 === 0) pairs.push({ today: await measure.today(round), base: await measure.base(round) });
    else pairs.push({ base: await measure.base(round), today: await measure.today(round) });
  }
  return pairs;
}

/** Whether most rounds meet the limit. */
export const isMet = <Figure>(pairs: readonly Pair<Figure>[], limit: Limit<Figure>): boolean =>
  leadOf(pairs, limit) > 0;

/** The machine's speed changes within seconds, so `ratio` compares only the figures of the same round. */
export const mediansOf = (pairs: readonly Pair[]): Pair & { readonly ratio: number } => ({
  base: median(pairs.map(({ base }) => base)),
  today: median(pairs.map(({ today }) => today)),
  ratio: median(pairs.map(({ base, today }) => today / base)),
});

const leadOf = <Figure>(pairs: readonly Pair<Figure>[], limit: Limit<Figure>): number =>
  2 * pairs.filter(limit).length - pairs.length;
