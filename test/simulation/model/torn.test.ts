// tags: slow
/** The histories of the model on DynamoDB's store, while scheduled jobs tear their reads and crash. `histories.ts` explains the variables. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { timesOf } from "../../support/suite/size.ts";
import { acquire } from "./acquire-commands.ts";
import { complete } from "./branch-commands.ts";
import type { Command } from "./command.ts";
import { enqueue } from "./enqueue-commands.ts";
import { firstSeed } from "./histories.ts";
import { redrive } from "./redrive-commands.ts";
import { begin, beginnings, command, drain } from "./run.ts";
import { advance } from "./session-commands.ts";
import { accept, reject } from "./settle-commands.ts";
import { playTorn } from "./torn-service.ts";
import { bringWork } from "./work-commands.ts";

const RUNS = Number(process.env.MODEL_RUNS ?? timesOf(12, 24, 100));
const STEPS = 60;
const TEARS = ["a query misses a change", "a read by key misses a change", "a query misses a change after a crash"];
/** The search goes on until it has reached each of those, but for at most so many histories. */
const MOST_RUNS = 100;

/** Few members, which often pass their work on, and pauses after which a look is due. */
const ofCohorts = fc.oneof(
  { weight: 5, arbitrary: bringWork },
  { weight: 4, arbitrary: advance },
  { weight: 2, arbitrary: complete },
  { weight: 2, arbitrary: redrive },
  ...[enqueue, acquire, accept, reject].map((arbitrary) => ({ weight: 1, arbitrary })),
);

const historyOf = (steps: fc.Arbitrary<Command>) =>
  fc.tuple(beginnings, fc.array(steps, { minLength: STEPS, maxLength: STEPS }));

it(`the responses in ${RUNS} histories with torn reads match the reference broker`, {
  timeout: 3_600_000,
}, async () => {
  const reached = new Set<string>();
  const note = (tear: string, hasCrashed: boolean) => reached.add(hasCrashed ? `${tear} after a crash` : tear);
  const lacksTear = () => RUNS > 1 && !TEARS.every((tear) => reached.has(tear));
  for (let seed = firstSeed; seed < firstSeed + (lacksTear() ? Math.max(RUNS, MOST_RUNS) : RUNS); seed++) {
    const isOfCohorts = seed % 4 !== 0;
    const histories = await fc.sample(fc.noBias(historyOf(isOfCohorts ? ofCohorts : command)), { seed, numRuns: 1 });
    for (const [beginning, commands] of histories) {
      await playTorn(seed, note, async (w) => {
        await begin(w, isOfCohorts ? { ...beginning, isCrowded: false, hasCohorts: true } : beginning);
        await fc.asyncModelRun(() => ({ model: w, real: w }), commands);
        await drain(w);
      });
    }
  }

  if (RUNS === 1) return;
  expect([...reached]).toEqual(expect.arrayContaining(TEARS));
});
