// tags: nightly
import { expect, it } from "vitest";
import { isLong } from "../../support/suite/size.ts";
import { isAboutSecondFaults, stillRare } from "../second-faults.ts";
import { secondFaults, sumOf, type Tally } from "./reached.ts";
import { simulate } from "./simulation.ts";
import { report } from "./verdict.ts";

const FIXED_SEEDS = Array.from({ length: 100 }, (_, i) => i + 1);
/** Their runs change with the code, but mostly keep the callers and the kinds of faults that found a bug. */
const ONCE_FAILED = [1028, 1045, 1058, 1062, 1098, 2017, 3119, 77056, 77066, 65509239, 1066962283];
/** Together, these few reach each fault and each rare situation. */
const COVERING = [12, 18, 19, 22, 24];
const first = [...ONCE_FAILED, ...COVERING];
const USUAL_RUNS = isLong ? 35 : first.length;

const isSecond = (name: string): boolean => secondFaults.some((second) => second === name);

it("fixed seeds have no anomaly, and reach each fault and each rare situation", async () => {
  let reached: Tally = {};
  const missing = () => Object.keys(reached).filter((name) => reached[name] === 0 && !isSecond(name));
  for (const [i, seed] of [...new Set([...first, ...FIXED_SEEDS])].entries()) {
    // Any change of the broker changes the runs. More seeds keep that from failing this test by chance.
    if (i >= USUAL_RUNS && missing().length === 0) break;
    const { anomalies, faults, situations } = await simulate(seed);
    expect(report(anomalies), `npm run simulate -- --only service --seed ${seed}`).toBe("");
    reached = sumOf(reached, { ...faults, ...situations });
  }
  expect(missing()).toEqual([]);
});

it("fixed seeds with second faults have no anomaly, and reach each of those often", async () => {
  let reached: Tally = {};
  for (const [i, seed] of FIXED_SEEDS.filter(isAboutSecondFaults).entries()) {
    if (i >= 3 && stillRare(secondFaults, reached).length === 0) break;
    const { anomalies, faults } = await simulate(seed);
    expect(report(anomalies), `npm run simulate -- --only service --seed ${seed}`).toBe("");
    reached = sumOf(reached, faults);
  }
  expect(stillRare(secondFaults, reached)).toEqual([]);
});
