import type { Route } from "../../shared/api/route.ts";
import type { Metrics } from "../../shared/telemetry/metrics.ts";
import { Family } from "./exposition.ts";

/** The upper bounds of the histogram. A long poll takes up to 20 s, and the gateway answers within 30 s. */
const BUCKET_SECONDS = [0.001, 0.005, 0.025, 0.1, 0.5, 2.5, 10, 30, Number.POSITIVE_INFINITY];

/** It begins at 0, so that a rate shows its first increase. */
const counter = (name: string, help: string): Family => new Family(`${name}_total`, "counter", help).add(0);

/** The answered requests of one route. */
interface Requests {
  readonly byStatus: Map<number, number>;
  readonly buckets: readonly { readonly bound: number; count: number }[];
  seconds: number;
  count: number;
}

/** What this process has done since its start. Labels come from the list of routes, never from a request. */
export class Activity implements Metrics {
  /** Each scrape reads the queues. */
  readonly mostQueues = 0;
  readonly errors = counter("errors", "Log lines of the level error.");
  readonly failedCommands = counter("failed_commands", "Stored commands that failed ten times.");
  readonly relaysUp = new Family("relay_up", "gauge", "0 while the service can't use a database of --relay.");
  /** Only a scrape turns these into series, because formatting their labels would slow each request down. */
  readonly #requests = new Map<Route | undefined, Requests>();
  /** By the name that the service reports to CloudWatch. */
  readonly #counters = new Map([
    ["UnrecordedRuns", counter("unrecorded_runs", "Runs that ended, but could not be stored in the history.")],
    ["WriteUnits", counter("table_write_units", "Write capacity that calls and jobs consumed.")],
    ["ReadUnits", counter("table_read_units", "Read capacity that calls and jobs consumed.")],
    ["Conflicts", counter("table_conflicts", "Requests that the table refused because of a concurrent change.")],
    ["Throttles", counter("table_throttles", "Requests that DynamoDB throttled.")],
    ["Retries", counter("table_retries", "Requests to the table that were sent again.")],
  ]);
  readonly #overdue = new Family("overdue_timer_seconds", "gauge", "How late the most overdue timer is.");
  readonly #unrecovered = new Family("unrecovered_records", "gauge", "Records that the last recovery run left.");
  readonly #recoveredAt = new Family("recovery_timestamp_seconds", "gauge", "When a recovery run last ended.");

  constructor() {
    // Until the first run, the time of the start: an alert then also notices a job that never ends.
    this.#recoveredAt.set(Date.now() / 1_000);
  }

  report(values: Readonly<Record<string, number>>): void {
    for (const [name, value] of Object.entries(values)) this.#counters.get(name)?.add(value);
    if (values.OverdueTimerSeconds !== undefined) this.#overdue.set(values.OverdueTimerSeconds);
    if (values.UnrecoveredRecords !== undefined) {
      this.#unrecovered.set(values.UnrecoveredRecords);
      this.#recoveredAt.set(Date.now() / 1_000);
    }
  }

  countRequest(matched: Route | undefined, status: number, seconds: number): void {
    const requests = this.#requests.getOrInsertComputed(matched, noRequests);
    requests.byStatus.set(status, (requests.byStatus.get(status) ?? 0) + 1);
    for (const bucket of requests.buckets) if (seconds <= bucket.bound) bucket.count++;
    requests.seconds += seconds;
    requests.count++;
  }

  get families(): readonly Family[] {
    const jobs = [this.#overdue, this.#unrecovered, this.#recoveredAt, this.failedCommands];
    return [...familiesOf(this.#requests), this.errors, ...this.#counters.values(), ...jobs, this.relaysUp];
  }
}

const noRequests = (): Requests => ({
  byStatus: new Map(),
  buckets: BUCKET_SECONDS.map((bound) => ({ bound, count: 0 })),
  seconds: 0,
  count: 0,
});

function familiesOf(byRoute: ReadonlyMap<Route | undefined, Requests>): readonly Family[] {
  const totals = new Family("requests_total", "counter", "Answered requests, by route and HTTP status.");
  const durations = new Family("request_duration_seconds", "histogram", "Time until the answer, with long polls.");
  for (const [matched, requests] of byRoute) {
    const route = matched === undefined ? "unknown" : `${matched.method} ${matched.path}`;
    for (const [status, count] of requests.byStatus) totals.add(count, { route, status: String(status) });
    for (const { bound, count } of requests.buckets)
      durations.add(count, { route, le: Number.isFinite(bound) ? String(bound) : "+Inf" }, "_bucket");
    durations.add(requests.seconds, { route }, "_sum").add(requests.count, { route }, "_count");
  }
  return [totals, durations];
}
