/**
 * Says how many tests CI leaves to `npm run test:all`. A test that CI leaves out is never registered there, so no report has it.
 * This script therefore compares the reports with vitest's list of a full run, which loads each file but runs no test.
 */
import { readFileSync } from "node:fs";

/** The part of vitest's JSON report that is needed here. A file has one entry for each repeat. */
interface Report {
  readonly testResults: readonly { readonly name: string; readonly assertionResults: readonly unknown[] }[];
}

/** Compares numbers and not names, because a name may have the size of a case in it. */
export function leftOutLine(full: readonly { readonly file: string }[], reports: readonly Report[]): string {
  const ran = Map.groupBy(
    reports.flatMap(({ testResults }) => testResults),
    ({ name }) => name,
  );
  let [inOtherFiles, inRunFiles] = [0, 0];
  for (const [file, tests] of Map.groupBy(full, ({ file }) => file)) {
    const results = ran.get(file);
    if (results === undefined) inOtherFiles += tests.length;
    else inRunFiles += Math.max(0, tests.length - results.flatMap(({ assertionResults }) => assertionResults).length);
  }
  return `${inOtherFiles + inRunFiles} tests were left to npm run test:all: ${inOtherFiles} in files that did not run, and ${inRunFiles} further cases and repeats of files that ran`;
}

// node scripts/left-out.ts <vitest's list of a full run> <report of a run> …
if (import.meta.main) {
  const [full, ...reports] = process.argv.slice(2).map((file) => JSON.parse(readFileSync(file, "utf8")));
  console.log(leftOutLine(full, reports));
}
