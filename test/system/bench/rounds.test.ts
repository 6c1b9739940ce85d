import { expect, it } from "vitest";
import { isMet, type Limit, MOST_ROUNDS, mediansOf, untilClear } from "../../../bench/support/rounds.ts";

const keepsUp: Limit = ({ base, today }) => today >= 0.9 * base;
const against100 = (today: (round: number) => number, limits = [keepsUp]) =>
  untilClear({ base: () => 100, today }, limits);

it.each([
  ["a clear pass", () => 100, 7, true],
  ["a clear miss", () => 80, 7, false],
  ["a pass whose first three rounds are disturbed", (round: number) => (round <= 3 ? 40 : 100), 13, true],
  ["a miss whose first three rounds are lucky", (round: number) => (round <= 3 ? 150 : 80), 13, false],
  ["a case that never gets clear", (round: number) => (round % 2 === 0 ? 95 : 85), MOST_ROUNDS, false],
])("judges %s", async (_, today, rounds, verdict) => {
  const pairs = await against100(today);

  expect([pairs.length, isMet(pairs, keepsUp)]).toEqual([rounds, verdict]);
});

it("goes on until each limit is clear", async () => {
  const isFaster: Limit = ({ base, today }) => today > base;

  expect(await against100((round) => (round === 1 ? 110 : 100), [keepsUp, isFaster])).toHaveLength(9);
});

it("lets the versions take turns at being first", async () => {
  const calls: string[] = [];
  await untilClear({ base: () => calls.push("base"), today: () => calls.push("today") }, [keepsUp], 2);

  expect(calls).toEqual(["base", "today", "today", "base"]);
});

it("takes each ratio within its round", () => {
  const pairs = [
    { base: 100, today: 90 },
    { base: 50, today: 100 },
    { base: 200, today: 180 },
  ];

  expect(mediansOf(pairs)).toEqual({ base: 100, today: 100, ratio: 0.9 });
});
