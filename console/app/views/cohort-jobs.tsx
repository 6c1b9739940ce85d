/**
 * Finds the pending jobs of a cohort, and its final job. No index leads from a cohort to the queues of its jobs, so this searches the
 * first jobs of each queue, and says where it has stopped. For the final job, the service names the queue and the key of its timer.
 */

import type { ComponentChildren, VNode } from "preact";
import type {
  CohortCounts,
  Message,
  MessagePage,
  QueueWithStats,
  RunPage,
  Summary,
  Timer,
} from "../../../client/src/api.ts";
import { finalCountsIn } from "../../../client/src/cohorts/header.ts";
import { withQuery } from "../../../client/src/query.ts";
import { deadLetterQueuesOf, total } from "../../../client/src/queues/matching.ts";
import { bodyLine, whyDead } from "../../../shared/diagnosis/descriptions.ts";
import { listQueues } from "../../../shared/diagnosis/diagnosis.ts";
import { type Api, nullIfMissing, PAGE } from "../../../shared/diagnosis/pages.ts";
import { queuePath, timerPath } from "../../../shared/diagnosis/paths.ts";
import type { ListedQueue } from "../../../shared/diagnosis/problems.ts";
import { timerState } from "../../../shared/diagnosis/timers.ts";
import { age, oneLine } from "../../../shared/diagnosis/words.ts";
import { redrive } from "../actions.tsx";
import { nowMs } from "../api.ts";
import { ActionButton } from "../dialog.tsx";
import { searchedText } from "../filters.tsx";
import { linkToJob, Outcome, type Run, successesKept } from "../history.tsx";
import { linkTo, linkToMessage, type Query } from "../links.ts";
import { forEachQueue, useLoad } from "../load.ts";
import { Card, Empty, Link, number, PartlySearched, shown, Table } from "../parts.tsx";
import { jobState } from "../words.ts";

/** A count reads the records of the pending jobs, so it is repeated less often than the depth of a queue. */
export const COUNTED_EVERY_MS = 10_000;

export function PendingJobs({ id }: { readonly id: string }): VNode {
  const loaded = useLoad(async (api) => search(api, (await listQueues(api)).entries, { cohort: id }), id);
  return (
    <Card title="Pending jobs">
      {shown(loaded, (places) => {
        const rows = places
          .map((place) => ({ ...place, count: place.count - place.dead }))
          .filter(({ count, isComplete }) => count > 0 || !isComplete);
        if (rows.length === 0) return <Empty title="No pending job found">They may have ended just now.</Empty>;
        return (
          <>
            <Table
              rows={rows}
              keyOf={({ queue, state }) => `${queue}/${state}`}
              columns={[
                ["Queue", ({ queue }) => <Link to={["queues", queue]} />],
                [
                  "State",
                  ({ queue, state }) => <a href={linkTo(["queues", queue], { cohort: id, state })}>{STATES[state]}</a>,
                  "wide",
                ],
                ["Jobs", ({ count, isComplete }) => <b>{`${number(count)}${isComplete ? "" : "+"}`}</b>, "number"],
              ]}
            />
            <PartlySearched queues={unfinishedIn(rows)} />
          </>
        );
      })}
    </Card>
  );
}

export function FinalJob({ id, timers = [] }: CohortCounts): VNode {
  const loaded = useLoad((api) => findFinalJobs(api, id, timers), JSON.stringify(timers), COUNTED_EVERY_MS);
  return (
    <Card title="Final job">
      {shown(loaded, ({ rows, places, history }) => (
        <>
          {rows.length === 0 ? (
            <Empty title={history ? "It no longer waits" : "No final job is known"}>
              {history && `Either it has succeeded, and ${successesKept(history)}, or it was cancelled.`}
            </Empty>
          ) : (
            <Table
              rows={rows}
              keyOf={({ link }) => link}
              columns={[
                [
                  "Job",
                  ({ link, name }) => (
                    <a class="id" href={link}>
                      {name}
                    </a>
                  ),
                ],
                ["Queue", ({ queue }) => <Link to={["queues", queue]} />],
                ["State", ({ state }) => state, "wide text"],
                ["Body", ({ body }) => body, "wide code"],
                rows.some(({ retry }) => retry) && ["Actions", ({ retry }) => retry, "wide actions"],
              ]}
            />
          )}
          {rows.some(({ retry }) => retry) && (
            <p class="strip">Retry the cohort's failed jobs first. The final job then waits for them.</p>
          )}
          {rows.length === 0 && <PartlySearched queues={unfinishedIn(places)} />}
        </>
      ))}
    </Card>
  );
}

const STATES = {
  available: "waiting",
  retrying: "retrying",
  delayed: "delayed",
  leased: "running",
  held: "in a transaction",
} as const;

/** The jobs of one queue in one state that match a filter. */
interface Place {
  readonly queue: string;
  readonly state: keyof typeof STATES;
  readonly count: number;
  /** The dead letters among them. */
  readonly dead: number;
  readonly isComplete: boolean;
}

const unfinishedIn = (places: readonly Place[]): readonly string[] => [
  ...new Set(places.filter(({ isComplete }) => !isComplete).map(({ queue }) => queue)),
];

