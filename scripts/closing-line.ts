import { readFileSync } from "node:fs";

/** The part of Vitest's JSON report that is needed here. */
interface Report {
  readonly numPassedTests: number;
  readonly numFailedTests: number;
  readonly numPendingTests: number;
  readonly numTodoTests: number;
  readonly testResults: readonly { readonly status: string; readonly assertionResults: readonly unknown[] }[];
}

/**
 * The last line of `.ci/run`, and its number of failures. A test file that did not load counts as one failure. So do a failed
 * check, a run without any test, and an error outside the tests.
 */
export function closingLine(
  report: Report,
  testsExit: number,
  checkExit: number,
): { readonly line: string; readonly failed: number } {
  const notLoaded = report.testResults.filter((file) => file.status === "failed" && file.assertionResults.length === 0);
  const failedTests = report.numFailedTests + notLoaded.length;
  const ranNothing = report.numPassedTests + failedTests === 0;
  const failedOutsideTests = failedTests === 0 && (ranNothing || testsExit !== 0);
  const failed = failedTests + Number(failedOutsideTests) + Number(checkExit !== 0);
  const skipped = report.numPendingTests + report.numTodoTests;
  return {
    line: `${report.numPassedTests} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ""}`,
    failed,
  };
}

// node scripts/closing-line.ts <report> <exit code of the tests> <exit code of the check>
if (import.meta.main) {
  const [file = "", testsExit, checkExit] = process.argv.slice(2);
  const { line, failed } = closingLine(readReport(file), Number(testsExit), Number(checkExit));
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
