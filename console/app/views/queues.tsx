import type { ComponentChildren, VNode } from "preact";
import { useContext, useMemo } from "preact/hooks";
import { deadLetterQueuesOf } from "../../../client/src/queues/matching.ts";
import {
  byUrgency,
  type CheckedQueue,
  deadLettersOf,
  filledDeadLetterQueues,
  isSuspect,
  listQueues,
  messagesOf,
  OLD_SECONDS,
  onlyFailures,
  sourcesOf,
  withoutRepeatedFailures,
  workQueues,
} from "../../../shared/diagnosis/diagnosis.ts";
import { type Origins, ownDeadLetters } from "../../../shared/diagnosis/failing.ts";
import { inOutbox } from "../../../shared/diagnosis/outboxes.ts";
import { readOverview } from "../../../shared/diagnosis/overview.ts";
import type { Api } from "../../../shared/diagnosis/pages.ts";
import { type ListedQueue, linesOf, notesOf, problemsOf, type QueueState } from "../../../shared/diagnosis/problems.ts";
import { atLeast, duration, oneLine } from "../../../shared/diagnosis/words.ts";
import { nowMs } from "../api.ts";
import { ALL_QUEUES, Depth, Line, ratesOf, record } from "../charts/depth.tsx";
import { SmallBars } from "../charts/plot.tsx";
import { ChartCard, type Charts, keepsSuccesses, outcomeSeries, useCharts } from "../charts/stored.tsx";
import { ChangedOrigins } from "../dead-letters.ts";
import { type Query, replaceQuery } from "../links.ts";
import { forEachQueue, Revision, useLive, useLoad } from "../load.ts";
import {
  Card,
  DeadLetters,
  Empty,
  Facts,
  Failed,
  Link,
  number,
  oldest,
  shown,
  Table,
  toneOf,
  Unreadable,
  View,
} from "../parts.tsx";
import { JOB_TERMS } from "../words.ts";
import { Outboxes } from "./outboxes.tsx";
import { Held } from "./store.tsx";

export function QueuesView({ query }: { readonly query: Query }): VNode {
  const oldSeconds = /^\d+$/.test(query.old ?? "") ? Number(query.old) : OLD_SECONDS;
  const changed = useMemo(() => new ChangedOrigins(), [oldSeconds, useContext(Revision)]);
  const live = useLive(async (api) => {
    const overview = await readOverview(api, oldSeconds, JOB_TERMS);
    for (const { queue, depth, enqueued } of overview.queues) record(queue, Number(depth), enqueued);
    record(ALL_QUEUES, depthOf(workQueues(overview.queues)));
    await changed.update(api, overview.queues);
    return overview;
  }, oldSeconds);
  const tools = (
    <label class="inline">
      Waiting is a problem after
      <select value={oldSeconds} onChange={({ currentTarget }) => replaceQuery({ old: currentTarget.value })}>
        {[...new Set([10, 60, OLD_SECONDS, 3_600, oldSeconds])].map((seconds) => (
          <option key={seconds} value={seconds}>
            {duration(seconds)}
          </option>
        ))}
      </select>
    </label>
  );
  return (
    <View title="Queues" tools={tools}>
      {shown(live, (overview) => (
        <>
          {overview.holdReason && <Held reason={overview.holdReason} />}
          <Unreadable keys={overview.unreadable} />
          <Outboxes {...overview.ofOutboxes} />
          {overview.ofTransactions.map((line, i) => (
            <p key={i} class="notice warn">
              {line} <a href="#/transactions">Review</a>
            </p>
          ))}
          {overview.queues.length === 0 ? (
            <Empty title="There are no queues yet">
              Create one with <code>cairn declare orders</code>, and it appears here.
            </Empty>
          ) : (
            <Overview {...overview} oldSeconds={oldSeconds} query={query} changed={changed} />
          )}
        </>
      ))}
    </View>
  );
}

interface OverviewProps extends Awaited<ReturnType<typeof readOverview>> {
  readonly oldSeconds: number;
  readonly query: Query;
  readonly changed: ChangedOrigins;
}