async function search(api: Api, queues: readonly ListedQueue[], filter: Query): Promise<readonly Place[]> {
  const filled = queues.filter(({ depth }) => depth !== "0");
  const places: Place[] = [];
  await forEachQueue(filled, async ({ queue }) => {
    const { stats } = await api.call<QueueWithStats>("GET", queuePath(queue));
    const countIn = async (state: Place["state"]): Promise<Place> => {
      const path = withQuery(`${queuePath(queue)}/messages/summary`, { ...filter, state, quick: true });
      const { count, sources = [], cursor } = stats[state] === "0" ? NOTHING : await api.call<Summary>("GET", path);
      return { queue, state, count, dead: total(sources), isComplete: cursor === undefined };
    };
    const available = await countIn("available");
    const retrying = await countIn("retrying");
    // The API's `delayed` includes the jobs that wait for a retry.
    const all = await countIn("delayed");
    const delayed = { ...all, count: Math.max(0, all.count - retrying.count), dead: all.dead - retrying.dead };
    places.push(available, retrying, delayed, await countIn("leased"), await countIn("held"));
  });
  return places.toSorted((a, b) => a.queue.localeCompare(b.queue));
}

const NOTHING: Pick<Summary, "count" | "sources" | "cursor"> = { count: 0 };

interface Row {
  readonly name: string;
  readonly link: string;
  readonly queue: string;
  readonly state: ComponentChildren;
  readonly body: string;
  readonly retry?: VNode;
}

/** A cohort has more than one after a second report. */
const MOST_FINAL_JOBS = 10;

type CohortTimer = NonNullable<CohortCounts["timers"]>[number];

interface FinalJobs {
  readonly rows: readonly Row[];
  readonly places: readonly Place[];
  /** Of the queue whose runs were searched. */
  readonly history?: RunPage["history"];
}

/** A final job is first a timer, then a job with the counts in a header, and at last a run of that timer. This searches in that order. */
async function findFinalJobs(api: Api, id: string, timers: readonly CohortTimer[]): Promise<FinalJobs> {
  const rows: Row[] = [];
  const fired: CohortTimer[] = [];
  for (const one of timers.slice(0, MOST_FINAL_JOBS)) {
    const timer = await api.call<Timer>("GET", timerPath(one.queue, one.key)).catch(nullIfMissing);
    if (timer?.afterCohort === id) rows.push(rowOfTimer(one.queue, timer));
    else fired.push(one);
  }
  const jobs = fired.length === 0 ? { rows: [], places: [] } : await findJobs(api, id, fired);
  const unique = [...new Map([...rows, ...jobs.rows].map((row) => [row.link, row])).values()];
  const last = fired.toSorted((a, b) => a.setAt.localeCompare(b.setAt)).at(-1);
  return { ...jobs, rows: unique, ...(unique.length === 0 && last && (await findRun(api, last))) };
}

/** On the queues of the timers, and among their dead letters. */
async function findJobs(api: Api, id: string, timers: readonly CohortTimer[]): Promise<FinalJobs> {
  const { entries } = await listQueues(api);
  const names = entries
    .filter(({ queue }) => timers.some((timer) => timer.queue === queue))
    .flatMap((listed) => [listed.queue, ...deadLetterQueuesOf(listed)]);
  // No setting names the dead-letter queue of a deleted queue.
  const queues = names.length === 0 ? entries : entries.filter(({ queue }) => names.includes(queue));
  // The header begins like this.
  const text = searchedText(`{"id":${JSON.stringify(id)},"total":`);
  const places = await search(api, queues, { text });
  const rows: Row[] = [];
  await forEachQueue(
    places.filter(({ count }) => count > 0),
    async ({ queue, state, count }) => {
      const query = { text, state, limit: Math.min(count, MOST_FINAL_JOBS) };
      const { messages } = await api.call<MessagePage>("GET", withQuery(`${queuePath(queue)}/messages`, query));
      const own = messages.filter(({ headers }) => finalCountsIn(headers)?.id === id);
      rows.push(...own.map((job) => rowOfJob(queue, job)));
    },
  );
  return { rows, places };
}

async function findRun(api: Api, { queue, key, setAt }: CohortTimer): Promise<Partial<FinalJobs>> {
  const query = { timer: key, since: setAt, outcome: "done,dropped,removed,cancelled", limit: PAGE };
  const page = await api.call<RunPage>("GET", withQuery(`${queuePath(queue)}/runs`, query)).catch(nullIfMissing);
  if (page === null) return {};
  // Later timers may have the same key, and the jobs to which the final job has passed its headers name its timer, too.
  const [first] = page.runs
    .filter((run) => run.enqueuedAt >= setAt)
    .toSorted((a, b) => a.enqueuedAt.localeCompare(b.enqueuedAt));
  return { rows: first ? [rowOfRun({ ...first, queue })] : [], history: page.history };
}

const rowOfTimer = (queue: string, timer: Timer): Row => ({
  name: "Its timer",
  link: linkTo(["queues", queue], { timer: timer.key }),
  queue,
  state: timerState(timer, nowMs()),
  body: oneLine(timer.message.body, 120),
});

const rowOfJob = (queue: string, job: Message): Row => ({
  name: job.messageId,
  link: linkToMessage(queue, job),
  queue: job.deadLetter?.queue ?? queue,
  state: job.deadLetter ? (
    <>
      <Outcome outcome="dead" /> {whyDead(job, 120)[1]}
    </>
  ) : (
    jobState(job)
  ),
  body: bodyLine(job),
  ...(job.deadLetter &&
    job.state === "available" && { retry: <ActionButton action={redrive(queue, [job.sequence])} /> }),
});

const rowOfRun = (run: Run): Row => ({
  name: run.messageId,
  link: linkToJob(run),
  queue: run.queue,
  state: (
    <>
      <Outcome outcome={run.outcome} /> {age(run.endedAt, nowMs())} ago
    </>
  ),
  body: oneLine(run.body ?? "–", 120),
});
