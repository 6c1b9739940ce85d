import type { Bug } from "../bug.ts";

/** The rules for an attempt in the Node client. */
export const nodeAttempts: readonly Bug[] = [
  {
    name: "node-job-beside-itself",
    rule: "A process doesn't start a job while its earlier handler runs without a transaction.",
    file: "client/src/consuming/attempt.ts",
    find: "for (const job of jobs) unguardedCalls.set(job, this.running);",
    replace: "",
  },
  {
    name: "node-long-delay-fails-job",
    rule: "RetryLater for a day waits as long as Cairn can, and costs no attempt.",
    file: "client/src/errors.ts",
    find: "this.seconds = delay;",
    replace: "this.seconds = Math.ceil(given);",
  },
  {
    name: "node-invalid-body-rejected",
    rule: "A body that doesn't fit the schema is an ordinary failed attempt, because it may suit a newer worker.",
    file: "client/src/consuming/reading.ts",
    find: "invalid: { error } };",
    replace: "invalid: { error: new Reject(messageOf(error)) } };",
  },
  {
    name: "node-wrapper-hides-decision",
    rule: "Reject and RetryLater count inside an AggregateError or a SuppressedError.",
    file: "client/src/errors.ts",
    find: "return decisions[0] ?? error;",
    replace: "return error;",
  },
];
