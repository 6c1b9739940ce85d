// tags: slow
import { expect, it } from "vitest";
import { runSoak } from "./run-soak.ts";
import { report, summaryOf } from "./verdict.ts";

const seed = Number(process.env.SEED ?? 1);

it("a short soak with crashes, clock jumps, takeovers and lost responses has no anomaly", async () => {
  process.stdout.write(`soak seed ${seed} (SEED=${seed} repeats its choices)\n`);
  const { entries, anomalies } = await runSoak({ seconds: 20, seed, log: () => {} });
  expect(report(anomalies)).toBe("");
  // An empty history has no anomaly either.
  const summary = summaryOf(entries);
  for (const what of [
    "enqueued",
    "published",
    "delivered",
    "committed",
    "one-call prepares",
    "one-call commits",
    "dead letters",
    "sent as transient",
    "commands",
    "completions",
  ]) {
    expect(summary[what], what).toBeGreaterThan(0);
  }
}, 300_000);
