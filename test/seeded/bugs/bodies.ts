import type { Bug } from "../bug.ts";

export const bodies: readonly Bug[] = [
  {
    name: "body-warning-per-process",
    rule: "Each queue gets its own warning about a changed value.",
    file: "client/src/sending/json.ts",
    find: "if (givenWarnings.has(start)) return;",
    replace: "if (givenWarnings.size > 0) return;",
  },
  {
    name: "body-date-warns-despite-schema",
    rule: "A valid date causes no warning on a queue with a schema.",
    file: "client/src/sending/json.ts",
    find: 'subject.hasSchema && arrivesAs === "a string"',
    replace: "false",
  },
  {
    name: "body-warning-shows-data",
    rule: "A warning hides the names of fields that look like data.",
    file: "client/src/sending/json.ts",
    find: '? key : "*"',
    replace: "? key : key",
  },
  {
    name: "body-serialize-without-schema",
    rule: "serialize is refused without a schema that reads its result back.",
    file: "client/src/sending/encoding.ts",
    find: "serialize !== undefined && schema === undefined",
    replace: "false",
  },
  {
    name: "send-at-rounds-down",
    rule: "A job with at is never early.",
    file: "client/src/sending/at.ts",
    find: "Math.ceil(",
    replace: "Math.floor(",
  },
  {
    name: "send-at-held-row-never-ages",
    rule: "The delay of a held row counts from the moment at which it was calculated.",
    file: "client/src/databases/sql/held-rows.ts",
    find: "hasTime ? performance.now() : sentAtMs",
    replace: "sentAtMs",
  },
  {
    name: "send-at-late-by-transaction",
    rule: "A job with at is not late by the duration of its transaction.",
    file: "client/src/queues/collector.ts",
    find: "message: withRemainingDelay(message)",
    replace: "message",
  },
  {
    name: "mistaken-cancel-ignores-timer",
    rule: "A cancel doesn't warn if its key has a timer.",
    file: "client/src/coordinator/mistaken-cancels.ts",
    find: '(await ifExists(read("timers/~"))) !== undefined',
    replace: "false",
  },
];
