/** Makes a test of each scenario. Its strategy lists the cases. */
import { afterAll, expect, test } from "vitest";
import { fnv1a } from "../../../shared/domain/name.ts";
import { catalogue } from "./catalogue/all.ts";
import type { Scenario } from "./scenario.ts";
import { again, only } from "./settings.ts";
import { sceneOf } from "./stage.ts";
import { tryDelays } from "./strategies/delays.ts";
import { tryFaults } from "./strategies/faults.ts";
import { tryOrders } from "./strategies/orders.ts";
import { tryOverlaps } from "./strategies/overlaps.ts";

const strategies = { faults: tryFaults, orders: tryOrders, overlaps: tryOverlaps, delays: tryDelays };

const TIMEOUT_MS = 1_800_000;

/** `part` of `parts`: files share the scenarios of a strategy, to run in parallel. A new scenario moves no other. */
export const testScenarios = (strategy: Scenario["strategy"], part = 1, parts = 1): void => {
  const wanted = catalogue.filter((one) => one.strategy === strategy && one.name.includes(only.scenario));
  const own = wanted.filter(({ name }) => fnv1a(name) % parts === part - 1);
  let cases = 0;
  if (own.length === 0) {
    test("OPERATION must be part of the name of a scenario", () =>
      expect(catalogue.some(({ name }) => name.includes(only.scenario))).toBe(true));
  }
  for (const scenario of own) {
    test(scenario.name, { timeout: TIMEOUT_MS }, async () => {
      try {
        cases += await strategies[strategy](await sceneOf(scenario));
      } catch (cause) {
        const command = `${again} OPERATION="${scenario.name}" npm test -- test/simulation/scenarios/${strategy}`;
        throw new Error(`to repeat it: ${command}`, { cause });
      }
    });
  }
  // The test runner hides the console of tests that pass.
  afterAll(
    () => void process.stdout.write(`${strategy}: ${cases} cases of ${own.length} scenarios passed (${again})\n`),
  );
};
