import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { join, relative } from "node:path";

/** A test, or without a name all tests of a file. */
export interface Test {
  readonly file: string;
  readonly name?: string;
}

/** A file that can't be loaded has neither passed nor failed. */
export interface Results {
  readonly passed: number;
  readonly failed: Test | undefined;
}

interface Report {
  readonly numPassedTests: number;
  readonly testResults: readonly {
    readonly name: string;
    readonly assertionResults: readonly { status: string; title: string; ancestorTitles: readonly string[] }[];
  }[];
}

/** Shorter than usual, because a bug often makes a test wait forever. */
const timeouts = ["--testTimeout=60000", "--hookTimeout=60000"];

/** A bug may cause a loop that no test's timeout can interrupt. */
const LONGEST_RUN_MS = 40 * 60_000;

/** Runs the tests of these files, or the one with this name, until one fails. */
export const runTests = async (root: string, files: readonly string[], name?: string): Promise<Results> => {
  const output = join(root, "report.json");
  rmSync(output, { force: true });
  const only = name === undefined ? [] : [`--testNamePattern=^${name.replaceAll(/[\\^$.*+?()[\]{}|]/g, "\\$&")}$`];
  const flags = ["--bail=1", "--fsModuleCache", "--reporter=json", `--outputFile=${output}`, ...timeouts, ...only];
  const child = spawn(process.execPath, ["node_modules/vitest/vitest.mjs", "run", ...files, ...flags], {
    cwd: root,
    stdio: ["ignore", "ignore", "pipe"],
    detached: true,
    timeout: LONGEST_RUN_MS,
    killSignal: "SIGKILL",
  });
  let errors = "";
  child.stderr.on("data", (chunk) => {
    errors = (errors + chunk).slice(-2_000);
  });
  const end = (): void => endGroup(child.pid);
  process.prependListener("exit", end);
  await once(child, "exit");
  process.off("exit", end);
  end();
  child.stderr.destroy();
  if (!existsSync(output)) throw new Error(`vitest has ended without a report\n${errors}`);
  const { numPassedTests, testResults }: Report = JSON.parse(readFileSync(output, "utf8"));
  const [failed] = testResults.flatMap((file) =>
    file.assertionResults
      .filter(({ status }) => status === "failed")
      .map((test) => ({ file: relative(root, file.name), name: [...test.ancestorTitles, test.title].join(" > ") })),
  );
  return { passed: numPassedTests, failed };
};

/** Ends the workers and servers that an interrupted run has left. */
const endGroup = (pid: number | undefined): void => {
  try {
    if (pid !== undefined) process.kill(-pid, "SIGTERM");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
  }
};
