/** What both simulations need to inject a second fault into the handling of a first. */
import type { Tally } from "./history/reached.ts";

/** The seeds whose runs are about second faults. None of them had found a bug before, so the seeds that had have kept their runs. */
export const isAboutSecondFaults = (seed: number): boolean => [0, 3, 6].includes(seed % 10);

/** A fault that has struck only once may have met a harmless moment. */
const OFTEN = 5;

/** Those of the names that the runs have not yet reached often. */
export const stillRare = (names: readonly string[], reached: Tally): readonly string[] =>
  names.filter((name) => (reached[name] ?? 0) < OFTEN);
