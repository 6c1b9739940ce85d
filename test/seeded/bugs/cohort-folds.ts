import type { Bug } from "../bug.ts";

/** Another process may fold a cohort's tallies at any moment. */
export const cohortFolds: readonly Bug[] = [
  {
    name: "fold-overwrites-other-fold",
    rule: "A fold replaces only the head that it has read.",
    file: "shared/broker/cohorts/tallies.ts",
    find: "putHead(cohortId, head, sums,",
    replace: "putHead(cohortId, await store.read(cohortKey(cohortId)), sums,",
  },
  {
    name: "fold-hides-tally-from-count",
    rule: "A count begins again if a fold has changed the head.",
    file: "shared/broker/cohorts/count.ts",
    find: '? sums : "conflict"',
    replace: "? sums : sums",
  },
];
