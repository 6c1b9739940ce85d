// tags: nightly
import { afterAll, expect, it } from "vitest";
import { timesOf } from "../../support/suite/size.ts";
import { sumOf, type Tally } from "../history/reached.ts";
import { report } from "./checker.ts";
import { situationsOfRestores } from "./history.ts";
import { onPostgres } from "./setup.ts";
import { hasRestores, simulateClients } from "./simulation.ts";
import { startVirtualPostgres } from "./virtual-postgres.ts";

const server = await startVirtualPostgres();
afterAll(server.stop);

const seeds = Array.from({ length: 1_200 }, (_, seed) => seed).filter(hasRestores);
const fewestRuns = timesOf(1, 3, 10);

it("fixed seeds with restores have no anomaly, and their repairs have work of each kind", async ({ signal }) => {
  let reached: Tally = {};
  const missing = () => situationsOfRestores.filter((name) => !reached[name]);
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
