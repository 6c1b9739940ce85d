/** Describes cohorts, for the command and the console. It also runs in a browser. */
import type { CohortCounts } from "../../client/src/api.ts";
import { withQuery } from "../../client/src/query.ts";

export const cohortPath = (id: string): string => withQuery("/cohorts", { id });

/** "7 of 10 ended, 2 failed". A job that has ended need not be done, so the other ends are never left out. */
export const cohortLine = ({ total, pending, failed, removed }: CohortCounts): string =>
  [`${total - pending} of ${total} ended`, failed > 0 && `${failed} failed`, removed > 0 && `${removed} removed`]
    .filter(Boolean)
    .join(", ");
