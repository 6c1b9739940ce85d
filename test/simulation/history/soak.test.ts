// tags: nightly
import { expect, it } from "vitest";
import { isFull } from "../../support/suite/size.ts";
import type { Entry } from "./history.ts";
import { runSoak } from "./run-soak.ts";
import { report, summaryOf } from "./verdict.ts";

const seed = Number(process.env.SEED ?? 1);

/** A slow machine runs for longer, until it has made so many calls, and some of each kind. */
const CALLS = 500;
const WHILE_RUNNING = [
  "enqueued",
  "published",
  "delivered",
  "one-call prepares",
  "one-call commits",
  "sent as transient",
  "commands",
  "kills",
  "jumps",
];
const AT_THE_END = ["committed", "dead letters", "completions"];

const missing = (entries: readonly Entry[], wanted: readonly string[]): readonly string[] => {
  const summary = summaryOf(entries);
  return wanted.filter((what) => !summary[what]);
};

it("a short soak with crashes, clock jumps, takeovers and lost responses has no anomaly", async () => {
  process.stdout.write(`soak seed ${seed} (SEED=${seed} repeats its choices)\n`);
  const giveUpMs = Date.now() + 240_000;
  const { entries, anomalies } = await runSoak({
    seconds: isFull ? 20 : 0,
    isEnough: (soFar) => (soFar.length >= CALLS && missing(soFar, WHILE_RUNNING).length === 0) || Date.now() > giveUpMs,
    seed,
    log: () => {},
  });
  expect(report(anomalies)).toBe("");
  // An empty history has no anomaly either.
  expect(missing(entries, [...WHILE_RUNNING, ...AT_THE_END])).toEqual([]);
});
