/** The header in which a final job has the counts of its cohort. The service and the console use this file, too. */
import type { CohortCounts } from "./types.ts";

export const COHORT_HEADER = "cairn-cohort";

export interface FinalCounts extends CohortCounts {
  readonly timedOut: boolean;
}

type Headers = Readonly<Record<string, string | number | boolean>>;

const COUNTS = ["total", "pending", "done", "failed", "removed"] as const;

/** Whether a final job with these counts may have to wait for its cohort when it is retried. Any other keeps its place in its group. */
export const hasJobsToAwait = ({ failed, pending }: CohortCounts): boolean => failed + pending > 0;

/** Undefined unless these are the headers of a final job. A stored message may have any text there. */
export const finalCountsIn = (headers: Headers | undefined): FinalCounts | undefined => {
  const json = headers?.[COHORT_HEADER];
  if (typeof json !== "string") return undefined;
  try {
    const counts: FinalCounts = JSON.parse(json);
    const areCounts = COUNTS.every((name) => Number.isSafeInteger(counts[name]) && counts[name] >= 0);
    return areCounts && typeof counts.id === "string" ? counts : undefined;
  } catch {
    return undefined;
  }
};
