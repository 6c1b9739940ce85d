/** How much of a large set of cases a test tries. */

/** `npm run test:all` tries all cases. CI, and `npm test` with the name of a file, try a sample. */
export const isFull: boolean = process.env.SUITE === "all";

/** `npm run test:long`, or `LONG=1` before any run, repeats the same scenarios with many more seeds. */
export const isLong: boolean = process.env.LONG === "1";

/** How often a test repeats its scenarios with another seed or at another random moment: in CI, in a full run, and in a long one. */
export const timesOf = (sample: number, full: number, long: number): number => (isLong ? long : isFull ? full : sample);

export const SWEEP = "test/client/sweep/sweep.test.ts";

/** A full run divides the adapters of the sweep on PostgreSQL into so many pieces. */
export const SWEEP_PIECES = 3;

/** Each `every`-th case, or all in a full run. Another `SEED` takes other ones. */
export const sampleOf = <T>(cases: readonly T[], every: number): readonly T[] =>
  cases.filter((_, i) => isFull || (i + Number(process.env.SEED ?? 1)) % every === 1 % every);