function Overview({ queues, oldSeconds, query, changed, holdReason, ofOutboxes }: OverviewProps): VNode {
  const filter = query.name ?? "";
  const charts = useCharts(
    workQueues(queues).map(({ queue }) => queue),
    query,
  );
  const stuck = queues.flatMap(({ queue, hasStuckMessages }) => (hasStuckMessages ? queue : []));
  const counts = useLoad<Counts>((api, show) => countMessages(api, oldSeconds, show), [oldSeconds, stuck].join());
  const originsOf = (queue: string): Origins | undefined =>
    changed.byQueue.get(queue) ?? counts.data?.byQueue.get(queue)?.origins;
  const checked = queues
    .map((listed) => {
      const details = counts.data?.byQueue.get(listed.queue);
      const found = listed.depth === "0" ? undefined : details;
      const isOld = isSuspect(listed, oldSeconds);
      const messages = found && (isOld && found.wasSuspect ? found : onlyFailures(found));
      const origins = listed.depth === "0" ? undefined : originsOf(listed.queue);
      const originsIn = new Map(filledDeadLetterQueues(listed, queues).map(({ queue }) => [queue, originsOf(queue)]));
      const isRead = [...originsIn.values()].every((read) => read !== undefined);
      const deadLetters = isRead ? ownDeadLetters(listed, (name) => originsIn.get(name)) : undefined;
      const sources = sourcesOf(listed, queues, origins);
      // A consumer renews the lease of a job that hangs, so leases are judged at the time of their count.
      const atMs = (found?.leases?.length && counts.data?.atMs) || nowMs();
      const unsent = inOutbox(ofOutboxes, listed.queue, oldSeconds);
      const state = { listed, sources, deadLetters, ...messages, origins, holdReason, inOutbox: unsent };
      const problems = problemsOf(state, atMs, oldSeconds, JOB_TERMS);
      const isCounted = isOld
        ? found?.wasSuspect === true
        : found !== undefined || listed.depth === "0" || !counts.isLoading;
      return {
        ...withoutRepeatedFailures({ listed, problems }, queues, origins),
        sources,
        deadLetters,
        unsent,
        floods: found?.stats?.floods,
        isCounted: isCounted && deadLetters !== undefined,
      };
    })
    .toSorted(byUrgency);
  const rows = checked.filter(({ needsRow }) => needsRow);
  const matching = rows.filter(({ listed }) => listed.queue.toLowerCase().includes(filter.toLowerCase()));
  const { ordinary = [], dead = [] } = Object.groupBy(checked, ({ sources }) =>
    sources.length > 0 ? "dead" : "ordinary",
  );
  const ages = ordinary.flatMap(({ listed }) => listed.oldestAgeSeconds ?? []);
  return (
    <>
      <div class="secondary">
        <Facts
          large
          rows={[
            ["Queues", number(rows.length)],
            ["With problems", number(checked.filter(({ problems }) => problems.length > 0).length)],
            ["Jobs", <Depth key="depth" queue={ALL_QUEUES} depth={depthOf(workQueues(queues))} />],
            dead.length > 0 && ["Failed", number(depthOf(dead.map(({ listed }) => listed)))],
            ["Oldest job", oldest(ages.length === 0 ? null : Math.max(...ages))],
          ]}
        />
        <ChartCard loaded={charts} query={query} />
      </div>
      <Failed error={counts.error} />
      <Card
        title="Problems first"
        tools={
          <input
            type="search"
            aria-label="Filter by name"
            placeholder="Filter by name"
            value={filter}
            onInput={({ currentTarget }) => replaceQuery({ name: currentTarget.value })}
          />
        }
      >
        {matching.length === 0 ? (
          <Empty title="No queue has such a name">Change the filter.</Empty>
        ) : (
          <Table
            rows={matching}
            keyOf={({ listed }) => listed.queue}
            columns={[
              ["Queue", ({ listed }) => <Link to={["queues", listed.queue]} />, "name"],
              ["Diagnosis", (row) => <Diagnosis {...row} isCounting={counts.isLoading} />, "wide text"],
              ["Jobs", ({ listed }) => number(listed.depth), "number"],
              ["Oldest", ({ listed }) => oldest(listed.oldestAgeSeconds), "number"],
              ofOutboxes.waitingRows !== undefined && [
                "Outbox",
                ({ unsent }) => atLeast(unsent) + number(unsent.count),
                "number",
              ],
              ["In", ({ listed }) => ratesOf(listed.queue).in, "number"],
              ["Out", ({ listed }) => ratesOf(listed.queue).out, "number"],
              queues.some((listed) => deadLetterQueuesOf(listed).length > 0) && [
                "Failed",
                (row) => <DeadLetters {...row} />,
                "number",
              ],
              trendColumn(charts.data),
            ]}
          />
        )}
        <p class="strip">
          {counts.isLoading && "Counting jobs…"}
          {!counts.isLoading &&
            counts.data &&
            `Depths, ages and failed jobs are live. Jobs were counted by state ${duration((nowMs() - counts.data.atMs) / 1_000)} ago: Refresh counts them again.`}
        </p>
      </Card>
    </>
  );
}

