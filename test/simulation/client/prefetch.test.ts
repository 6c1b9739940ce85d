// tags: slow needs-time
import { afterAll, expect, it } from "vitest";
import { isFull, timesOf } from "../../support/suite/size.ts";
import { sumOf, type Tally } from "../history/reached.ts";
import { report } from "./checker.ts";
import { type Situation, situationsOfRounds } from "./history.ts";
import { onPostgres } from "./setup.ts";
import { hasPrefetch, simulateClients } from "./simulation.ts";
import { startVirtualPostgres } from "./virtual-postgres.ts";

const server = await startVirtualPostgres();
afterAll(server.stop);

const seeds = Array.from({ length: 600 }, (_, seed) => seed).filter(hasPrefetch);
const fewestRuns = timesOf(1, 4, 20);
const wanted: readonly Situation[] = isFull
  ? situationsOfRounds
  : ["a round committed whole", "a part of a round given up"];

it("fixed seeds with prefetch have no anomaly, and end their rounds in different ways", async ({ signal }) => {
  let reached: Tally = {};
  const missing = () => wanted.filter((name) => !reached[name]);
  for (const [i, seed] of seeds.entries()) {
    // Any change of the client changes the runs. More seeds keep that from failing this test by chance.
    if (i >= fewestRuns && missing().length === 0) break;
    signal.throwIfAborted();
    const { anomalies, situations } = await simulateClients(seed, onPostgres(server));
    expect(report(anomalies), `npm run simulate -- --only client --seed ${seed}`).toBe("");
    reached = sumOf(reached, situations);
  }
  expect(missing()).toEqual([]);
}, 1_800_000);
