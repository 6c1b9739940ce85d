import type { ComponentChildren, VNode } from "preact";
import type { Message } from "../../../client/src/api.ts";
import { bodyLine, whyDead } from "../../../shared/diagnosis/descriptions.ts";
import { failureLine } from "../../../shared/diagnosis/failing.ts";
import { age } from "../../../shared/diagnosis/words.ts";
import { nowMs } from "../api.ts";
import { JobProgress } from "../format.tsx";
import { linkToMessage } from "../links.ts";
import { Link, Table } from "../parts.tsx";
import { jobState } from "../words.ts";

/** A job from any list, with the queue that has it now. */
export type Job = Omit<Message, "state"> & { readonly queue: string; readonly state?: string };

interface Props<Row> {
  readonly jobs: readonly Row[];
  readonly withQueue?: true;
  checkboxOf?(job: Row): ComponentChildren;
  actionsOf?(job: Row): ComponentChildren;
}

export const placeOf = ({ queue, sequence }: Job): string => `${queue}/${sequence}`;

export const JobLink = ({ name, ...job }: Job & { readonly name?: string | undefined }): VNode => (
  <a class="id" href={linkToMessage(job.queue, job)}>
    {name ?? job.messageId}
  </a>
);

/** Leaves out the columns in which no job has a value. */
export function JobTable<Row extends Job>({ jobs, withQueue, checkboxOf, actionsOf }: Props<Row>): VNode {
  const has = (field: keyof Job): boolean => jobs.some((job) => job[field] !== undefined);
  // Beside the buttons, long names would make the table scroll, and the buttons would cover the state.
  const hasRoom = actionsOf === undefined;
  const hasGroups = jobs.some(({ group, key, groupNamed }) => group !== key || groupNamed);
  const nameOf = (job: Row): VNode => (
    <span class="inline">
      {checkboxOf?.(job)}
      <JobLink {...job} />
    </span>
  );
  return (
    <Table
      rows={jobs}
      keyOf={placeOf}
      columns={[
        ["Job", nameOf, "wide code"],
        ["Body", bodyLine, "wide code"],
        withQueue === true && ["Queue", ({ queue }) => <Link to={["queues", queue]} />],
        hasRoom && !withQueue && has("key") && ["Key", ({ key = "–" }) => <span class="id">{key}</span>],
        hasRoom && hasGroups && ["Group", ({ group = "–" }) => <span class="id">{group}</span>],
        hasRoom && has("tenant") && ["Tenant", ({ tenant = "–" }) => <span class="whole">{tenant}</span>],
        has("priority") && ["Priority", ({ priority }) => String(priority ?? "–"), "number"],
        (withQueue || has("state") || has("stuck")) && ["State", jobState, "text"],
        (has("lastFailure") || has("stuck")) && [
          "Last error",
          (job) => (job.lastFailure || job.stuck ? failureLine(job, 120) : "–"),
          "wide text",
        ],
        hasRoom && has("deadLetter") && ["From", (job) => <span class="whole">{whyDead(job)[0]}</span>],
        has("deadLetter") && ["Why", (job) => whyDead(job, 120)[1], "wide text much"],
        ["Age", ({ enqueuedAt }) => age(enqueuedAt, nowMs()), "number"],
        has("progress") && ["Progress", (job) => <JobProgress {...job} />, "wide text"],
        actionsOf !== undefined && ["Actions", actionsOf, "wide actions"],
      ]}
    />
  );
}
