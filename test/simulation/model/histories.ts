/**
 * Compares random histories of calls to the whole API with a reference broker. `MODEL_RUNS` is their number (default 100),
 * `MODEL_SEED` selects them, and `MODEL_PATH` repeats the one that a failure has printed. Two test files run half of them
 * each, in parallel. CI runs only the first.
 */
import * as fc from "fast-check";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type InProcess, useInProcessService } from "../../support/in-process.ts";
import { begin, beginnings, command, drain } from "./run.ts";
import { type Clock, World } from "./world.ts";

const ALL_RUNS = Number(process.env.MODEL_RUNS ?? 100);
const STEPS = 60;
/** The maximum number of attempts to shorten a failing history. */
const SHRINKS = Number(process.env.MODEL_SHRINKS ?? 150);
/** `npm run test:all` always runs the same histories. A long run uses a new seed, and prints it. */
const anySeed = process.env.MODEL_RUNS === undefined ? 1 : Math.floor(Math.random() * 2 ** 31);
export const firstSeed = Number(process.env.MODEL_SEED ?? anySeed);
const path = process.env.MODEL_PATH;

/** Defines the test of one half. Each half has its own seed. A path belongs to one seed, so only the first half runs it. */
export const testHalf = (half: 0 | 1): void => {
  const seed = firstSeed + half;
  const count = half === 0 ? Math.ceil(ALL_RUNS / 2) : Math.floor(ALL_RUNS / 2);
  const service = useInProcessService();
  const clock: Clock = { nowMs: Math.floor(Date.now() / 1000) * 1000 };
  const machineNow = Date.now;
  beforeAll(() => {
    // Time only passes in steps, so the model knows all times exactly.
    Date.now = () => clock.nowMs;
  });
  afterAll(() => {
    Date.now = machineNow;
  });
  test(`the responses in ${count} histories of up to ${STEPS} steps match the reference broker`, {
    timeout: 3_600_000,
  }, async () => {
    if (path !== undefined && half === 1) return;
    console.log(`model: ${count} histories, MODEL_SEED=${seed}`);
    const processes = [await service.process("one"), await service.process("two")];
    const played = await play(processes, clock, seed, count);
    console.log(`model: ${played.runs} histories, ${played.steps} calls and clock changes, MODEL_SEED=${seed}`);
    expect(played.runs).toBeGreaterThanOrEqual(path === undefined ? count : 1);
  });
};

const play = async (
  processes: readonly InProcess[],
  clock: Clock,
  seed: number,
  numRuns: number,
): Promise<{ readonly runs: number; readonly steps: number }> => {
  let runs = 0;
  let steps = 0;
  let shrinks = -1;
  const property = fc.property(
    beginnings,
    fc.commands([command], { maxCommands: STEPS, size: "max", ...replayPath() }),
    async (beginning, commands) => {
      if (shrinks >= SHRINKS) return;
      if (shrinks >= 0) shrinks++;
      const w = new World(processes, clock, ++runs);
      try {
        await begin(w, beginning);
        await fc.asyncModelRun(() => ({ model: w, real: w }), commands);
        await drain(w);
      } catch (error) {
        shrinks = Math.max(shrinks, 0);
        throw new Error(`${error instanceof Error ? error.message : error}\n\n${w.history.join("\n")}\n`, {
          cause: error,
        });
      }
      steps += w.history.length;
    },
  );
  await fc.assert(property, {
    seed,
    numRuns,
    ...(path !== undefined && { path }),
    endOnFailure: path !== undefined,
  });
  return { runs, steps };
};

function replayPath(): { replayPath?: string } {
  const replay = process.env.MODEL_REPLAY;
  return replay === undefined ? {} : { replayPath: replay };
}
