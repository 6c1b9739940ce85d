import type { ComponentChildren } from "preact";
import { STUCK_READ, stuckJobs } from "../../../shared/diagnosis/attempts.ts";
import type { ListedQueue } from "../../../shared/diagnosis/problems.ts";
import type { Filter } from "../filters.tsx";
import { linkTo } from "../links.ts";
import { liveMsOf, useLoad } from "../load.ts";
import { Card, Failed } from "../parts.tsx";
import { JobTable } from "./job-table.tsx";
import { JobActions } from "./running.tsx";

interface Props {
  readonly listed: ListedQueue;
  readonly filter: Filter;
}

/** Each stuck job has a row of its own, because a crash leaves no error by which to group it. */
export function StuckJobs({ listed, filter }: Props): ComponentChildren {
  const { queue } = listed;
  const { data: jobs = [], error } = useLoad((api) => stuckJobs(api, queue, filter), "", liveMsOf(listed));
  if (jobs.length === 0) return <Failed error={error} />;
  const all = <a href={linkTo(["queues", queue], { ...filter, state: "stuck" })}>See all of them</a>;
  return (
    <Card title={`Stuck jobs of ${queue}`} hint="Each is retried every hour" tools={jobs.length === STUCK_READ && all}>
      <Failed error={error} />
      <JobTable jobs={jobs} actionsOf={(job) => <JobActions queue={queue} job={job} />} />
    </Card>
  );
}
