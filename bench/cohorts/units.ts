/** The capacity units of a job on the simulated AWS table. They include the scheduled jobs, which fold the tallies. */
import { setTimeout as sleep } from "node:timers/promises";
import { inSimulatedTime } from "../../test/simulation/scheduler/scheduler.ts";
import { AwsTable } from "../../test/support/tables/aws-table.ts";
import { withAwsService } from "../load/aws-service.ts";
import { repeat } from "../peers/contest.ts";
import { client, exactly, type Units } from "../support/client.ts";
import { bodies } from "../support/material.ts";

export interface Shape {
  readonly jobs: number;
  readonly perSend: number;
  readonly perAcquire: number;
}

const COHORT = "5f0c7d1e-3b52-4c8e-9a47-0d6e2b8f1c93";
const SCHEDULE_MS = 60_000;
/** The scheduled jobs run so often after the last member, with or without a cohort. */
const LAST_RUNS = 3;

export const unitsOf = ({ jobs, perSend, perAcquire }: Shape, hasCohort: boolean): Promise<Units> =>
  inSimulatedTime(() =>
    withAwsService(new AwsTable(), async ({ fetch, invoke, table }) => {
      const c = client(fetch);
      const rows = await c.newQueue();
      const reports = await c.newQueue();
      const before = { ...table.counts };
      let nextRunMs = Date.now() + SCHEDULE_MS;
      const runSchedule = async (): Promise<void> => {
        await sleep(Math.max(0, nextRunMs - Date.now()));
        nextRunMs += SCHEDULE_MS;
        await Promise.all([invoke("schedule/wake"), invoke("schedule/recovery")]);
      };
      await repeat(jobs / perSend, 1, () =>
        c.enqueue(rows, bodies(perSend, 300), () => (hasCohort ? { cohort: COHORT } : {})),
      );
      const timers = [{ queue: reports, key: COHORT, afterCohort: COHORT, message: { body: "report" } }];
      if (hasCohort) await c.verb("1.01.", "commit", { onePhase: true, timers });
      await repeat(jobs / perAcquire, 1, async () => {
        await c.accept(await exactly(c, rows, perAcquire));
        if (Date.now() >= nextRunMs) await runSchedule();
      });
      await repeat(LAST_RUNS, 1, runSchedule);
      if (hasCohort) await exactly(c, reports, 1);
      return { wru: (table.counts.wru - before.wru) / jobs, rru: (table.counts.rru - before.rru) / jobs };
    }),
  );
