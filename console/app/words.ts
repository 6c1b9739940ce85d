/** The console names the states of a job as the client's `job()` does. The API and the command have other words for them. */

import type { Message } from "../../client/src/api.ts";
import { markIfStuck } from "../../shared/diagnosis/attempts.ts";
import { runningState } from "../../shared/diagnosis/descriptions.ts";
import { counted, left, oneLine, type Terms } from "../../shared/diagnosis/words.ts";
import { nowMs } from "./api.ts";

export const JOB_TERMS: Terms = {
  message: "job",
  deadLetter: "failed job",
  available: "waiting",
  leased: "running",
  leasedByConsumers: "running",
};

type Job = Omit<Message, "state"> & { readonly state?: string };

/** The state of a job, followed by its details. */
export const jobState = (job: Job): string => markIfStuck(job, plainState(job));

function plainState(job: Job): string {
  const { state, deliveryCount = 0, availableAt, xid } = job;
  if (xid !== undefined) return `running, held by ${xid}`;
  if (state === "leased" || state === "running") {
    const holder = job.session ?? job.consumer;
    return `${runningState(job, nowMs())}${holder === undefined ? "" : ` on ${oneLine(holder, 127)}`}`;
  }
  // A consumer of a dead-letter queue makes attempts of its own.
  if (state === "dead" || (job.deadLetter !== undefined && deliveryCount === 0)) return "failed";
  const wait = availableAt && left(availableAt, nowMs());
  if (deliveryCount > 0) return `retrying${wait ? ` in ${wait}` : ""}, after ${counted(deliveryCount, "attempt")}`;
  return wait ? `delayed for another ${wait}` : "waiting";
}
