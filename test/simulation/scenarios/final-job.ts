/** The audit of a cohort: its final job comes once, never early, and with exact counts. */
import { expect } from "vitest";
import { COHORT_LOOKS } from "../../../shared/domain/limits.ts";
import { browseAll, expectOk } from "../../support/steps/moves.ts";
import type { Counts } from "../model/cohorts.ts";
import { fire } from "./catalogue/timers.ts";
import type { Audit, Stage } from "./scenario.ts";
import { newStage } from "./stage.ts";
import { queuesOf } from "./state.ts";

export const COHORT = "c";

/** The final state leaves out queues with a hyphen. So the judge doesn't mind whether this look or the next one sends the job. */
export const FINAL_QUEUE = "final-jobs";

export type Ends = Partial<Pick<Counts, "done" | "failed" | "removed">>;

/**
 * `allowed` has the counts of each undisturbed run, or null for one that never sets the final job. The judge then ties them to the
 * rest of the outcome. Members that the actors leave on a queue count as done, because the final state accepts them.
 */
export const finalJob = (...allowed: readonly (Ends | null)[]): Required<Pick<Audit, "beforeDrain" | "observe">> => ({
  async beforeDrain(stage) {
    if ((await reportsAfterLook(stage, COHORT_LOOKS.confirmAfterMs)).length === 0) return;
    expect(await stage.client.recover(), "prepared branches beside the final job").toEqual([]);
    for (const queue of queuesOf(stage).filter((name) => name !== "d")) {
      expect(expectOk(await stage.client.getQueue(queue)).stats, "members beside the final job").toMatchObject({
        available: "0",
        leased: "0",
        held: "0",
      });
    }
  },
  async observe(stage) {
    const reports = await reportsAfterLook(stage, COHORT_LOOKS.longestPauseMs);
    const expected = allowed.map((ends) => (ends === null ? [] : [reportOf(ends)]));
    expect(expected, `the final jobs are [${reports}]`).toContainEqual(reports.map((text) => JSON.parse(text)));
    return reports;
  },
});

const reportOf = ({ done = 0, failed = 0, removed = 0 }: Ends): object => ({
  id: COHORT,
  total: done + failed + removed,
  pending: 0,
  done,
  failed,
  removed,
  timedOut: false,
});

/** Nothing else runs, so the reads are snapshots, and one look is enough. */
const reportsAfterLook = async (stage: Stage, pauseMs: number): Promise<readonly string[]> => {
  stage.scheduler.nowMs += pauseMs;
  await fire.run(newStage(stage, true));
  return (await browseAll(stage.client, FINAL_QUEUE)).map(({ headers }) => String(headers?.["cairn-cohort"]));
};
