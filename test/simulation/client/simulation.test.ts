// tags: nightly
import { afterAll, expect, it } from "vitest";
import { isFull, sampleOf } from "../../support/suite/size.ts";
import { sumOf, type Tally } from "../history/reached.ts";
import { isMixed } from "../mixed-work.ts";
import { isAboutSecondFaults, stillRare } from "../second-faults.ts";
import { report } from "./checker.ts";
import {
  situationsOfCancels,
  situationsOfFunctions,
  situationsOfLongJobs,
  situationsOfPacks,
  situationsOfRestores,
  situationsOfRounds,
} from "./history.ts";
import { faults, secondFaults } from "./network.ts";
import { onPostgres } from "./setup.ts";
import { hasCancels, hasLongJobs, isInLambda, simulateClients } from "./simulation.ts";
import { startVirtualPostgres } from "./virtual-postgres.ts";

const FIXED_SEEDS = Array.from({ length: 200 }, (_, i) => i + 1);
const USUAL_RUNS = 30;

const server = await startVirtualPostgres();
afterAll(server.stop);

const usual = sampleOf(FIXED_SEEDS.slice(0, USUAL_RUNS), 6);
/** These reached the rarest situations when they were last chosen. If they no longer do, the search only takes longer. */
const LIKELY_SEEDS = [6, 21, 32, 53, 98, 51, 201];
const further = FIXED_SEEDS.slice(USUAL_RUNS).filter((seed) => isFull || isMixed(seed));
const seeds = [...new Set([...usual, ...LIKELY_SEEDS, ...further])];
const faultsOfLastSteps = isFull ? faults.filter((name) => name.startsWith("a statement of a last step")) : [];
/** The tests below, `prefetch.test.ts` and `restores.test.ts` search for these among the few seeds that can reach them. */
const searchedApart: readonly string[] = [
  ...situationsOfFunctions,
  ...situationsOfCancels,
  ...situationsOfLongJobs,
  ...faultsOfLastSteps,
  ...situationsOfRounds,
  ...situationsOfRestores,
  "Cairn is restored from a backup",
];

const runs = new Map<number, Promise<Tally>>();

/** The tests share their runs. Two runs at once would block each other, so this waits for that of a test which has timed out. */
async function reachedBy(seed: number, signal: AbortSignal): Promise<Tally> {
  await Promise.allSettled(runs.values());
  signal.throwIfAborted();
  const run = runs.get(seed) ?? check(seed);
  runs.set(seed, run);
  return run;
}

async function check(seed: number): Promise<Tally> {
  const run = await simulateClients(seed, onPostgres(server));
  expect(report(run.anomalies), `npm run simulate -- --only client --seed ${seed}`).toBe("");
  return { ...run.faults, ...run.situations };
}

// As tests of their own, these runs don't count towards the time limits of the searches below.
it.for(usual)("seed %i has no anomaly", async (seed, { signal }) => {
  await reachedBy(seed, signal);
});

it("fixed seeds of the clients have no anomaly, and a full run reaches each fault and each rare situation", async ({
  signal,
}) => {
  let reached: Tally = {};
  const wanted = () => (isFull ? Object.keys(reached) : situationsOfPacks);
  const missing = () => wanted().filter((name) => reached[name] === 0 && !searchedApart.includes(name));
  for (const [i, seed] of seeds.entries()) {
    // Any change of the client changes the runs. More seeds keep that from failing this test by chance.
    if (i >= usual.length && missing().length === 0) break;
    reached = sumOf(reached, await reachedBy(seed, signal));
  }
  expect(missing()).toEqual([]);
}, 1_800_000);

const searchUntil = async (
  wanted: readonly string[],
  isChosen: (seed: number) => boolean,
  signal: AbortSignal,
): Promise<void> => {
  let reached: Tally = {};
  const missing = () => wanted.filter((name) => !reached[name]);
  // Few seeds are of each kind, and twenty of them may lack a rare situation.
  for (const [i, seed] of Array.from({ length: 600 }, (_, i) => i + 1)
    .filter(isChosen)
    .entries()) {
    if (i >= 3 && missing().length === 0) break;
    reached = sumOf(reached, await reachedBy(seed, signal));
  }
  expect(missing()).toEqual([]);
};

it(
  "fixed seeds of functions in Lambda have no anomaly, and share their hand-overs",
  { timeout: 1_800_000 },
  ({ signal }) => searchUntil(situationsOfFunctions, isInLambda, signal),
);

it(
  "fixed seeds with cancels have no anomaly, and get both answers in each kind of handler",
  { timeout: 1_800_000 },
  ({ signal }) => searchUntil(situationsOfCancels, hasCancels, signal),
);

it("fixed seeds with long jobs have no anomaly, and repeat last steps", { timeout: 1_800_000 }, ({ signal }) =>
  searchUntil([...situationsOfLongJobs, ...faultsOfLastSteps], hasLongJobs, signal),
);

it("fixed seeds with second faults have no anomaly, and reach each of those often", async ({ signal }) => {
  let reached: Tally = {};
  for (const [i, seed] of FIXED_SEEDS.filter(isAboutSecondFaults).entries()) {
    if (i >= 6 && stillRare(secondFaults, reached).length === 0) break;
    reached = sumOf(reached, await reachedBy(seed, signal));
  }
  expect(stillRare(secondFaults, reached)).toEqual([]);
}, 1_800_000);
