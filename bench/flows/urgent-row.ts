import { Scheduler } from "../../test/simulation/scheduler/scheduler.ts";
import { measureUrgent } from "../capacity/priority-rows.ts";
import type { LoadRow } from "../load/load-row.ts";
import { client } from "../support/client.ts";
import { Cloud } from "./cloud.ts";

/** The capacity benchmark's row, on the simulated table. */
export const urgentRow: LoadRow<undefined> = {
  name: "flow: an urgent message passes 20,000 others",
  measure: async () => {
    const cloud = new Cloud();
    try {
      const c = client(await cloud.openApi());
      const figures = await new Scheduler(1).run(() => measureUrgent(c));
      return {
        rru: Math.max(...figures.map(({ measured }) => measured)),
        limits: figures.map(({ of, measured, ceiling }) => ({ of, measured, atMost: ceiling })),
      };
    } finally {
      cloud.close();
    }
  },
};
