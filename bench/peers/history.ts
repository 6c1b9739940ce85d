import { isMet, type Limit, MOST_ROUNDS, mediansOf, type Pair, untilClear } from "../support/rounds.ts";
import { lineOf } from "../support/table.ts";
import type { Measure } from "./contest.ts";
import { startStage, withStops } from "./stage.ts";
import { example } from "./transactions.ts";

const LEAST_SHARE = 0.92;
const WIDTHS = [28, 8, 5];

const keepsItsRate: Limit = ({ base, today }) => today >= LEAST_SHARE * base;

/** The README's example without and with the history, beside pg-boss. Returns whether it keeps enough of its rate. */
export const measureHistoryRate = (
  print: (line: string) => void,
  { scale = 1, rounds = MOST_ROUNDS } = {},
): Promise<boolean> =>
  withStops(async (defer) => {
    const { Cairn: without, "pg-boss": boss } = example(20, 1_600, { history: "off" }).ways;
    const { Cairn: whole } = example(20, 1_600, { history: "all" }).ways;
    if (!without || !boss || !whole) throw new Error("the example must have ways for Cairn and pg-boss");
    const stage = await startStage(scale, defer);
    const rateOf = async (measure: Measure): Promise<number> => (await measure(stage)).value;
    for (const warmUp of [without, whole, boss]) await rateOf(warmUp);
    const pairs = await untilClear({ base: () => rateOf(without), today: () => rateOf(whole) }, [keepsItsRate], rounds);
    // Only for comparison, so a few rounds are enough.
    const withBoss: Pair[] = [];
    while (withBoss.length < Math.min(rounds, 5))
      withBoss.push({ base: await rateOf(without), today: await rateOf(boss) });
    print(lineOf(WIDTHS, ["the README's example", "a second", "ratio"]));
    print(lineOf(WIDTHS));
    print(lineOf(WIDTHS, ["Cairn, no history", mediansOf(pairs).base.toFixed(), "1.00"]));
    for (const [way, ofWay] of Object.entries({ "Cairn, the whole history": pairs, "pg-boss": withBoss })) {
      const { today, ratio } = mediansOf(ofWay);
      print(lineOf(WIDTHS, [way, today.toFixed(), ratio.toFixed(2)]));
    }
    return isMet(pairs, keepsItsRate);
  });
