/** The tests that `withMysql` and `withDynamo` share. */
import { expect, it } from "vitest";
import { timesOf } from "../../../support/suite/size.ts";
import { report } from "../checker.ts";
import { type Situation, situationsOfCancels } from "../history.ts";
import type { NewSetup } from "../setup.ts";
import { simulateClients } from "../simulation.ts";

const { SEED } = process.env;
/** `SEED` is one number, or a range such as 20-40. */
const [FIRST = 1, LAST = FIRST] = SEED?.split("-").map(Number) ?? [1, timesOf(3, 6, 30)];
/** Any change of the client changes the runs. More seeds keep that from failing the test by chance. */
const LAST_SPARE = SEED === undefined ? 100 : LAST;

const WANTED: readonly Situation[] = [
  ...situationsOfCancels,
  "a long job aborted during its slow work",
  "a branch committed by another process",
  "a branch rolled back by another process",
];

export const testCancels = (file: string, newSetup: NewSetup): void => {
  let firstDigest: string | undefined;

  it("cancels have no anomaly, get both answers in each kind of handler, and meet recoveries", async () => {
    let missing = WANTED;
    for (let seed = FIRST; seed <= (missing.length > 0 ? LAST_SPARE : LAST); seed++) {
      const { anomalies, situations, digest } = await simulateClients(seed, newSetup);
      firstDigest ??= digest;
      expect(report(anomalies), `SEED=${seed} npm test -- test/simulation/client/cancels/${file}`).toBe("");
      missing = missing.filter((name) => !situations[name]);
    }
    if (SEED === undefined) expect(missing).toEqual([]);
  });

  it("a seed gives the same run again", async () => {
    firstDigest ??= (await simulateClients(FIRST, newSetup)).digest;
    expect((await simulateClients(FIRST, newSetup)).digest).toBe(firstDigest);
  });
};
