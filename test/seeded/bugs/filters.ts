import type { Bug } from "../bug.ts";

const matching = "client/src/queues/matching.ts";
const search = "shared/broker/queues/inspect/search.ts";
const minutes = "shared/broker/core/minutes.ts";
const chart = "shared/broker/queues/inspect/chart.ts";

/** Filters, the actions on all that match, and charts. */
export const filters: readonly Bug[] = [
  {
    name: "matching-has-no-until",
    rule: "An action ends at the time of its start.",
    file: matching,
    find: " until: earlier(query.until, at),",
    replace: "",
  },
  {
    name: "matching-ignores-given-until",
    rule: "An action with the time of a summary is safe to repeat.",
    file: matching,
    find: "until: earlier(query.until, at)",
    replace: "until: at",
  },
  {
    name: "matching-takes-first-page",
    rule: "An action takes all messages that match.",
    file: matching,
    find: "if (cursor === undefined) return;",
    replace: 'if (cursor !== "") return;',
  },
  {
    name: "matching-counts-first-page",
    rule: "A summary counts all its pages.",
    file: matching,
    find: "count: total(pages)",
    replace: "count: first.count",
  },
  {
    name: "matching-overtakes",
    rule: "No later page passes the messages that a redrive has left.",
    file: matching,
    find: "if (part.left > 0) blocked.add(target);",
    replace: "",
  },
  {
    name: "matching-drops-undefined",
    rule: "An undefined condition throws, and is never left out.",
    file: "client/src/queues/where.ts",
    find: "Object.entries(where as object)",
    replace: "Object.entries(where as object).filter(([, one]) => one !== undefined)",
  },
  {
    name: "matching-trusts-proxy",
    rule: "An action stops if its filter has not reached the service.",
    file: matching,
    find: "state === undefined",
    replace: "state === null",
  },
  {
    name: "search-skips-retrying",
    rule: "An error also matches a retrying message.",
    file: search,
    find: "reason: failures[i]?.reason,",
    replace: "",
  },
  {
    name: "search-takes-time-of-send",
    rule: "The time of a retrying message is that of its last failure.",
    file: search,
    find: "failures[i]?.failedAtMs ?? batch.createdAtMs",
    replace: "batch.createdAtMs",
  },
  {
    name: "search-loses-first-send",
    rule: "A dead letter keeps the time of its first send.",
    file: "shared/broker/core/dead-letters.ts",
    find: "...first, ...kept,",
    replace: "...first, ...kept, firstEnqueuedAtMs: first.firstEnqueuedAtMs,",
  },
  {
    name: "diagnosis-blames-all-sources",
    rule: "A queue's dead letters are only those that came from it.",
    file: "shared/diagnosis/failing.ts",
    find: "({ source }) => source === queue",
    replace: "() => true",
  },
  {
    name: "chart-closes-early",
    rule: "A minute is not closed before its last run can have arrived.",
    file: minutes,
    find: "context.now() - LATEST_RUN_MS",
    replace: "context.now()",
  },
  {
    name: "chart-skips-older-minutes",
    rule: "A minute is closed only after all earlier ones.",
    file: minutes,
    find: "(await closeRange(context, queue, sinceMs, middleMs)) &&",
    replace: "",
  },
  {
    name: "chart-splits-next-minute",
    rule: "A minute's sums have no run of the next one.",
    file: minutes,
    find: "lastMs + MINUTE_MS",
    replace: "lastMs + MINUTE_MS + 1",
  },
  {
    name: "chart-has-no-time-limit",
    rule: "Closing minutes stops at the job's time limit.",
    file: minutes,
    find: "now() >= stopAtMs",
    replace: "false",
  },
  {
    name: "chart-fails-sweep",
    rule: "An error in a chart doesn't fail the recovery job.",
    file: minutes,
    find: "} catch (error) {",
    replace: '} catch (error) { if (!String(error).includes("throttled")) throw error;',
  },
  {
    name: "chart-counts-twice",
    rule: "A minute counts either as stored or as open.",
    file: chart,
    find: "msOfRecord(item) + MINUTE_MS",
    replace: "msOfRecord(item)",
  },
  {
    name: "chart-relies-on-ttl",
    rule: "A chart ends after a week, even if the table deletes late.",
    file: chart,
    find: "stepOf(context.now() - CHART_MS)",
    replace: "0",
  },
  {
    name: "chart-averages-minutes",
    rule: "Each run has the same weight in a percentile, and not each minute.",
    file: "shared/domain/chart.ts",
    find: "addToBucket(sums.durations, bucket, count)",
    replace: "addToBucket(sums.durations, bucket, count / (other.counts.done ?? 1))",
  },
  {
    name: "chart-is-inherited",
    rule: "A new queue doesn't have the chart of a deleted one.",
    file: "shared/records/chart.ts",
    find: "queueId(queue)",
    replace: "queue.name",
  },
  {
    name: "matching-runs-only-retries",
    rule: "runNow takes the messages in the state that it is given.",
    file: matching,
    find: '{ state: "retrying", ...query }',
    replace: '{ ...query, state: "retrying" }',
  },
];
