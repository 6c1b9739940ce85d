/** A row of a table that compares a rate with that of another way to do the work, and with the last release's. */
import { lastRelease } from "../../test/system/upgrade/releases.ts";
import { isMet, type Limit, mediansOf, type Pair, untilClear } from "./rounds.ts";

/** It leaves room, because the ratio depends on the machine, for example on the time that its disk needs for a flush. */
const LEAST_TO_OTHER = 0.4;
const LEAST_RATIO = 0.9;
/** V8 needs a few thousand calls to optimize their code. */
const WARM_UP_ROUNDS = 3;

export const RATE_WIDTHS: readonly number[] = [12, 8, 10, 10, 10, 6, 7];

/** Each function does the work once, and returns its rate. `base` is the last release. */
export type Rates = Readonly<Record<"base" | "today" | "other", () => Promise<number>>>;

export const headOf = (other: string): readonly string[] => [
  "a second",
  other,
  `× ${other}`,
  `× ${lastRelease}`,
  "rounds",
  "verdict",
];

const keepsUp: Limit = ({ base, today }) => today >= LEAST_RATIO * base;

export async function compareRates(
  { base, today, other }: Rates,
  mostRounds?: number,
): Promise<{ readonly cells: readonly string[]; readonly isMet: boolean }> {
  for (let round = 0; round < WARM_UP_ROUNDS; round++) for (const measure of [base, today, other]) await measure();
  const withOther: Pair[] = [];
  const todayAfterOther = async (): Promise<number> => {
    const pair = { base: await other(), today: await today() };
    withOther.push(pair);
    return pair.today;
  };
  const pairs = await untilClear({ base, today: todayAfterOther }, [keepsUp], mostRounds);
  const medians = mediansOf(withOther);
  const rates = [medians.today, medians.base].map((rate) => Math.round(rate).toLocaleString("en"));
  const ratios = [medians.ratio, mediansOf(pairs).ratio].map((ratio) => ratio.toFixed(2));
  const hasKeptUp = medians.ratio >= LEAST_TO_OTHER && isMet(pairs, keepsUp);
  return { cells: [...rates, ...ratios, String(pairs.length), hasKeptUp ? "met" : "missed"], isMet: hasKeptUp };
}
