// tags: nightly
import { expect, it } from "vitest";
import { expectOnce } from "../../../bench/peers/ledger.ts";
import { cases } from "../../../bench/untidy/cases.ts";
import { measureUntidy, missedIn } from "../../../bench/untidy/untidy.ts";

it("runs each untidy application with the last release and with today's code, and loses no message", async () => {
  const lines: string[] = [];
  await measureUntidy((line) => lines.push(line), { mostRounds: 1, ms: 100 });

  expect(lines.slice(2)).toEqual(cases.map(({ name }) => expect.stringMatching(`^\\| ${name} +\\| \\d.*(met|missed)`)));
});

it.each([
  [90, 35, 20, []],
  [89, 36, 20, ["rate", "p99"]],
  [100, 220, 200, []],
  [100, 221, 200, ["p99"]],
  [100, Number.NaN, Number.NaN, []],
])("judges %d a second and a p99 of %d ms, beside 100 and %d ms", (perSecond, p99Ms, releasedMs, missed) => {
  expect(missedIn([{ today: { perSecond, p99Ms }, base: { perSecond: 100, p99Ms: releasedMs } }])).toEqual(missed);
});

it("notices a message that is lost, doubled or unknown", () => {
  expect(() => expectOnce("messages", [1], [1, 2])).toThrow("1 are lost, and there are 0 too many");
  expect(() => expectOnce("messages", [1, 1, 2, 3], [1, 2])).toThrow("0 are lost, and there are 2 too many");
});
