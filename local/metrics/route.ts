import type { Route } from "../../shared/api/route.ts";
import type { Service } from "../../shared/runtime/service.ts";
import { version } from "../../shared/version.ts";
import type { Tokens } from "../access/tokens.ts";
import type { Handler } from "../handlers.ts";
import type { Activity } from "./activity.ts";
import { readContents } from "./contents.ts";
import { Family, MEDIA_TYPE } from "./exposition.ts";
import { QueueTotals } from "./queue-totals.ts";

/** Only a local service has it. A deployment reports to CloudWatch. */
export const metricsRoute: Route = {
  method: "GET",
  path: "/metrics",
  lambda: "metrics",
  scopes: ["operate"],
  tableAccess: "read",
};

/** What a service finds out about its PostgreSQL. */
export interface DatabaseGauges {
  readonly clockAheadSeconds: number;
  readonly cleanUpHeldSeconds: number;
}

export const metricsHandler = (
  service: Service,
  activity: Activity,
  tokens: Tokens | undefined,
  isDiskFull: () => boolean,
  readGauges = async (): Promise<DatabaseGauges> => ({ clockAheadSeconds: 0, cleanUpHeldSeconds: 0 }),
): Handler => {
  const queueTotals = new QueueTotals();
  return async () => {
    const [contents, gauges] = await Promise.all([readContents(service, queueTotals), readGauges()]);
    const families = [
      new Family("build_info", "gauge", "The version of the service.").set(1, { version }),
      new Family("disk_full", "gauge", "1 while the disk of the data folder or the database refuses writes.").set(
        Number(isDiskFull()),
      ),
      new Family("clock_ahead_seconds", "gauge", "How far this machine's clock is ahead of PostgreSQL's.").set(
        gauges.clockAheadSeconds,
      ),
      new Family(
        "cleanup_held_back_seconds",
        "gauge",
        "How long a snapshot has kept PostgreSQL from removing old rows.",
      ).set(gauges.cleanUpHeldSeconds),
      ...contents,
      ...activity.families,
    ];
    if (tokens !== undefined) {
      const help = "0 while the token file has a change that the service could not apply.";
      families.push(new Family("token_file_valid", "gauge", help).set(Number(tokens.isValid)));
    }
    return { statusCode: 200, headers: { "content-type": MEDIA_TYPE }, body: families.join("") };
  };
};
