/** Runs tests of `python/tests/`. pytest starts quickly, so each run has a process of its own. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { hasPython, howToInstallPythons, programOf } from "../support/needs/python.ts";
import type { Results, RunOptions, Test } from "./vitest.ts";

/** The part of the report of `python/tests/support/report.py` that is needed here. */
interface Report {
  readonly testResults: readonly {
    readonly name: string;
    readonly assertionResults: readonly {
      readonly fullName: string;
      readonly status: string;
      readonly duration: number;
    }[];
  }[];
}

/** For each wait of a test. None of them needs a lease or a timeout to run out. */
const LIMIT_MS = 20_000;

export const isOfPytest = (file: string): boolean => file.endsWith(".py");

export async function runPytest(root: string, tests: readonly Test[], options: RunOptions): Promise<Results> {
  if (tests.length === 0) return [];
  if (!hasPython("newest")) throw new Error(`the bugs in Python need pytest: run ${howToInstallPythons}`);
  const path = join(root, "reports/python.json");
  rmSync(path, { force: true });
  const args = [
    ...["-B", "-m", "pytest", `--report=${path}`, "--continue-on-collection-errors"],
    ...(options.pastFailures ? [] : ["--exitfirst"]),
    ...tests.map(({ file, name }) => (name === undefined ? file : `${file}::${name}`)),
  ];
  const env = { ...process.env, PATIENCE_SECONDS: String((options.shortLimitMs ?? LIMIT_MS) / 1_000) };
  const child = spawn(programOf("newest"), args, { cwd: root, env, stdio: "ignore" });
  const end = (): void => void child.kill("SIGINT");
  process.prependListener("exit", end);
  await once(child, "exit").finally(() => process.off("exit", end));
  if (!existsSync(path)) return [];
  const report: Report = JSON.parse(readFileSync(path, "utf8"));
  return report.testResults.flatMap(({ name: file, assertionResults }) =>
    assertionResults
      .filter(({ status }) => status !== "skipped")
      .map(({ fullName, status, duration }) => ({
        file,
        name: fullName,
        hasFailed: status === "failed",
        durationMs: duration,
      })),
  );
}
