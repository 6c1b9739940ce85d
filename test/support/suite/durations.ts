/**
 * How many seconds a test file takes. `durations.json` has them under `sample` as CI would run them, and under `full` as
 * `npm run test:all` does. The figures decide when a file begins, to which part of a run it belongs, and whether the gate fits its budget.
 */
import record from "./durations.json" with { type: "json" };

/** A test file in one project of `vitest.config.ts`. */
export interface FileRun {
  readonly file: string;
  readonly project: string;
}

export type Durations = Readonly<Record<"sample" | "full", Readonly<Record<string, number>>>>;

export type Size = keyof Durations;

export const recorded: Durations = record;

export const nameOf = ({ file, project }: FileRun): string => `${file} (${project})`;

/** For a file that is new. */
const usualSeconds = ({ project }: FileRun): number => (project === "quick" ? 2 : 10);

export const secondsOf = (run: FileRun, size: Size): number =>
  recorded[size][nameOf(run)] ?? recorded.sample[nameOf(run)] ?? usualSeconds(run);

/** A piece of the sweep runs alone, in place of six files. The sweeps on MariaDB and MySQL run together. */
export const costOf = (run: FileRun, size: Size): number =>
  secondsOf(run, size) * (run.project.startsWith("sweep on ") ? 3 : run.project.startsWith("sweep ") ? 6 : 1);

/** Replaces the figures of the measured files, and keeps only those of files that still exist. */
export function renewed(
  old: Durations[Size],
  measured: readonly (FileRun & { readonly seconds: number })[],
  existing: readonly string[],
): Durations[Size] {
  const figures = new Map(Object.entries(old).filter(([name]) => existing.some((file) => name.startsWith(`${file} `))));
  for (const run of measured) figures.set(nameOf(run), Math.round(run.seconds));
  return Object.fromEntries([...figures].sort(([a], [b]) => (a < b ? -1 : 1)));
}

/**
 * Divides the files into parts of about the same duration, whatever order they are given in. A part has neighbouring files of few
 * projects, because each project starts its own processes.
 */
export function partsOf<T extends FileRun>(runs: readonly T[], count: number, size: Size): readonly (readonly T[])[] {
  const keyOf = ({ project, file }: T): string => `${project}/${file}`;
  const total = runs.reduce((sum, run) => sum + costOf(run, size), 0);
  const parts = Array.from({ length: count }, (): T[] => []);
  let before = 0;
  for (const run of runs.toSorted((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1))) {
    const seconds = costOf(run, size);
    parts[Math.floor(((before + seconds / 2) / total) * count)]?.push(run);
    before += seconds;
  }
  return parts;
}

/**
 * Long files begin first, so that none runs alone at the end. The files of a project stay together, because vitest ends a process
 * when the next file belongs to another project. Short files keep their order.
 */
export function longestFirst<T extends FileRun>(runs: readonly T[], size: Size): readonly T[] {
  const rankOf = (run: T): number => Math.max(secondsOf(run, size), 2 * usualSeconds(run));
  const sorted = runs.toSorted((a, b) => rankOf(b) - rankOf(a));
  return [...Map.groupBy(sorted, ({ project }) => project).values()].flat();
}