/** Runs say little where only failures are kept. The column then shows the depth since the page was opened. */
function trendColumn(
  charts: Charts | null | undefined,
): readonly [string, (row: CheckedQueue) => ComponentChildren, string] {
  if (!charts || ![...charts.byQueue.values()].some(keepsSuccesses)) {
    return ["Trend", ({ listed }) => <Line queue={listed.queue} />, "trend"];
  }
  const cell = ({ listed }: CheckedQueue): ComponentChildren => {
    const chart = charts.byQueue.get(listed.queue);
    return chart && <SmallBars series={outcomeSeries(charts, [chart])} />;
  };
  return ["Runs", cell, "trend"];
}

interface DiagnosisProps extends CheckedQueue, Record<"isCounted" | "isCounting", boolean> {
  readonly floods: NonNullable<QueueState["stats"]>["floods"];
}

function Diagnosis({ listed, problems, floods = [], isCounted, isCounting }: DiagnosisProps): ComponentChildren {
  const doubt = isCounting ? "counting…" : "changed since the count: refresh to check it";
  const badges = [
    ...linesOf(problems).map((line) => [toneOf(problems), line]),
    ...(isCounted || problems.length > 0 ? [] : [["warn", doubt]]),
    ...floods.map(({ tenant, messages }) => ["info", `${oneLine(tenant, 40)} floods it with ${number(messages)}`]),
    ...notesOf(listed, JOB_TERMS).map((note) => ["", `note: ${note}`]),
  ];
  return (badges.length > 0 ? badges : [["good", "no problem"]]).map(([tone, text], i) => (
    <span key={i} class={`badge ${tone}`}>
      {text}
    </span>
  ));
}

interface Counts {
  readonly atMs: number;
  readonly byQueue: ReadonlyMap<string, Partial<QueueState> & { readonly wasSuspect: boolean }>;
}

/**
 * This reads the messages, so it is not repeated automatically. It reads those of young queues, too: only that finds each failure
 * that a queue's own page shows.
 */
async function countMessages(api: Api, oldSeconds: number, show: (part: Counts) => void): Promise<Counts> {
  const { entries } = await listQueues(api);
  const counts = { atMs: nowMs(), byQueue: new Map() };
  await forEachQueue(
    entries.filter(({ depth }) => depth !== "0"),
    async (listed) => {
      counts.byQueue.set(listed.queue, {
        ...(await messagesOf(api, listed.queue, oldSeconds)),
        ...(await deadLettersOf(api, listed, sourcesOf(listed, entries))),
        wasSuspect: isSuspect(listed, oldSeconds),
      });
      if (counts.byQueue.size % 50 === 0) show(counts);
    },
  );
  return counts;
}

const depthOf = (queues: readonly ListedQueue[]): number => queues.reduce((sum, { depth }) => sum + Number(depth), 0);
