/**
 * The gate is what `.ci/run` runs before each merge: the quick files, the slow ones that are not nightly, and some repeats. It and the
 * release run each have a budget, which `npm run check` compares with the recorded durations. A timed run would fail whenever the
 * machine is busy.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { filesThatNeedMysql } from "../needs/mysql.ts";
import { costOf, type FileRun, secondsOf } from "./durations.ts";
import { filesOn } from "./repeats.ts";
import { SWEEP, SWEEP_PIECES } from "./size.ts";
import { allFiles, filesWith, repeats, root } from "./tags.ts";

/** The gate must end within 30 minutes, also on a shared machine that is a quarter slower than when the durations were recorded. */
const BUDGET_SECONDS = (30 * 60) / 1.25;

/** The release run must end within two hours. Over so long a time, the changes of a shared machine's speed partly even out. */
const RELEASE_BUDGET_SECONDS = 108 * 60;

/** What `.ci/run` takes apart from vitest's files: installations, the check, the site, pytest, and the list of the full run. */
const OTHER_SECONDS = 520;

/** How many files run at a time. Slow files often wait for a timeout or a lease, so it takes more of them to keep two cores busy. */
export const WORKERS = { quick: 3, slow: 4, all: 6 } as const;

const notQuick = new Set([...filesWith("slow", "nightly"), ...filesThatNeedMysql()]);
const nightly = new Set(filesWith("nightly"));

export const quickFiles: readonly string[] = allFiles.filter((file) => !notQuick.has(file));

const runsOf = (isFull: boolean): readonly FileRun[] => [
  ...allFiles
    .filter((file) => isFull || !nightly.has(file))
    .map((file) => ({ file, project: notQuick.has(file) ? "slow" : "quick" })),
  ...repeats.flatMap((project) => filesOn(project, isFull).map((file) => ({ file, project }))),
];

export const gate: readonly FileRun[] = runsOf(false);

/** What `npm run test:all` runs. The sweep has projects of its own there. */
export const release: readonly FileRun[] = runsOf(true).flatMap(({ file, project }) => {
  if (file !== SWEEP) return { file, project };
  if (project !== "slow") return { file, project: `sweep on ${project}` };
  return Array.from({ length: SWEEP_PIECES }, (_, i) => ({ file, project: `sweep ${i + 1}` }));
});

/** How long `.ci/run` would take with these files. */
export const secondsOfGate = (runs: readonly FileRun[]): number =>
  runs.reduce(
    (sum, run) => sum + secondsOf(run, "sample") / WORKERS[run.project === "quick" ? "quick" : "slow"],
    OTHER_SECONDS,
  );

const secondsOfRelease = (runs: readonly FileRun[]): number =>
  Math.round(runs.reduce((sum, run) => sum + costOf(run, "full") / WORKERS.all, 0));

/** Why these files would not do as the release run. */
export function problemsOfRelease(runs: readonly FileRun[]): readonly string[] {
  const seconds = secondsOfRelease(runs);
  if (seconds <= RELEASE_BUDGET_SECONDS) return [];
  return [
    `the release run takes ${seconds} s by durations.json, but its budget is ${RELEASE_BUDGET_SECONDS} s: drop repeats that can't differ, or leave further seeds to test:long, as test/README.md explains`,
  ];
}

/** Why these files would not do as the gate. */
export function problemsOf(runs: readonly FileRun[]): readonly string[] {
  const lines = readFileSync(join(root, "test/guarantees.md"), "utf8").matchAll(/^(\d+)\. (.*)/gm);
  const problems = [...lines]
    .filter(([, , links]) => !runs.some(({ file }) => links?.includes(`(${file.slice("test/".length)})`)))
    .map(([, id]) => `guarantee ${id} has no test in the gate: remove the tag nightly from one in test/guarantees.md`);
  const seconds = Math.round(secondsOfGate(runs));
  if (seconds > BUDGET_SECONDS) {
    problems.push(
      `the gate takes ${seconds} s by durations.json, but its budget is ${BUDGET_SECONDS} s: move files or repeats to the release run, with the tag nightly or nightly-on-…`,
    );
  }
  return problems;
}

if (import.meta.main) {
  console.log(`the gate has ${gate.length} files and repeats, and takes ${Math.round(secondsOfGate(gate))} s`);
  console.log(`the release run has ${release.length}, and takes ${secondsOfRelease(release)} s`);
  for (const problem of [...problemsOf(gate), ...problemsOfRelease(release)]) {
    console.error(problem);
    process.exitCode = 1;
  }
}
