import type { Bug } from "../bug.ts";

const [survey, repair, replay] = ["cli/reconcile/survey.ts", "cli/reconcile/repair.ts", "cli/reconcile/replay.ts"];

/** The hold of a restored store, and its repair. */
export const reconcile: readonly Bug[] = [
  {
    name: "reconcile-cut-by-time",
    rule: "A transaction from just before the backup is not repeated.",
    file: survey,
    find: "if (own[i] || record.atMs < fromMs) continue;",
    replace: "if (record.atMs < Date.now() - 3_600_000) continue;",
  },
  {
    name: "reconcile-leaves-prepared-branches",
    rule: "The branches in doubt are decided before the lost ones are repeated.",
    file: repair,
    find: "for (const branch of inDoubt) {",
    replace: "for (const branch of inDoubt.slice(0, 0)) {",
  },
  {
    name: "reconcile-random-xid",
    rule: "A repetition of the command sends nothing twice.",
    file: survey,
    find: "01` as Xid",
    replace: "`.concat(String(Math.random()).slice(2, 10)) as Xid",
  },
  {
    name: "reconcile-sends-before-removing",
    rule: "A handled job of the backup absorbs no lost send with its key.",
    file: repair,
    find: "for await (const items of pagesOf(store)) {\n    await replay.removeHandled(items);",
    replace:
      "await using _ = { async [Symbol.asyncDispose]() { for await (const items of pagesOf(store)) await replay.removeHandled(items); } };\n  for await (const items of pagesOf(store)) {",
  },
  {
    name: "reconcile-keeps-handled-copy",
    rule: "The handled copy of a publish is removed before the next send with its key.",
    file: replay,
    find: "await this.checkWritten();\n      return isRefusal",
    replace: "return isRefusal",
  },
  {
    name: "reconcile-skips-deduplication-id",
    rule: "A handled job's deduplication id still absorbs the later sends.",
    file: survey,
    find: "message.deduplicationId !== undefined ||",
    replace: "",
  },
  {
    name: "reconcile-skips-cohort-member",
    rule: "A cohort counts the lost jobs that were handled.",
    file: survey,
    find: "|| message.cohort !== undefined",
    replace: "",
  },
  {
    name: "reconcile-sends-stored-job",
    rule: "A torn backup may have a job without the outcome of its transaction.",
    file: survey,
    find: "if (ledger.isStored(digest)) return false;",
    replace: "",
  },
  {
    name: "reconcile-trusts-torn-outcome",
    rule: "A torn backup may have the outcome of a transaction without its jobs.",
    file: survey,
    find: "own[i] && isTorn && !repeated[i]",
    replace: "false",
  },
  {
    name: "reconcile-keeps-stale-job",
    rule: "A torn backup may have a job beside the outcome of its handler.",
    file: survey,
    find: 'isTorn && own[i] === "committed"',
    replace: "false",
  },
  {
    name: "reconcile-keeps-job-without-body",
    rule: "A torn backup may have a job that has ended, without its body.",
    file: replay,
    find: "this.tornAtMs !== undefined && jobs.length === 0",
    replace: "false",
  },
  {
    name: "reconcile-outcome-keeps-its-jobs",
    rule: "The repair of a later backup doesn't put back what an earlier repair has removed.",
    file: "shared/broker/restore/hold.ts",
    find: "  ops: [],\n",
    replace: "",
  },
  {
    name: "reconcile-by-present-clock",
    rule: "Lost delays and timers end at their original times.",
    file: replay,
    find: "Math.max(0, Date.now() - Math.round(atMs))",
    replace: "0",
  },
  {
    name: "reconcile-misses-last-lease",
    rule: "A handled job whose last lease has run out doesn't become a dead letter.",
    file: replay,
    find: 'states[i] !== "held" &&',
    replace: 'states[i] !== "held" && states[i] !== "exhausted" &&',
  },
  {
    name: "hold-fires-timers-each-second",
    rule: "A held service on one machine fires no timer.",
    file: "local/triggers/timers.ts",
    find: "if (call.level.isHeld) return;",
    replace: "",
  },
  {
    name: "hold-fires-scheduled-timers",
    rule: "The scheduled job of a held store fires no timer.",
    file: "lambdas/schedule/wake.ts",
    find: "if (context.level.isHeld) return;",
    replace: "",
  },
  {
    name: "hold-lets-sqs-receive",
    rule: "A held store delivers nothing over the protocol of SQS, even to a GET.",
    file: "lambdas/sqs/actions.ts",
    find: '["read", "manage"]',
    replace: '["read", "manage", "receive"]',
  },
];
