import type { Bug } from "../bug.ts";

const file = "client/src/coordinator/redo-log.ts";

/** The digests of jobs, and what commit records say. */
export const redoLog: readonly Bug[] = [
  {
    name: "redo-log-named-by-id-alone",
    rule: "Jobs with the same id have different digests.",
    file,
    find: "...identityOf(job)",
    replace: "job.messageId",
  },
  {
    name: "redo-log-always-with-time",
    rule: "A job with an id of Cairn keeps its digest after a redrive.",
    file,
    find: "MADE_BY_CAIRN.test(messageId)",
    replace: "false",
  },
  {
    name: "redo-log-without-queue",
    rule: "The copies that an exchange makes have different digests.",
    file,
    find: "[home, ",
    replace: '["", ',
  },
  {
    name: "redo-log-present-queue",
    rule: "A dead letter has the digest of its job.",
    file,
    find: "job.deadLetter?.queue ?? job.queue",
    replace: "job.queue",
  },
  {
    name: "redo-log-timer-by-id",
    rule: "A timer that fires again in a restored store sends a job with the same digest.",
    file,
    find: 'headers["cairn-timer"] !== undefined',
    replace: "false",
  },
  {
    name: "redo-log-forwarded-mark-kept",
    rule: "Each transactional send replaces a mark that a handler has passed on.",
    file,
    find: "{ ...message.headers, [MARK]: mark }",
    replace: "{ [MARK]: mark, ...message.headers }",
  },
  {
    name: "redo-log-changed-job",
    rule: "A handler that changes its message doesn't change the job's digest.",
    file,
    find: "arrival !== undefined",
    replace: "arrival !== undefined && false",
  },
  {
    name: "redo-log-time-of-begin",
    rule: "A record with a log has the time of its insert.",
    file: "client/src/databases/postgres/commit-records.ts",
    find: "'decided_at', clock_timestamp()",
    replace: "'decided_at', now()",
  },
];
