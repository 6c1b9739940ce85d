import { readFileSync } from "node:fs";

/** The part of Vitest's JSON report that is needed here. */
interface Report {
  readonly numPassedTests: number;
  readonly numFailedTests: number;
  readonly numPendingTests: number;
  readonly numTodoTests: number;
  readonly testResults: readonly {
    readonly name: string;
    readonly status: string;
    /** Why the file itself failed. */
    readonly message: string;
    readonly assertionResults: readonly { readonly fullName: string; readonly failureMessages: readonly string[] }[];
  }[];
}

/** A run of vitest, with its exit code. */
type Run = readonly [report: Report, exit: number];

/** The last line of `.ci/run`, and its number of failures. A failed check counts as one. */
export function closingLine(
  runs: readonly Run[],
  checkExit: number,
): { readonly line: string; readonly failed: number } {
  const sum = (count: (run: Run) => number): number => runs.reduce((total, run) => total + count(run), 0);
  const passed = sum(([report]) => report.numPassedTests);
  const failed = sum(failuresOf) + Number(checkExit !== 0);
  const skipped = sum(([report]) => report.numPendingTests + report.numTodoTests);
  return { line: `${passed} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ""}`, failed };
}

/** A test file that did not load counts as one failure. So do a run without any test, and an error outside the tests. */
function failuresOf([report, exit]: Run): number {
  const notLoaded = report.testResults.filter((file) => file.status === "failed" && file.assertionResults.length === 0);
  return report.numFailedTests + notLoaded.length || Number(report.numPassedTests === 0 || exit !== 0);
}

/** Each failure with the start of its message. The end of a long log would otherwise show only those of the last run. */
export function failuresIn({ testResults }: Report): readonly string[] {
  return testResults.flatMap(({ name, message, assertionResults }) =>
    [{ fullName: "the file", failureMessages: [message] }, ...assertionResults].flatMap(
      ({ fullName, failureMessages: [first] }) => (first ? `FAIL ${name} > ${fullName}: ${first.slice(0, 500)}` : []),
    ),
  );
}

// node scripts/closing-line.ts <exit code of the check> <exit code of a run>:<its report> …
if (import.meta.main) {
  const [checkExit, ...given] = process.argv.slice(2);
  const runs = given.map((run): Run => [readReport(run.slice(run.indexOf(":") + 1)), Number.parseInt(run, 10)]);
  const { line, failed } = closingLine(runs, Number(checkExit));
  for (const failure of runs.flatMap(([report]) => failuresIn(report)).slice(0, 10)) console.error(failure);
  console.log(line);
  process.exitCode = failed > 0 ? 1 : 0;
}

/** There is no report if the test run crashed. */
function readReport(file: string): Report {
  try {
    return JSON.parse(readFileSync(file, "utf8"));
  } catch {
    return { numPassedTests: 0, numFailedTests: 0, numPendingTests: 0, numTodoTests: 0, testResults: [] };
  }
}
