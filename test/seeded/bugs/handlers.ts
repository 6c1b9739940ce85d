import type { Bug } from "../bug.ts";

export const handlers: readonly Bug[] = [
  {
    name: "step-never-repeated",
    rule: "After an outage, only the last step of a long job runs again.",
    file: "client/src/db/long-jobs.ts",
    find: "performance.now() >= untilMs",
    replace: "true",
  },
  {
    name: "step-not-repeated-after-conflict",
    rule: "After a conflict, only the last step of a long job runs again.",
    file: "client/src/db/long-jobs.ts",
    find: "retries: CONFLICT_RETRIES",
    replace: "retries: 0",
  },
  {
    name: "step-repeated-for-ever",
    rule: "A last step is repeated only for retryForMs.",
    file: "client/src/db/long-jobs.ts",
    find: "untilMs ??= ",
    replace: "untilMs = ",
  },
  {
    name: "step-repeated-after-prepare",
    rule: "After its prepare, only a new delivery runs a last step.",
    file: "client/src/db/long-jobs.ts",
    find: " || endedLeases.has(message)",
    replace: "",
  },
  {
    name: "step-has-own-timeout",
    rule: "One timeout covers both functions of a long job.",
    file: "client/src/consuming/attempt.ts",
    find: " - this.#spentMs",
    replace: "",
  },
  {
    name: "handler-cancel-frees-slot",
    rule: "A cancelled handler keeps its slot.",
    file: "client/src/consuming/interruptions.ts",
    find: "cancel: { keepsLease: false, patience: 1 }",
    replace: "cancel: { keepsLease: false, patience: 0 }",
  },
  {
    name: "handler-cancel-keeps-slot",
    rule: "A cancelled handler keeps its slot for at most one lease.",
    file: "client/src/consuming/interruptions.ts",
    find: "cancel: { keepsLease: false, patience: 1 }",
    replace: "cancel: { keepsLease: false, patience: UNTIL_IT_ENDS }",
  },
  {
    name: "handler-sibling-cancelled",
    rule: "The signal of a cancelled job's sibling has no JobCancelledError.",
    file: "client/src/consuming/attempt.ts",
    find: "rolledBackWith(message.messageId));",
    replace: "message.signal.reason);",
  },
  {
    name: "handler-cancel-interrupts-plain-batch",
    rule: "A cancel doesn't interrupt a batch that has no transaction.",
    file: "client/src/consuming/attempt.ts",
    find: "others.length > 0 && !this.#rules.hasTransaction",
    replace: "false",
  },
  {
    name: "handler-lost-connection-releases",
    rule: "After a lost connection, a job is released only when its handler has ended.",
    file: "client/src/consuming/interruptions.ts",
    find: 'patience: UNTIL_IT_ENDS, blame: "busy"',
    replace: 'patience: 0, blame: "busy"',
  },
];
