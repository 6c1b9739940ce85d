/** The progress of a cohort, and its failed jobs. */
import type { VNode } from "preact";
import type { CohortCounts } from "../../../client/src/api.ts";
import { cohortLine, cohortPath } from "../../../shared/diagnosis/cohorts.ts";
import type { Api } from "../../../shared/diagnosis/pages.ts";
import { nullIfMissing } from "../api.ts";
import { linkTo } from "../links.ts";
import { useLoad } from "../load.ts";
import { Card, Empty, Facts, number, shown, View } from "../parts.tsx";
import { FailedJobs } from "./failures.tsx";

/** A count reads the records of the pending jobs, so it is repeated less often than the depth of a queue. */
const COUNTED_EVERY_MS = 10_000;

export function CohortView({ id, sort }: { readonly id: string; readonly sort: string | undefined }): VNode {
  const loaded = useLoad((api) => readCohort(api, id), id, COUNTED_EVERY_MS);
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
            <FailedJobs query={{ cohort: id, sort }} />
            <p class="hint">The counts are live. Refresh reads the failed jobs again.</p>
          </>
        ),
      )}
    </View>
  );
}

export const readCohort = (api: Api, id: string): Promise<CohortCounts | null> =>
  api.call<CohortCounts>("GET", cohortPath(id)).catch(nullIfMissing);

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

const Bar = ({ total, pending }: CohortCounts): VNode => (
  <progress aria-label="Progress of the cohort" value={total === 0 ? 1 : 1 - pending / total} />
);
