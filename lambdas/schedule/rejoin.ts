import { rejoinAll } from "../../shared/broker/cluster/membership.ts";
import { scheduled } from "../../shared/edge/triggers.ts";
import { openCallToRead } from "../../shared/runtime/invocation.ts";
import { logNotice, logProblem } from "../../shared/telemetry/log.ts";

/** Evicted replicas rejoin the cluster once they can be reached. */
export const handler = scheduled(openCallToRead, async ({ openTable, openMember, now }) => {
  for (const { storeId, problem } of await rejoinAll({ store: openTable(), now }, openMember)) {
    if (problem === undefined) logNotice(`replica ${storeId} rejoined`);
    else logProblem("a replica cannot rejoin yet; the next run will try again", { storeId, cause: problem });
  }
});
