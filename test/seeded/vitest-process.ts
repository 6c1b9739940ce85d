/** The process in which vitest stays alive: see `vitest.ts`. It answers each `Run` with its `Results`. */
import { join, relative } from "node:path";
import { createVitest, type TestCase, type TestSpecification } from "vitest/node";
import type { Outcome, Results, Run, Test } from "./vitest.ts";

/** Shorter than usual, because a bug often makes a test wait forever. */
const LIMIT_MS = 60_000;

// With these, `vitest.config.ts` includes the slow files, and gives no file a longer limit.
process.argv.push("test/", "--testTimeout");

const outcomes: Outcome[] = [];
const vitest = await createVitest({
  watch: false,
  fsModuleCache: true,
  hookTimeout: LIMIT_MS,
  reporters: [{ onTestCaseResult: note }],
});
await vitest.standalone();
const usualPolls = new Map(vitest.projects.map((project) => [project, project.config.expect]));

// Between runs, the whole process group gets this signal, which is meant for what the tests have left.
process.removeAllListeners("SIGTERM").on("SIGTERM", () => {});
process.on("disconnect", () => process.exit());
process.on("message", async (run: Run) => process.send?.(await resultsOf(run)));
process.send?.("ready");

async function resultsOf({ tests, changed, shortLimitMs, pastFailures }: Run): Promise<Results> {
  for (const file of changed) vitest.invalidateFile(join(process.cwd(), file));
  for (const [{ config }, usual] of usualPolls) {
    config.bail = pastFailures ? 0 : 1;
    // A poll ends before its test does, so that the test can clean up.
    config.testTimeout = shortLimitMs === undefined ? LIMIT_MS : 1.5 * shortLimitMs;
    config.expect = shortLimitMs === undefined ? usual : { ...usual, poll: { ...usual.poll, timeout: shortLimitMs } };
  }
  outcomes.length = 0;
  await vitest.runTestSpecifications(tests.flatMap(specificationsOf));
  // This waits until the workers have ended. If the signal ended one first, a later run would wait a minute for its answer.
  await vitest.cancelCurrentRun("test-failure");
  return outcomes;
}

function specificationsOf({ file, name }: Test): readonly TestSpecification[] {
  const escaped = name?.replaceAll(/[\\^$.*+?()[\]{}|]/g, "\\$&");
  const only = escaped === undefined ? {} : { testNamePattern: new RegExp(`^${escaped}$`) };
  return vitest
    .getModuleSpecifications(join(process.cwd(), file))
    .map(({ project, moduleId }) => project.createSpecification(moduleId, only));
}

function note(test: TestCase): void {
  const { state } = test.result();
  if (state !== "passed" && state !== "failed") return;
  outcomes.push({
    file: relative(process.cwd(), test.module.moduleId),
    name: test.fullName,
    hasFailed: state === "failed",
    durationMs: test.diagnostic()?.duration ?? LIMIT_MS,
  });
}
