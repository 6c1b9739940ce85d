import type { Bug } from "../bug.ts";

/** The jobs of a crash, and last attempts. */
export const crashes: readonly Bug[] = [
  {
    name: "suspect-only-in-last-attempt",
    guarantee: 35,
    rule: "After its lease has run out, a job runs alone in each attempt, and not only in its last.",
    file: "shared/broker/queues/receive/claim.ts",
    find: "call.isolate === true &&",
    replace: "false &&",
  },
  {
    name: "stuck-job-has-last-attempt",
    rule: "No attempt of a job that would stay on its queue is called its last.",
    file: "shared/broker/queues/receive/response.ts",
    find: "!isStuck && stuckCause === undefined && ",
    replace: "",
  },
];
