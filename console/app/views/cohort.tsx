/** The progress of a cohort, with its final job, and its pending and failed jobs. */
import type { VNode } from "preact";
import type { CohortCounts } from "../../../client/src/api.ts";
import { withQuery } from "../../../client/src/query.ts";
import { cohortLine, cohortPath } from "../../../shared/diagnosis/cohorts.ts";
import { type Api, nullIfMissing } from "../../../shared/diagnosis/pages.ts";
import { linkTo } from "../links.ts";
import { useLoad } from "../load.ts";
import { Card, Empty, Facts, Failed, number, shown, View } from "../parts.tsx";
import { COUNTED_EVERY_MS, FinalJob, PendingJobs } from "./cohort-jobs.tsx";
import { FailedJobs } from "./failures.tsx";

export function CohortView({ id, sort }: { readonly id: string; readonly sort: string | undefined }): VNode {
  const loaded = useLoad((api) => readCohort(api, id, true), id, COUNTED_EVERY_MS);
  return (
    <View title={`Cohort ${id}`} parent={["timers"]}>
      {shown(loaded, (counts) =>
        counts === null ? (
          <Empty title="There is no such cohort">
            Its counts are kept for seven days after its last job has ended.
          </Empty>
        ) : (
          <>
            <Facts
              large
              rows={[
                ["Jobs", number(counts.total)],
                ["Pending", number(counts.pending)],
                ["Done", number(counts.done)],
                ["Failed", number(counts.failed)],
                ["Removed", number(counts.removed)],
              ]}
            />
            <Card title="Progress">
              <p class="strip">
                <Bar {...counts} />
                {cohortLine(counts)}
              </p>
            </Card>
            <FinalJob {...counts} />
            {counts.pending > 0 && <PendingJobs id={id} />}
            <FailedJobs query={{ cohort: id, sort }} />
            <p class="hint">The counts and the final job are live. Refresh reads the other jobs again.</p>
          </>
        ),
      )}
    </View>
  );
}

const readCohort = (api: Api, id: string, timers?: true): Promise<CohortCounts | null> =>
  api.call<CohortCounts>("GET", withQuery(cohortPath(id), { timers })).catch(nullIfMissing);

/** A result of the search. It loads by itself, so that a caller without the right to read cohorts still finds jobs. */
export function FoundCohort({ id }: { readonly id: string }): VNode {
  const { data, error } = useLoad((api) => readCohort(api, id), id);
  if (!data) return <Failed error={error} />;
  return (
    <Card title="Cohort with this id">
      <p class="strip">
        <Bar {...data} />
        <a href={linkTo(["cohort"], { id })}>{cohortLine(data)}</a>
      </p>
    </Card>
  );
}

/** For a cell of a table. It leads to the page of the cohort. */
export function CohortProgress({ id }: { readonly id: string }): VNode {
  const { data, error } = useLoad((api) => readCohort(api, id), id);
  return (
    <span class="job-progress">
      {data && <Bar {...data} />}
      <a href={linkTo(["cohort"], { id })}>{data ? cohortLine(data) : (error?.message ?? "See its cohort")}</a>
    </span>
  );
}

const PARTS = ["done", "failed", "removed", "pending"] as const;

/** Each way to end has its own colour, so that only a success fills the bar with that of `done`. */
const Bar = (counts: CohortCounts): VNode => (
  <span class="shares" role="img" aria-label={PARTS.map((part) => `${counts[part]} ${part}`).join(", ")}>
    {PARTS.filter((part) => counts[part] > 0).map((part) => (
      <span key={part} class={`share-${part}`} title={`${counts[part]} ${part}`} style={{ flexGrow: counts[part] }} />
    ))}
  </span>
);
