import type { Bug } from "../bug.ts";

/** The ids of jobs, declarations and missing queues. */
export const ids: readonly Bug[] = [
  {
    name: "python-takes-id-of-cancelled-job",
    guarantee: 43,
    rule: "An id names one job, so a send can't revive a cancelled one.",
    file: "python/cairn/_outbox.py",
    find: "in ('done', 'failed')",
    replace: "in ('done', 'failed', 'cancelled')",
  },
  {
    name: "bare-declaration-resets-settings",
    rule: "A declaration without settings changes nothing.",
    file: "shared/broker/queues/declared.ts",
    find: "const hasSettings = ",
    replace: "const hasSettings = true || ",
  },
  {
    name: "consumer-ends-without-queue",
    rule: "A consumer waits for a missing or deleted queue.",
    file: "client/src/consuming/consumer.ts",
    find: 'if (isCode(error, "not-found")) return this.#waitForQueue(error);',
    replace: "",
  },
];
