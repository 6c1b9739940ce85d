import type { Bug } from "../bug.ts";

/** The filter by cohort, and what the command and the console do with cohorts, crons and declared queues. */
export const cohortsAndCrons: readonly Bug[] = [
  {
    name: "cohort-filter-is-ignored",
    rule: "A filter by cohort selects no job of another cohort.",
    file: "shared/domain/filter.ts",
    find: '"source", "cohort", "consumer"',
    replace: '"source", "consumer"',
  },
  {
    name: "cohort-filter-skips-pending-jobs",
    rule: "The jobs of a cohort include no pending job of another.",
    file: "client/src/queues/jobs.ts",
    find: "{ state, ...filter }",
    replace: "{ state }",
  },
  {
    name: "cohort-filter-skips-failed-jobs",
    rule: "The jobs of a cohort include no failed job of another.",
    file: "client/src/queues/jobs.ts",
    find: "...filter.where, ",
    replace: "",
  },
  {
    name: "cohort-filter-lists-all-runs",
    rule: "A filter by cohort is refused for the jobs that only the history has.",
    file: "client/src/queues/jobs.ts",
    find: "!STORED.includes(one)",
    replace: "!LISTED.includes(one)",
  },
  {
    name: "cohort-filter-takes-undefined",
    rule: "An undefined cohort doesn't select all jobs.",
    file: "client/src/queues/jobs.ts",
    find: 'Object.hasOwn(options, "cohort")',
    replace: "options.cohort",
  },
  {
    name: "cohort-filter-yields-to-key",
    rule: "A purge by key doesn't ignore a cohort beside it.",
    file: "cli/operator-commands.ts",
    find: 'COMMON_FILTERS, "source", "cohort"]',
    replace: 'COMMON_FILTERS, "source"]',
  },
  {
    name: "cohort-filter-lost-in-console",
    rule: "The list of a cohort's failed jobs has no others.",
    file: "console/app/views/messages.tsx",
    find: '"tenant", "cohort", ',
    replace: '"tenant", ',
  },
  {
    name: "final-job-shows-far-due-time",
    rule: "A final job without a timeout shows no due time.",
    file: "shared/diagnosis/timers.ts",
    find: "* 1_000) / 2",
    replace: "* 1_000) * 2",
  },
  {
    name: "cron-run-lacks-its-timer",
    rule: "A cron's job that is run now names its timer.",
    file: "shared/diagnosis/timers.ts",
    find: "{ ...message, headers }",
    replace: "message",
  },
  {
    name: "cron-run-takes-any-timer",
    rule: "Only a cron can be run now: the job of any other timer would run twice.",
    file: "cli/timer/command.ts",
    find: "if (timer.cron === undefined) {",
    replace: "if (timer.cron === null) {",
  },
  {
    name: "command-declare-only-creates",
    rule: "A queue that the command declares keeps its failed jobs.",
    file: "cli/queues/declare.ts",
    find: ".declare(settingsOf",
    replace: ".ensure(settingsOf",
  },
];
