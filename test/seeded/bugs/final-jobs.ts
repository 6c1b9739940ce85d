import type { Bug } from "../bug.ts";

/** A final job after it was sent: its retry, and its header. */
export const finalJobs: readonly Bug[] = [
  {
    name: "retried-final-job-keeps-old-counts",
    rule: "A retried final job waits for its cohort, and gets the present counts.",
    file: "shared/broker/queues/settle/redrive.ts",
    find: "(hasFinalJob ? retryFinalJob : moveToTarget)",
    replace: "moveToTarget",
  },
  {
    name: "retried-final-job-leaves-its-group",
    rule: "A retried final job without failed or pending jobs keeps its place in its group.",
    file: "shared/broker/cohorts/retry.ts",
    find: "!hasJobsToAwait(old)",
    replace: "false",
  },
  {
    name: "forgotten-cohort-has-succeeded",
    rule: "A final job that is retried after its cohort was forgotten continues from its own counts.",
    file: "shared/broker/cohorts/retry.ts",
    find: "countsOf(all, 0).total < old.total",
    replace: "countsOf(all, 0).total < 0",
  },
  {
    name: "forwarded-header-makes-final-job",
    rule: "A send loses the header of a final job.",
    file: "shared/broker/exchanges/router.ts",
    find: "sent.map(withoutCounts)",
    replace: "sent",
  },
  {
    name: "final-job-retried-before-members",
    rule: "A retry of many failures takes the final jobs last.",
    file: "client/src/queues/matching.ts",
    find: "deadLetter !== undefined && finalCountsIn(headers)",
    replace: "deadLetter === undefined && finalCountsIn(headers)",
  },
  {
    name: "ended-cohort-waits-in-crowd",
    rule: "A process looks first at the cohorts whose batches it has seen end.",
    file: "shared/broker/timers/final-jobs.ts",
    find: "queues.cohortEnds.lastMs(awaitedBy(pointer))",
    replace: "0",
  },
  {
    name: "deleted-queue-hides-failed-jobs",
    rule: "A search for failed jobs reads the dead-letter queue of a deleted queue.",
    file: "shared/diagnosis/diagnosis.ts",
    find: 'listed.depth !== "0" && (await originsOf',
    replace: 'listed.depth === "0" && (await originsOf',
  },
];
